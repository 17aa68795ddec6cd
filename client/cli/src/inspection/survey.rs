//! A health survey of a cluster and all its brokers, which reports each problem once per cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_client::Error;
use synod_client::admin::{
    Admin, ClusterDescription, ClusterOperation, MajorityLost, MetadataFault, RegisteredBroker,
    ReplicaFault, ReplicaRole, ReplicaStatus,
};
use synod_client::cluster::{Topic, TopicPartition};
use synod_wire::messages::api_versions::ApiVersionsRequest;
use synod_wire::messages::operate_cluster::OperateClusterRequest;

use super::deadline::Deadline;

/// The name under which the metadata group's own log is told.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";

/// Partitions and topics that are named with a cause; the others are counted.
pub(crate) const MOST_NAMED: usize = 5;

/// How long replicas may be closed, leaderless or out of sync before that is a problem. Brokers
/// wait as long before they fail `/readyz`.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a broker is missing that was set back.
const OLDER_COPY: &str = "its data directory is an older copy, which the other brokers reject: \
                          start it with the newest copy";

/// What was seen.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) cluster: ClusterDescription,
    pub(crate) topics: Vec<Arc<Topic>>,
    brokers: BTreeMap<i32, Surveyed>,
    /// Those that vote on the metadata, if the cluster tells. In a new one some may not have come.
    pub(crate) voters: Vec<i32>,
    /// The other members of the cluster, whether or not they have registered.
    observers: Vec<i32>,
    /// States that an operator has asked for and should not forget: drains and maintenance.
    pub(crate) warnings: Vec<Problem>,
    /// Partitions that are gaining replicas, and cannot do without their old ones yet.
    growing: BTreeSet<TopicPartition>,
    /// The brokers to which a reassignment is still copying, by partition.
    pub(crate) adding: BTreeMap<TopicPartition, Vec<i32>>,
}

/// What was seen of one broker.
#[derive(Debug)]
struct Surveyed {
    /// The cluster hears nothing from it.
    lost: bool,
    /// … because its data directory is an older copy.
    older_copy: bool,
    metadata_fault: Option<MetadataFault>,
    /// Where its replicas stand, if it is one of Synod's; or why it does not answer.
    answer: Result<Option<Statuses>, String>,
}

type Statuses = BTreeMap<TopicPartition, ReplicaStatus>;

/// Something that is wrong, with all that follows from it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    /// What kind it is.
    pub(crate) check: &'static str,
    /// The broker that has it; `None`: the cluster as a whole.
    pub(crate) broker: Option<i32>,
    pub(crate) detail: String,
}

impl Problem {
    fn of(broker: i32, check: &'static str, detail: String) -> Self {
        Self { check, broker: Some(broker), detail }
    }

    fn of_cluster(check: &'static str, detail: String) -> Self {
        Self { check, broker: None, detail }
    }

    /// One sentence.
    pub(crate) fn text(&self) -> String {
        match self.broker {
            Some(id) => format!("broker {id}: {}", self.detail),
            None => self.detail.clone(),
        }
    }
}

