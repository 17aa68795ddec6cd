//! Requests to the brokers, which wait until an action has taken effect on all that are healthy.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::time::Duration;

use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::{ClientConfig, Cluster, Connection};
use synod_wire::ErrorCode;
use synod_wire::jobs::{Command, Queue};
use synod_wire::messages::find_coordinator::FindCoordinatorRequest;
use synod_wire::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponsePartition as Partition,
};
use tokio::time::{Instant, sleep};

use super::DevError;
use super::program::Program;

/// How long any step of an action may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The pause between two attempts doubles from the first value to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(20)];

/// Repeats an attempt until it succeeds or is rejected. The timeout's error has the last reason.
pub(super) async fn until<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, DevError>,
) -> Result<T, DevError> {
    let deadline = Instant::now() + TIMEOUT;
    let [mut pause, max_pause] = PAUSES;
    loop {
        match attempt().await {
            Err(reason @ (DevError::Failed(_) | DevError::Client(_))) => {
                if Instant::now() >= deadline {
                    let seconds = TIMEOUT.as_secs();
                    return Err(DevError::Failed(format!("timed out after {seconds} s: {reason}")));
                }
            }
            result => return result,
        }
        sleep(pause).await;
        pause = max_pause.min(2 * pause);
    }
}

/// The healthy brokers of a cluster in which they are a majority.
#[derive(Debug)]
pub(super) struct Observer {
    /// Their own addresses, which no fault applies to.
    pub(super) brokers: BTreeMap<i32, SocketAddr>,
    pub(super) program: Program,
}

impl Observer {
    fn is_healthy(&self, broker: &i32) -> bool {
        self.brokers.contains_key(broker)
    }

    fn config(&self) -> ClientConfig {
        let config = ClientConfig::new(self.brokers.values().map(SocketAddr::to_string));
        config.client_id("synod-dev").operation_timeout(TIMEOUT).request_timeout(TIMEOUT)
    }

    async fn connect(&self, address: &SocketAddr) -> Result<Connection, DevError> {
        Ok(Connection::open(&address.to_string(), &self.config()).await?)
    }

    /// Runs a command of `synod` on them. Returns whether it has printed anything.
    pub(super) async fn run(
        &self,
        words: &[impl AsRef<OsStr>],
        input: &str,
    ) -> Result<bool, DevError> {
        let addresses = Vec::from_iter(self.brokers.values().map(SocketAddr::to_string));
        self.program.run(&addresses.join(","), words, input).await
    }

    pub(super) async fn admin(&self) -> Result<Admin, DevError> {
        Ok(Admin::new(Cluster::connect(self.config()).await?))
    }

