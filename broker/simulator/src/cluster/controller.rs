//! The run's view of replica and leader assignments. They come from the brokers' real controller,
//! or from a script that assigns leaders from its view of the cluster and can be set to choose
//! wrongly.
//!
//! Safety must not depend on the script. Liveness after the faults end does, so the script then
//! sees the cluster's true state.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_log::key::PartitionKey;
use synod_paxos::{Ballot, NodeId, ReplicaSet};

use crate::agenda::{MS, Micros};
use crate::cluster::machine::SCRIPTED;
use crate::faults::plan::Repeat;
use crate::workloads::admin::News;
use synod_cluster::metadata::membership::MOST_VOTERS;
use synod_cluster::metadata::{BrokerId, LEVEL, MetadataImage, MetadataRecord, TopicId};
use synod_log::random::Random;

/// A leader that cannot lead for this long is replaced.
const TIMEOUT: Micros = 500 * MS;

/// A new leader assignment is left alone for this long.
const GRACE: Micros = 300 * MS;

#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub(crate) voters: Vec<NodeId>,
    /// All that hold the data, the voters included.
    pub(crate) hosts: Vec<NodeId>,
    /// How many vote, or will.
    pub(crate) least: usize,
    pub(crate) ballot: Ballot,
    assigned_at: Micros,
    /// Since when its leader cannot lead.
    missing_since: Option<Micros>,
    /// Its round was given to two nodes.
    ambiguous: bool,
}

impl Assignment {
    pub(crate) fn set(&self) -> ReplicaSet {
        ReplicaSet::new(&self.voters)
    }
}

/// What has come to other brokers in a run.
#[derive(Clone, Copy, Debug, Default)]
struct Moved {
    /// Some partition's replicas.
    replicas: bool,
    /// A vote on the metadata.
    voters: bool,
}

/// Who hosts which partition, and who leads it.
#[derive(Debug, Default)]
pub(crate) struct Controller {
    assignments: BTreeMap<PartitionKey, Assignment>,
    /// The newest metadata that the brokers decided.
    image: Arc<MetadataImage>,
    moved: Moved,
}

impl Controller {
    /// Places a partition.
    pub(crate) fn assign(&mut self, key: PartitionKey, voters: Vec<NodeId>) {
        let ballot = Ballot::new(1, voters[0]);
        let (hosts, least) = (voters.clone(), voters.len());
        let (assigned_at, missing_since, ambiguous) = (0, None, false);
        let assignment =
            Assignment { voters, hosts, least, ballot, assigned_at, missing_since, ambiguous };
        self.assignments.insert(key, assignment);
    }

    /// Takes over what brokers decided, if that is news.
    pub(crate) fn follow(&mut self, image: &Arc<MetadataImage>, now: Micros) -> News {
        let mut news = News::default();
        if image.end() <= self.image.end() {
            return news;
        }
        for topic in self.image.stored_topics().filter(|it| image.stored_topic(it.id).is_none()) {
            news.deleted.push(topic.id.bytes());
        }
        self.assignments.retain(|key, _| !news.deleted.contains(&key.topic));
        for topic in image.stored_topics() {
            for (partition, entry) in (0u32..).zip(&topic.partitions) {
                let key = topic.id.partition(partition);
                if !self.assignments.contains_key(&key) {
                    news.created.push(key);
                }
                let assignment = Assignment {
                    voters: entry.replicas.iter().map(|broker| NodeId(broker.0)).collect(),
                    least: entry.replicas.len().min(entry.target().len()),
                    hosts: entry.hosts().map(|broker| NodeId(broker.0)).collect(),
                    ballot: Ballot::new(entry.round, NodeId(entry.leader.0)),
                    assigned_at: now,
                    missing_since: None,
                    ambiguous: false,
                };
                self.assignments.insert(key, assignment);
            }
        }
        self.note_moves(image);
        self.image = image.clone();
        news
    }