impl Survey {
    /// Asks every broker that the cluster knows of.
    ///
    /// # Errors
    /// What kept the cluster as a whole from answering.
    pub(crate) async fn take(admin: &Admin) -> Result<Self, Error> {
        let cluster = admin.describe_cluster().await?;
        // Only Synod's brokers tell; one of others that is down shows by what it leaves behind.
        let registered = admin.registered_brokers().await;
        let warnings = registered.iter().flatten().flat_map(warnings).collect();
        let brokers = match registered {
            Ok(registered) => {
                let looks = registered.into_iter().map(async |status| {
                    let RegisteredBroker { id, lost, older_copy, .. } = status;
                    if status.serves_no_clients() && !lost {
                        let answer = Ok(None);
                        return (id, Surveyed { lost, older_copy, metadata_fault: None, answer });
                    }
                    let answer = admin.replicas_and_fault(id).await;
                    let metadata_fault = answer.as_ref().ok().and_then(|(_, fault)| *fault);
                    let answer = answer.map(|(replicas, _)| Some(replicas.into_iter().collect()));
                    let answer = answer.map_err(|error| error.to_string());
                    (id, Surveyed { lost, older_copy, metadata_fault, answer })
                });
                join_all(looks).await
            }
            Err(_) => {
                let looks = cluster.brokers.iter().map(async |broker| {
                    let greeting = async {
                        let connection = admin.cluster().broker(broker.id).await?;
                        connection.send(&ApiVersionsRequest::default()).await
                    };
                    let answer = greeting.await.map(|_| None).map_err(|error| error.to_string());
                    (
                        broker.id,
                        Surveyed { lost: false, older_copy: false, metadata_fault: None, answer },
                    )
                });
                join_all(looks).await
            }
        };
        // Last, so that brokers that answered by now are not missed in it.
        let topics = admin.topics().await?;
        let brokers: BTreeMap<i32, Surveyed> = brokers.into_iter().collect();
        let is_synod = brokers.values().any(|broker| matches!(broker.answer, Ok(Some(_))));
        // Earlier versions do not tell.
        let (voters, observers) = match is_synod {
            true => admin.metadata_voters().await.unwrap_or_default(),
            false => Default::default(),
        };
        let mut survey = Self {
            cluster,
            topics,
            brokers,
            voters,
            observers,
            warnings,
            growing: BTreeSet::new(),
            adding: BTreeMap::new(),
        };
        survey.find_older_copies(admin).await;
        // Only the controller knows its plan, and without a majority the request would wait.
        let problems = survey.problems();
        if !problems.is_empty() && problems.iter().all(|it| it.check == "replicas") {
            let all = admin.reassignments().await.unwrap_or_default().into_iter();
            survey.adding = all.map(|it| (it.partition, it.adding)).collect();
        }
        if is_synod && survey.brokers.len() > 1 && survey.problems().is_empty() {
            survey.growing = growing(admin, survey.cluster.controller).await?;
        }
        Ok(survey)
    }

    /// Asks each of Synod's brokers that responds whether it has rejected a lost one.
    async fn find_older_copies(&mut self, admin: &Admin) {
        if !self.brokers.values().any(|it| it.lost) {
            return;
        }
        let responding = self.brokers.iter().filter(|(_, it)| matches!(it.answer, Ok(Some(_))));
        let reports = join_all(responding.map(|(id, _)| admin.older_copies_rejected_by(*id))).await;
        for id in reports.into_iter().flatten().flatten() {
            self.brokers.entry(id).and_modify(|it| it.older_copy = it.lost);
        }
    }

    /// As [`Survey::take`], but looks again for a few seconds while the only problems are those
    /// that a new topic or a new leader has for a moment.
    ///
    /// # Errors
    /// What kept the cluster as a whole from answering.
    pub(crate) async fn take_settled(admin: &Admin) -> Result<Self, Error> {
        let deadline = Deadline::new(SETTLE_TIMEOUT);
        loop {
            let survey = Self::take(admin).await?;
            let problems = survey.problems();
            let may_pass = |it: &Problem| matches!(it.check, "replicas" | "partitions");
            if problems.is_empty() || !problems.iter().all(may_pass) || deadline.is_over() {
                return Ok(survey);
            }
            deadline.pause().await;
        }
    }

    /// Work in progress, which is no problem.
    pub(crate) fn note(&self) -> Option<String> {
        (!self.adding.is_empty())
            .then(|| format!("{} being reassigned", partitions(self.adding.len())))
    }

    /// Also counts the brokers that are down, if the cluster reports them.
    pub(crate) fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    /// The brokers that have responded.
    pub(crate) fn responding(&self) -> impl Iterator<Item = i32> {
        let ids = self.cluster.brokers.iter().map(|it| it.id).filter(|id| !self.is_gone(*id));
        ids.filter(|id| self.brokers.get(id).is_some_and(|it| it.answer.is_ok()))
    }

    /// Whether the brokers are Synod's, and the user may describe the cluster.
    pub(crate) fn has_details(&self) -> bool {
        self.brokers.values().any(|it| matches!(it.answer, Ok(Some(_))))
    }

