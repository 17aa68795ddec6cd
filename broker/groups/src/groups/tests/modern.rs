//! Scripted members of consumer groups and share groups, and the tests of share groups.

use std::collections::BTreeSet;

use synod_cluster::metadata::{BrokerId, MetadataRecord, TopicId};
use synod_wire::Uuid;

use super::*;
use crate::groups::request::{ModernHeartbeat, Reconciled};
use crate::groups::{GroupType, ModernGroup};

pub(super) fn topic_id(name: &str) -> Uuid {
    Uuid([name.as_bytes()[0]; 16])
}

/// A member of group `g` that subscribes to topic `t`, and obeys each response at once.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) beat: ModernHeartbeat,
}

impl Client {
    pub(super) fn consumer(id: &str) -> Client {
        let beat = ModernHeartbeat {
            group: "g".into(),
            group_type: GroupType::Consumer,
            member: id.into(),
            rebalance_timeout_ms: Some(30_000),
            topics: Some(vec!["t".into()]),
            owned: Some(BTreeSet::new()),
            ..ModernHeartbeat::default()
        };
        Client { beat }
    }

    pub(super) fn worker(id: &str) -> Client {
        let beat = Client::consumer(id).beat;
        let group_type = GroupType::Share;
        Client { beat: ModernHeartbeat { group_type, rebalance_timeout_ms: None, ..beat } }
    }

    /// Sends a heartbeat whose response is lost.
    pub(super) fn send(&self, lab: &mut Lab) -> Waiting<Result<Reconciled, GroupError>> {
        lab.ask(|reply| GroupRequest::ModernHeartbeat(Box::new(self.beat.clone()), reply))
    }

    pub(super) fn try_beat(&mut self, lab: &mut Lab) -> Result<Reconciled, GroupError> {
        let reconciled = self.send(lab).now()?;
        self.beat.epoch = reconciled.epoch;
        if let Some(topics) = &reconciled.assignment {
            let all =
                topics.iter().flat_map(|it| it.partitions.iter().map(|at| (it.topic_id, *at)));
            self.beat.owned = Some(all.collect());
        }
        Ok(reconciled)
    }

    /// Sends a heartbeat and returns the partitions that it owns afterwards.
    #[track_caller]
    pub(super) fn beat(&mut self, lab: &mut Lab) -> Vec<i32> {
        self.try_beat(lab).expect("an accepted heartbeat");
        self.owned()
    }

    pub(super) fn owned(&self) -> Vec<i32> {
        self.beat.owned.iter().flatten().map(|partition| partition.1).collect()
    }

    #[track_caller]
    pub(super) fn leave(&mut self, lab: &mut Lab, epoch: i32) {
        self.beat.epoch = epoch;
        assert_eq!(self.try_beat(lab).map(|it| it.epoch), Ok(epoch));
        (self.beat.epoch, self.beat.owned) = (0, Some(BTreeSet::new()));
    }
}

impl Lab {
    pub(super) fn with_topic(partition_count: u32) -> Lab {
        let mut lab = Lab::prompt();
        lab.grow("t", partition_count);
        lab
    }

    /// Creates a topic, or adds partitions to it.
    pub(super) fn grow(&mut self, name: &str, partition_count: u32) {
        let topic = TopicId::from_bytes(topic_id(name).0);
        if self.image.topic(name).is_none() {
            self.change_metadata(&MetadataRecord::TopicCreated { topic, name: name.into() });
        }
        let known = self.image.topic(name).map_or(0, |it| it.partitions.len() as u32);
        for partition in known..partition_count {
            let (replicas, leader, round) = (vec![BrokerId(1)], BrokerId(1), 1);
            let created =
                MetadataRecord::PartitionCreated { topic, partition, replicas, leader, round };
            self.image.apply(self.image.end(), &created).expect("a valid record");
        }
        self.coordinator.handle_image(&Arc::new(self.image.clone()), self.now);
    }