    fn note_moves(&mut self, next: &MetadataImage) {
        let has_new = |old: &[BrokerId], new: &[BrokerId]| new.iter().any(|it| !old.contains(it));
        self.moved.replicas |= self.image.partitions().any(|(key, old)| {
            let new = next.partition(TopicId::of(key), key.partition);
            new.is_some_and(|new| has_new(&old.replicas, &new.replicas))
        });
        if let (Some(old), Some(new)) = (self.image.membership(), next.membership()) {
            self.moved.voters |= has_new(&old.voters, &new.voters);
        }
    }

    /// Whether replicas have moved, and voters too where they can.
    pub(crate) fn has_moved(&self, broker_count: usize) -> bool {
        self.has_moved_replicas() && self.has_moved_voters(broker_count)
    }

    pub(crate) fn has_moved_replicas(&self) -> bool {
        self.moved.replicas
    }

    /// Whether a vote has moved, or cannot since all of so many brokers have one.
    pub(crate) fn has_moved_voters(&self, broker_count: usize) -> bool {
        self.moved.voters || broker_count <= 3 || broker_count == MOST_VOTERS
    }

    /// Up to where a partition is to be compacted.
    pub(crate) fn compaction_end(&self, key: PartitionKey) -> u64 {
        let known = self.image.partition(TopicId::of(key), key.partition);
        known.and_then(|known| known.compaction.as_deref()).map_or(0, |decided| decided.end)
    }