    /// All that is wrong, the gravest first.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let gone = self.gone();
        let votes = |id: &&i32| self.voters.is_empty() || self.voters.contains(id);
        let ids: Vec<i32> = gone.iter().filter(votes).copied().collect();
        let mut problems = Vec::new();
        // Without Describe on the cluster, only the replicas tell of the brokers that are gone.
        let all = BTreeSet::from_iter(self.brokers.keys().chain(&gone));
        if let Some(lost) = MajorityLost::of(&ids, all.into_iter().filter(votes).count()) {
            problems.push(Problem::of_cluster("majority", lost.to_string()));
            let copies = gone.iter().filter(|id| self.is_older_copy(**id));
            problems.extend(copies.map(|id| Problem::of(*id, "state", OLDER_COPY.into())));
            problems.extend(self.silent_and_unheard());
            problems.extend(self.impaired(false));
            return problems;
        }
        for &id in &gone {
            let mut detail = "unreachable from the controller".to_owned();
            let count = self.partitions().filter(|(_, it)| it.replicas.contains(&id)).count();
            if count > 0 {
                detail += &format!(", and {} under-replicated", partitions(count));
            }
            if self.is_older_copy(id) {
                detail += &format!("; {OLDER_COPY}");
            }
            problems.push(Problem::of(id, "state", detail));
        }
        let members = self.voters.iter().chain(&self.observers);
        let missing = members.filter(|id| !self.brokers.contains_key(id) && !gone.contains(id));
        problems.extend(
            missing.map(|id| Problem::of(*id, "state", "has not joined the cluster yet".into())),
        );
        problems.extend(self.silent_and_unheard());
        problems.extend(self.metadata_faults());
        if self.cluster.controller.is_none() {
            problems.push(Problem::of_cluster("controller", "there is no controller".into()));
        }
        let leaderless = self.partitions().filter(|(_, it)| it.leader.is_none());
        let leaderless: BTreeSet<_> = leaderless.map(|(at, _)| at).collect();
        if !leaderless.is_empty() {
            let detail = format!(
                "{} without a leader ({})",
                partitions(leaderless.len()),
                some(&leaderless)
            );
            problems.push(Problem::of_cluster("partitions", detail));
        }
        if !self.growing.is_empty() {
            let (count, names) = (partitions(self.growing.len()), some(&self.growing));
            let detail = format!("{count} waiting for more replicas ({names})");
            problems.push(Problem::of_cluster("replicas", detail));
        }
        problems.extend(self.impaired(true));
        problems
    }

    /// Whether the broker is not there, as the cluster sees it too.
    pub(crate) fn is_gone(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.lost && broker.answer.is_err())
    }

    fn is_older_copy(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.older_copy)
    }

    /// Brokers that are not there, as the cluster sees it too.
    fn gone(&self) -> BTreeSet<i32> {
        let silent = self.brokers.keys().copied().filter(|id| self.is_gone(*id));
        let known = |id: &i32| {
            self.brokers.contains_key(id) || self.cluster.brokers.iter().any(|it| it.id == *id)
        };
        let replicas = self.partitions().flat_map(|(_, partition)| partition.replicas.clone());
        silent.chain(replicas.filter(|id| !known(id))).collect()
    }

    /// Brokers that either clients or the cluster cannot reach.
    fn silent_and_unheard(&self) -> impl Iterator<Item = Problem> {
        self.brokers.iter().filter_map(|(id, broker)| match &broker.answer {
            Err(error) if !broker.lost => Some(Problem::of(*id, "address", error.clone())),
            Ok(_) if broker.lost => {
                let detail =
                    "responds to clients, but is unreachable from the other brokers".into();
                Some(Problem::of(*id, "state", detail))
            }
            _ => None,
        })
    }

    /// Brokers that are there, and report stale metadata, a missing vote or a missing store.
    fn metadata_faults(&self) -> impl Iterator<Item = Problem> {
        self.brokers.iter().filter(|(_, it)| !it.lost).filter_map(|(id, broker)| {
            let fault = broker.metadata_fault?;
            let check =
                if fault == MetadataFault::NoObjectStore { "object-store" } else { "metadata" };
            Some(Problem::of(*id, check, fault.to_string()))
        })
    }

    /// Replicas that do not do their part although their brokers are there. Without a majority
    /// none can keep up, which is no problem of its own.
    fn impaired(&self, has_majority: bool) -> Vec<Problem> {
        let mut found: BTreeMap<(&str, &str, i32), BTreeSet<TopicPartition>> = BTreeMap::new();
        for (at, partition) in self.partitions() {
            for id in &partition.replicas {
                let broker = self.brokers.get(id).filter(|broker| !broker.lost);
                let Some(Ok(statuses)) = broker.map(|broker| &broker.answer) else { continue };
                let in_sync =
                    !has_majority || partition.leader.is_none() || partition.in_sync.contains(id);
                let status = statuses.as_ref().map(|statuses| statuses.get(&at));
                let is_adding = self.adding.get(&at).is_some_and(|ids| ids.contains(id));
                let is_expected = |what| is_adding && matches!(what, "not open" | "out of sync");
                if let Some((check, what)) = fault(status, in_sync).filter(|it| !is_expected(it.1))
                {
                    found.entry((check, what, *id)).or_default().insert(at.clone());
                }
            }
        }
        let metadata = TopicPartition::new(METADATA_TOPIC, 0);
        for (id, broker) in &self.brokers {
            let own = broker.answer.as_ref().ok().and_then(|statuses| statuses.as_ref());
            let own = own.and_then(|statuses| statuses.get(&metadata));
            if let Some((check, what)) = own.and_then(|own| fault(Some(Some(own)), true)) {
                found.entry((check, what, *id)).or_default().insert(metadata.clone());
            }
        }
        let problem = |((check, what, id), at): ((&'static str, &str, i32), BTreeSet<_>)| {
            let are = if at.len() == 1 { "replica is" } else { "replicas are" };
            Problem::of(id, check, format!("{} {are} {what} ({})", at.len(), some(&at)))
        };
        found.into_iter().map(problem).collect()
    }

    fn partitions(
        &self,
    ) -> impl Iterator<Item = (TopicPartition, &synod_client::cluster::Partition)> {
        self.topics.iter().flat_map(|topic| {
            let at = |index| TopicPartition::new(topic.name.clone(), index);
            topic.partitions.iter().map(move |partition| (at(partition.index), partition))
        })
    }
}