    pub(super) fn change_metadata(&mut self, record: &MetadataRecord) {
        if self.image.end() == 0 {
            let formed = MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 7 };
            self.image.apply(0, &formed).expect("a valid record");
        }
        self.image.apply(self.image.end(), record).expect("a valid record");
        self.coordinator.handle_image(&Arc::new(self.image.clone()), self.now);
    }

    pub(super) fn modern(&self) -> Arc<ModernGroup> {
        self.coordinator.modern_group(&"g".into()).expect("a modern group").clone()
    }

    /// The type and state of group `g` in a listing.
    pub(super) fn listed(&mut self) -> Option<(GroupType, &'static str)> {
        let listed = self.ask(GroupRequest::List).now().expect("no error");
        listed.iter().find(|it| &*it.group == "g").map(|it| (it.group_type, it.state))
    }

    /// Lets the assignment interval pass, and the clients reconcile.
    pub(super) fn settle(&mut self, clients: &mut [&mut Client]) {
        self.pass(1000);
        for _ in 0..3 {
            clients.iter_mut().for_each(|client| _ = client.beat(self));
        }
    }
}

#[test]
fn every_worker_gets_all_partitions_in_its_first_response() {
    let mut lab = Lab::with_topic(2);
    let mut workers = ["a", "b", "c", "d"].map(Client::worker);
    assert_eq!(workers[0].beat(&mut lab), [0, 1]);
    for worker in &mut workers[1..] {
        assert_eq!(worker.beat(&mut lab), [0, 1]);
    }
    assert_eq!(workers.each_mut().map(|worker| worker.beat(&mut lab)), [[0, 1]; 4]);
    assert_eq!(lab.listed(), Some((GroupType::Share, "Stable")));
    workers[1..].iter_mut().for_each(|worker| worker.leave(&mut lab, -1));
    lab.pass(1000);
    assert_eq!(workers[0].beat(&mut lab), [0, 1]);
}

#[test]
fn share_group_rejects_other_protocols_and_other_groups_reject_workers() {
    let mut lab = Lab::with_topic(1);
    let mut worker = Client::worker("a");
    worker.beat(&mut lab);
    assert_eq!(lab.delete(&["g"]), [Err(GroupError::NotEmpty)]);
    worker.leave(&mut lab, -1);
    assert_eq!(Client::consumer("b").try_beat(&mut lab), Err(GroupError::GroupNotFound));
    assert_eq!(lab.send_join(join("")).now().error, Some(GroupError::InconsistentProtocol));
    let outsider = claim(&Str::EMPTY, -1);
    assert_eq!(lab.send_commit(&outsider, 1).now(), Ok(vec![Err(GroupError::GroupNotFound)]));
    assert_eq!(lab.delete(&["g"]), [Ok(())]);
    assert_eq!(lab.coordinator.state().group_count(), 0);

    assert_eq!(lab.send_commit(&outsider, 1).now(), Ok(vec![Ok(())]));
    assert_eq!(worker.try_beat(&mut lab), Err(GroupError::GroupNotFound));
}

#[test]
fn empty_share_group_expires_after_the_retention() {
    let second = std::time::Duration::from_secs(1);
    let mut lab = Lab::with(GroupConfig {
        offsets_retention: 100 * second,
        offsets_retention_check_interval: second,
        ..GroupConfig::default()
    });
    lab.grow("t", 1);
    Client::worker("a").beat(&mut lab);
    lab.pass(46_000);
    assert_eq!(lab.listed(), Some((GroupType::Share, "Empty")));
    lab.pass(95_000);
    assert!(lab.listed().is_some());
    lab.pass(10_000);
    assert_eq!(lab.listed(), None);
}

#[test]
fn flood_of_members_is_rejected_and_their_memory_is_freed_when_they_expire() {
    let (mut lab, budgets) = memory::limited();
    lab.grow("t", 4);
    let mut first = Client::worker("first");
    first.beat(&mut lab);
    let rejected = (0..100).find_map(|it| Client::worker(&it.to_string()).try_beat(&mut lab).err());
    assert_eq!(rejected, Some(GroupError::Busy));
    assert!(budgets.members.used() <= budgets.members.limit);
    first.leave(&mut lab, -1);
    lab.replaying = false;
    lab.pass(46_000);
    assert_eq!(lab.delete(&["g"]), [Ok(())]);
    assert_eq!(budgets.members.used() + budgets.offsets.used(), 0);
}

#[test]
fn members_of_more_groups_than_the_log_takes_at_once_all_expire() {
    let mut lab = Lab::with_topic(1);
    lab.replaying = false;
    for index in 0..2 * synod_cluster::state_log::WAITING_REQUESTS {
        let mut worker = Client::worker("a");
        worker.beat.group = index.to_string().into();
        assert_eq!(worker.beat(&mut lab), [0]);
    }
    lab.pass(46_000);
    assert!(lab.coordinator.state().groups().all(|(_, facts)| !facts.has_members()));
}