    /// Every partition by topic name and index, with the number of its replicas.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (String, i32, usize)> + '_ {
        self.image.topics().flat_map(|topic| {
            let all = (0..).zip(&topic.partitions);
            all.map(|(index, it)| (topic.name.to_string(), index, it.replicas.len()))
        })
    }

    pub(crate) fn key_of(&self, topic: &str, partition: u32) -> Option<PartitionKey> {
        Some(self.image.topic(topic)?.id.partition(partition))
    }

    /// Whether some partition is to have other replicas than it has.
    pub(crate) fn is_moving(&self) -> bool {
        let image = &self.image;
        image.membership().is_some_and(|it| !it.old_voters.is_empty())
            || image
                .partitions()
                .any(|(_, it)| it.change.is_some() || it.hosts().any(|id| image.is_released(id)))
    }

    pub(crate) fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    pub(crate) fn has_brokers(&self) -> bool {
        self.image.brokers().len() > 0
    }

    /// The round in which each partition is led.
    pub(crate) fn rounds(&self) -> BTreeMap<PartitionKey, u32> {
        self.assignments.iter().map(|(key, it)| (*key, it.ballot.round)).collect()
    }

    pub(crate) fn has_topic(&self, name: &str) -> bool {
        self.image.topic(name).is_some()
    }

    pub(crate) fn get(&self, key: PartitionKey) -> Option<&Assignment> {
        self.assignments.get(&key)
    }

    pub(crate) fn assignments(&self) -> impl Iterator<Item = (PartitionKey, &Assignment)> {
        self.assignments.iter().map(|(key, assignment)| (*key, assignment))
    }

    /// The metadata that a script tells a broker of when it starts.
    pub(crate) fn script(&self, broker_count: usize) -> MetadataImage {
        let mut image = MetadataImage::default();
        let mut apply = |record| {
            let applied = image.apply(image.end(), &record);
            assert_eq!(applied, Ok(()), "what the script says makes sense");
        };
        apply(MetadataRecord::ClusterFormed { cluster_id: "scripted".into(), version: 0 });
        for broker in (1..=broker_count as u32).map(BrokerId) {
            apply(MetadataRecord::BrokerRegistered {
                broker,
                incarnation: SCRIPTED,
                endpoints: Vec::new(),
                rack: None,
                start: 1,
                level: LEVEL,
            });
        }
        for (key, assignment) in &self.assignments {
            let topic = TopicId::of(*key);
            if key.partition == 0 {
                apply(MetadataRecord::TopicCreated { topic, name: "scripted".into() });
            }
            apply(MetadataRecord::PartitionCreated {
                topic,
                partition: key.partition,
                replicas: assignment.voters.iter().map(|voter| BrokerId(voter.0)).collect(),
                leader: BrokerId(assignment.ballot.node.0),
                round: assignment.ballot.round,
            });
        }
        image
    }

    /// The partitions that a node hosts.
    pub(crate) fn hosted(&self, node: NodeId) -> Vec<PartitionKey> {
        let hosts = |assignment: &Assignment| assignment.hosts.contains(&node);
        self.assignments.iter().filter(|(_, a)| hosts(a)).map(|(key, _)| *key).collect()
    }

    /// Looks at each partition: a leader that cannot lead is replaced by one that can.
    pub(crate) fn check(
        &mut self,
        now: Micros,
        can_lead: impl Fn(&Assignment, NodeId) -> bool,
        random: &mut Random,
    ) -> Vec<PartitionKey> {
        let mut changed = Vec::new();
        for (key, assignment) in &mut self.assignments {
            if can_lead(assignment, assignment.ballot.node) {
                assignment.missing_since = None;
                continue;
            }
            let since = *assignment.missing_since.get_or_insert(now);
            let able: Vec<NodeId> = assignment
                .voters
                .iter()
                .copied()
                .filter(|node| can_lead(assignment, *node))
                .collect();
            if now < since + TIMEOUT || now < assignment.assigned_at + GRACE {
                continue;
            }
            if !able.is_empty() {
                let node = random.pick(&able);
                assignment.assign_leader(node, now);
                changed.push(*key);
            }
        }
        changed
    }

    /// A leader gave up a round; true if that led to another leader assignment.
    pub(crate) fn resigned(
        &mut self,
        key: PartitionKey,
        round: u32,
        promised: u32,
        now: Micros,
        can_lead: impl Fn(&Assignment, NodeId) -> bool,
        random: &mut Random,
    ) -> bool {
        let Some(assignment) = self.assignments.get_mut(&key) else { return false };
        if assignment.ballot.round != round || now < assignment.assigned_at + 20 * MS {
            return false;
        }
        let able: Vec<NodeId> =
            assignment.voters.iter().copied().filter(|node| can_lead(assignment, *node)).collect();
        if able.is_empty() {
            return false;
        }
        assignment.ballot.round = assignment.ballot.round.max(promised);
        assignment.assign_leader(random.pick(&able), now);
        true
    }

    /// No more errors: a node that promised an ambiguous round to itself can only follow another.
    pub(crate) fn heal(&mut self, now: Micros) {
        for assignment in self.assignments.values_mut().filter(|a| a.ambiguous) {
            assignment.assign_leader(assignment.ballot.node, now);
        }
    }

    /// A leader assignment that nobody needs. Returns the ballot to tell of.
    pub(crate) fn err(
        &mut self,
        partition: u64,
        voter: u64,
        repeats: Repeat,
        now: Micros,
    ) -> Option<(PartitionKey, Ballot)> {
        let count = self.assignments.len();
        let key = *self.assignments.keys().nth(partition as usize % count.max(1))?;
        let assignment = self.assignments.get_mut(&key)?;
        let node = assignment.voters[voter as usize % assignment.voters.len()];
        match repeats {
            Repeat::Nothing => assignment.assign_leader(node, now),
            Repeat::Ballot => {}
            // Nothing is said of it to anybody else: the controller does not even know it.
            Repeat::Round => {
                let other = assignment.voters[(voter >> 32) as usize % assignment.voters.len()];
                assignment.assign_leader(other, now);
                assignment.ambiguous = true;
                return Some((key, Ballot::new(assignment.ballot.round, node)));
            }
        }
        Some((key, assignment.ballot))
    }
}

impl Assignment {
    fn assign_leader(&mut self, node: NodeId, now: Micros) {
        self.ballot = Ballot::new(self.ballot.round + 1, node);
        self.assigned_at = now;
        self.missing_since = None;
        self.ambiguous = false;
    }
}