fn warnings(status: &RegisteredBroker) -> impl Iterator<Item = Problem> {
    let id = status.id;
    let drained = (status.drained && !status.serves_no_clients()).then(|| {
        let detail = format!(
            "drained, so it gets no replicas; to undo this, run synod cluster undrain {id}"
        );
        Problem::of(id, "drain", detail)
    });
    let maintenance = status.maintenance.then(|| {
        let detail = format!("in maintenance; to end it, run synod cluster maintenance {id} --end");
        Problem::of(id, "maintenance", detail)
    });
    drained.into_iter().chain(maintenance)
}

/// The partitions whose replication factor is being raised, or is planned to be.
async fn growing(
    admin: &Admin,
    controller: Option<i32>,
) -> Result<BTreeSet<TopicPartition>, Error> {
    // During an upgrade, a newer broker would forward the request to a controller without it.
    if let Some(id) = controller
        && let connection = admin.cluster().broker(id).await?
        && connection.versions().choose::<OperateClusterRequest>(connection.address()).is_err()
    {
        return Ok(BTreeSet::new());
    }
    let moves = match admin.operate(&ClusterOperation::Look, true).await {
        Err(Error::Unsupported { .. }) => Vec::new(),
        outlook => outlook?.moves,
    };
    let growing = moves.into_iter().filter(|it| it.to.len() > it.from.len());
    Ok(growing.map(|it| TopicPartition::new(it.topic, it.partition)).collect())
}

/// What is wrong with a replica, if anything: the kind of problem, and the words for it.
fn fault(
    status: Option<Option<&ReplicaStatus>>,
    in_sync: bool,
) -> Option<(&'static str, &'static str)> {
    let known = match status {
        Some(None) => return Some(("replicas", "not open")),
        Some(Some(status)) => status,
        None => return (!in_sync).then_some(("replicas", "out of sync")),
    };
    match known.trouble {
        Some(ReplicaFault::Shortage) => Some(("disk", "out of disk space or file descriptors")),
        Some(ReplicaFault::Damaged) => Some(("damage", "corrupt")),
        Some(ReplicaFault::Diverged) => Some(("replicas", "diverged")),
        _ if known.faulty_end.is_some() => Some(("damage", "corrupt")),
        _ if known.role == ReplicaRole::Stopped => Some(("replicas", "stopped")),
        _ => (!in_sync).then_some(("replicas", "out of sync")),
    }
}

fn partitions(count: usize) -> String {
    format!("{count} partition{}", if count == 1 { " is" } else { "s are" })
}