    /// The metadata of all topics, as each broker has it.
    async fn views(&self) -> Result<Vec<MetadataResponse>, DevError> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let mut views = Vec::new();
        for address in self.brokers.values() {
            views.push(self.connect(address).await?.send(&request).await?);
        }
        Ok(views)
    }

    /// Has the internal topics of groups and transactions created. A client that needs one first
    /// would back off for up to a second.
    pub(super) async fn start_coordinators(&self) -> Result<(), DevError> {
        let Some(address) = self.brokers.values().next() else { return Ok(()) };
        until(async || {
            let connection = self.connect(address).await?;
            let mut codes = Vec::new();
            for key_type in [0, 1] {
                let coordinator_keys = vec!["synod-dev".into()];
                let request =
                    FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
                let response = connection.send(&request).await?;
                codes.extend(response.coordinators.iter().map(|found| found.error_code));
            }
            match codes == [ErrorCode::NONE; 2] {
                true => Ok(()),
                false => Err(DevError::Failed(format!("no coordinator: {codes:?}"))),
            }
        })
        .await
    }

    /// Waits until the healthy brokers are live and in sync, and lead all that they can.
    pub(super) async fn settle(&self) -> Result<(), DevError> {
        until(async || {
            let views = self.views().await?;
            let reason = views.iter().find_map(|view| self.unsettled(view));
            reason.map_or(Ok(()), |reason| Err(DevError::Failed(reason)))
        })
        .await
    }

    fn unsettled(&self, view: &MetadataResponse) -> Option<String> {
        let is_live = |id: &&i32| view.brokers.iter().any(|broker| broker.node_id == **id);
        if let Some(id) = self.brokers.keys().find(|id| !is_live(id)) {
            return Some(format!("broker {id} is not live"));
        }
        if !self.is_healthy(&view.controller_id) {
            return Some("there is no controller".into());
        }
        view.topics.iter().find_map(|topic| {
            let partition =
                topic.partitions.iter().find(|partition| !self.is_settled(partition))?;
            let name = topic.name.as_deref().unwrap_or_default();
            Some(format!("{name}-{} has no leader or is not in sync", partition.partition_index))
        })
    }

    fn is_settled(&self, partition: &Partition) -> bool {
        let mut healthy = partition.replica_nodes.iter().filter(|id| self.is_healthy(id));
        !self.can_be_led(partition)
            || self.is_healthy(&partition.leader_id)
                && healthy.all(|id| partition.isr_nodes.contains(id))
    }

    fn can_be_led(&self, partition: &Partition) -> bool {
        let healthy = partition.replica_nodes.iter().filter(|id| self.is_healthy(id));
        2 * healthy.count() > partition.replica_nodes.len()
    }

    /// Waits until all healthy brokers name one of them as a partition's leader.
    pub(super) async fn led(&self, name: &TopicPartition) -> Result<Partition, DevError> {
        until(async || {
            let views = self.views().await?;
            let found = Vec::from_iter(views.iter().filter_map(|view| find(view, name)));
            let Some(&first) = found.first() else {
                return Err(DevError::Rejected(format!(
                    "there is no partition {:?}",
                    name.to_string()
                )));
            };
            if !self.can_be_led(first) {
                let reason =
                    format!("{name} has no leader, because most of its replicas have a fault");
                return Err(DevError::Rejected(reason));
            }
            let agreeing = found.iter().filter(|other| other.leader_id == first.leader_id);
            match agreeing.count() == views.len() && self.is_healthy(&first.leader_id) {
                true => Ok(first.clone()),
                false => Err(DevError::Failed(format!("{name} has no leader"))),
            }
        })
        .await
    }

    /// The new leader becomes the preferred one, so that the cluster does not undo the move.
    pub(super) async fn move_leader(
        &self,
        name: &TopicPartition,
        to: Option<i32>,
    ) -> Result<i32, DevError> {
        self.settle().await?;
        let replicas = self.with_new_leader(&self.led(name).await?, to);
        let replicas = replicas.map_err(|why| DevError::Rejected(format!("{name}: {why}")))?;
        let admin = self.admin().await?;
        let names = std::slice::from_ref(name);
        admin
            .reassign(names, Some(&replicas))
            .await?
            .into_values()
            .try_for_each(|result| result)?;
        until(async || {
            admin.elect_leaders(Some(names)).await?.into_values().try_for_each(|result| result)?;
            match self.led(name).await?.leader_id {
                leader if leader == replicas[0] => Ok(leader),
                leader => Err(DevError::Failed(format!("broker {leader} still leads {name}"))),
            }
        })
        .await
    }

    /// A partition's replicas, with its next leader first.
    fn with_new_leader(&self, partition: &Partition, to: Option<i32>) -> Result<Vec<i32>, String> {
        let mut replicas = partition.replica_nodes.clone();
        let is_chosen = |id: &i32| to.map_or(*id != partition.leader_id, |to| *id == to);
        let position = replicas.iter().position(|id| is_chosen(id) && self.is_healthy(id));
        let position = position.ok_or_else(|| match to {
            Some(to) if replicas.contains(&to) => format!("broker {to} has a fault"),
            Some(to) => format!("broker {to} is not among its replicas, {replicas:?}"),
            None if replicas.len() == 1 => {
                "it has one replica; use three brokers and replicas".into()
            }
            None => "all its other replicas have a fault".into(),
        })?;
        replicas.rotate_left(position);
        Ok(replicas)
    }

    /// Ends the locks and the backoffs of all jobs.
    pub(super) async fn end_timers(&self) -> Result<(), DevError> {
        let admin = self.admin().await?;
        for group in admin.groups().await?.iter().filter(|it| it.protocol_type == "share") {
            for (at, offset) in admin.share_group_offsets(&group.id).await? {
                if offset?.start_offset.is_some() {
                    let queue = Queue { group: group.id.clone(), topic: at.topic.to_string() };
                    let partition = at.partition.cast_unsigned();
                    admin
                        .job_command::<()>(&group.id, &Command::EndTimers { queue, partition })
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Waits until no scheduled record is pending.
    pub(super) async fn drain_schedules(&self) -> Result<(), DevError> {
        let admin = self.admin().await?;
        until(async || {
            for broker in self.brokers.keys() {
                for (partition, status) in admin.schedules(*broker).await? {
                    if let Some(reason) = status.blocked {
                        return Err(DevError::Rejected(format!(
                            "{partition} is blocked: {reason}"
                        )));
                    }
                    if status.pending > 0 {
                        return Err(DevError::Failed(format!("{partition} has pending records")));
                    }
                }
            }
            Ok(())
        })
        .await
    }

    /// Rejects a request that needs every partition if faults keep one from being led.
    pub(super) async fn require_all_partitions(&self) -> Result<(), DevError> {
        self.settle().await?;
        let views = self.views().await?;
        let mut topics = views.iter().flat_map(|view| &view.topics);
        let offline = topics.find(|topic| !topic.partitions.iter().all(|own| self.can_be_led(own)));
        offline.map_or(Ok(()), |topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            Err(DevError::Rejected(format!("a partition of {name} is offline; run heal first")))
        })
    }
}

fn find<'a>(view: &'a MetadataResponse, name: &TopicPartition) -> Option<&'a Partition> {
    let topic = view.topics.iter().find(|topic| topic.name.as_deref() == Some(&*name.topic))?;
    topic.partitions.iter().find(|partition| partition.partition_index == name.partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_broker_3() -> Observer {
        let brokers = [1, 2].map(|id| (id, SocketAddr::from(([127, 0, 0, 1], 0)))).into();
        Observer { brokers, program: Program { binary: "synod".into(), process_group: 0 } }
    }

    fn partition(leader_id: i32, replicas: &[i32], in_sync: &[i32]) -> Partition {
        Partition {
            leader_id,
            replica_nodes: replicas.into(),
            isr_nodes: in_sync.into(),
            ..Partition::default()
        }
    }

    #[test]
    fn partition_is_settled_when_its_healthy_replicas_lead_and_follow_or_are_too_few() {
        for (leader, replicas, in_sync, expected) in [
            (1, &[1, 2, 3][..], &[1, 2][..], true),
            (1, &[1, 2, 3], &[1, 3], false),
            (3, &[1, 2, 3], &[1, 2, 3], false),
            (-1, &[1], &[1], false),
            (-1, &[2, 3], &[], true),
        ] {
            let partition = partition(leader, replicas, in_sync);
            assert_eq!(without_broker_3().is_settled(&partition), expected, "{partition:?}");
        }
    }

    #[test]
    fn new_leader_is_a_healthy_replica() {
        for (replicas, to, expected) in [
            (&[1, 3, 2][..], None, "[2, 1, 3]"),
            (&[1, 3, 2], Some(1), "[1, 3, 2]"),
            (&[1, 3, 2], Some(3), "has a fault"),
            (&[1], Some(2), "not among its replicas"),
            (&[1], None, "one replica"),
        ] {
            let result = without_broker_3().with_new_leader(&partition(1, replicas, &[]), to);
            assert!(format!("{result:?}").contains(expected), "{replicas:?} {to:?}: {result:?}");
        }
    }
}