/// The first few by name, the others by number.
fn some(partitions: &BTreeSet<TopicPartition>) -> String {
    let names = partitions.iter().take(MOST_NAMED).map(ToString::to_string);
    let names = names.collect::<Vec<_>>().join(", ");
    match partitions.len().saturating_sub(MOST_NAMED) {
        0 => names,
        rest => format!("{names} and {rest} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(
        cluster: ClusterDescription,
        topics: Vec<Arc<Topic>>,
        brokers: BTreeMap<i32, Surveyed>,
        voters: Vec<i32>,
    ) -> Survey {
        Survey {
            cluster,
            topics,
            brokers,
            voters,
            observers: Vec::new(),
            warnings: Vec::new(),
            growing: BTreeSet::new(),
            adding: BTreeMap::new(),
        }
    }

    #[test]
    fn lagging_replicas_are_reported_only_if_a_majority_is_up() {
        for (gone, is_told) in [(&[3][..], true), (&[2, 3], false)] {
            let broker = |id| {
                let lost = gone.contains(&id);
                let answer = if lost { Err("refused".into()) } else { Ok(None) };
                (id, Surveyed { lost, older_copy: false, metadata_fault: None, answer })
            };
            let partition = synod_client::cluster::Partition {
                index: 0,
                leader: Some(2),
                leader_epoch: 1,
                replicas: vec![1, 2, 3],
                in_sync: vec![2],
                offline: Vec::new(),
                error: synod_wire::ErrorCode::NONE,
            };
            let (id, partitions) = (synod_wire::Uuid([1; 16]), vec![partition]);
            let topics =
                vec![Topic { name: "t".into(), id, is_internal: false, partitions }.into()];
            let cluster = ClusterDescription {
                cluster_id: "c".into(),
                controller: Some(1),
                brokers: Vec::new(),
            };
            let brokers = [1, 2, 3].map(broker).into();
            let problems = survey(cluster, topics, brokers, Vec::new()).problems();
            assert_eq!(
                problems.iter().any(|it| it.detail.contains("out of sync")),
                is_told,
                "{problems:?}"
            );
        }
    }

    #[test]
    fn only_voters_count_for_the_majority() {
        for (gone, is_lost) in [(1..=3, true), (4..=9, false)] {
            let broker = |id| {
                let lost = gone.contains(&id);
                let answer = if lost { Err("refused".into()) } else { Ok(None) };
                (id, Surveyed { lost, older_copy: false, metadata_fault: None, answer })
            };
            let cluster = ClusterDescription {
                cluster_id: "c".into(),
                controller: None,
                brokers: Vec::new(),
            };
            let (brokers, voters) = ((1..=9).map(broker).collect(), (1..=5).collect());
            let problems = survey(cluster, Vec::new(), brokers, voters).problems();
            assert_eq!(problems[0].check == "majority", is_lost, "{problems:?}");
        }
    }

    #[test]
    fn one_of_three_brokers_is_no_majority_and_an_adding_replica_is_no_problem() {
        let there = |id| {
            (
                id,
                Surveyed { lost: false, older_copy: false, metadata_fault: None, answer: Ok(None) },
            )
        };
        let partition = synod_client::cluster::Partition {
            index: 0,
            leader: Some(1),
            leader_epoch: 1,
            replicas: vec![1, 2, 3],
            in_sync: vec![1, 2],
            offline: Vec::new(),
            error: synod_wire::ErrorCode::NONE,
        };
        let (id, partitions) = (synod_wire::Uuid([1; 16]), vec![partition]);
        let topics = vec![Topic { name: "t".into(), id, is_internal: false, partitions }.into()];
        let cluster =
            ClusterDescription { cluster_id: "c".into(), controller: Some(1), brokers: Vec::new() };
        let mut survey = survey(cluster, topics, [1, 2].map(there).into(), Vec::new());
        let checks = |survey: &Survey| Vec::from_iter(survey.problems().iter().map(|it| it.check));
        assert_eq!(checks(&survey), ["state"]);
        survey.brokers.extend([there(3)]);
        assert_eq!(checks(&survey), ["replicas"]);
        survey.adding.insert(TopicPartition::new("t", 0), vec![3]);
        assert_eq!(checks(&survey), [""; 0]);
    }

    #[test]
    fn unregistered_voter_is_a_problem() {
        let there = |id| {
            (
                id,
                Surveyed { lost: false, older_copy: false, metadata_fault: None, answer: Ok(None) },
            )
        };
        let cluster =
            ClusterDescription { cluster_id: "c".into(), controller: Some(1), brokers: Vec::new() };
        let brokers = [1, 2].map(there).into();
        let survey = survey(cluster, Vec::new(), brokers, vec![1, 2, 3]);
        let problems: Vec<String> = survey.problems().iter().map(Problem::text).collect();
        assert_eq!(problems, ["broker 3: has not joined the cluster yet"]);
        let survey = Survey { voters: vec![1], observers: vec![2, 4], ..survey };
        let problems: Vec<String> = survey.problems().iter().map(Problem::text).collect();
        assert_eq!(
            problems,
            ["broker 4: has not joined the cluster yet"],
            "admitted and not registered"
        );
    }
}
