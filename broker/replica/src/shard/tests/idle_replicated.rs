//! Idle replicas that have peers: three shards, with one partition that the first leads.

use synod_cluster::controller::Ask;
use synod_cluster::controller::request::ResignReason;
use synod_cluster::limits::{
    CHECK_QUORUM_TICKS, DATA_TICKS, IDLE_SILENCE_TICKS, IN_SYNC_LAG_TICKS, NOMINATION_TICKS,
    PROBE_TICKS, REPLICA_TICK,
};

use super::*;
use crate::partition::lone::plain;
use crate::partition::{Acks, AppendItem, AppendReply, AppendRequest};

const FIRST: PartitionKey = PartitionKey { partition: 0, ..KEY };

/// Replica ticks after which the periodic check has set an idle replica aside.
const SETTLING_TICKS: u32 = 20;

/// Replica ticks from a follower falling silent until its leader is set aside.
const DOWN_TICKS: u32 =
    IDLE_SILENCE_TICKS + CHECK_QUORUM_TICKS + IN_SYNC_LAG_TICKS + SETTLING_TICKS;

struct Brokers {
    shards: Vec<Shard>,
    image: Arc<MetadataImage>,
    now: Now,
    /// Brokers that neither send nor receive.
    cut: Vec<NodeId>,
    message_count: usize,
    requests: Vec<Ask>,
}

impl Brokers {
    /// Creates the partition with its replicas in this order of preference, and appends one record.
    fn new(replicas: [u32; 3]) -> Brokers {
        let registered = replicas.map(|id| MetadataRecord::BrokerRegistered {
            broker: BrokerId(id),
            incarnation: IncarnationId([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            start: 0,
            level: 0,
        });
        let (topic, replicas, leader) =
            (TopicId::of(KEY), replicas.map(BrokerId).into(), BrokerId(1));
        let created = [
            MetadataRecord::TopicCreated { topic, name: "t".into() },
            MetadataRecord::PartitionCreated { topic, partition: 0, replicas, leader, round: 1 },
        ];
        let formed = MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 };
        let mut image = MetadataImage::default();
        for record in [formed].into_iter().chain(registered).chain(created) {
            image.apply(image.end(), &record).expect("a valid record");
        }
        let mut brokers = Brokers {
            shards: Vec::new(),
            image: Arc::new(image),
            now: Now::default(),
            cut: Vec::new(),
            message_count: 0,
            requests: Vec::new(),
        };
        brokers.shards = (1..=3).map(|id| brokers.empty_shard(id)).collect();
        brokers.pass(SETTLING_TICKS);
        brokers.append();
        brokers.pass(SETTLING_TICKS);
        brokers
    }

    fn empty_shard(&self, id: u32) -> Shard {
        let mut shard = shard_of_broker(id, Vec::new(), &Arc::default());
        shard.handle_image(&self.image).expect("image applied");
        shard
    }

    fn append(&mut self) {
        let (reply, outcomes) = Reply::channel();
        let (items, reply) =
            (vec![AppendItem::new(FIRST, plain(&["a"]))], AppendReply::Outcomes(reply));
        let request = AppendRequest { items, acks: Acks::All, reply, share: Arc::new(()) };
        self.shards[0].handle_request(ShardRequest::Append(request), self.now).expect("handled");
        while self.turn() {}
        assert!(outcomes.try_recv().expect("a response")[0].is_ok());
    }

    /// One turn of each shard. Returns whether any had something to do.
    fn turn(&mut self) -> bool {
        let mut is_busy = false;
        for from in (1..=3).map(NodeId) {
            let shard = &mut self.shards[from.0 as usize - 1];
            shard.end_turn(self.now).expect("a healthy disk");
            let outputs = std::mem::take(shard.outputs());
            self.requests.extend(outputs.requests.into_iter().map(|it| it.ask));
            is_busy |= !outputs.messages.is_empty();
            is_busy |= super::idle::run(shard, outputs.journal, outputs.syncs, outputs.work);
            for (to, messages) in outputs.messages {
                self.message_count += messages.len();
                if !self.cut.contains(&from) && !self.cut.contains(&to) {
                    self.shards[to.0 as usize - 1]
                        .handle_messages(from, messages)
                        .expect("handled");
                }
            }
        }
        is_busy
    }

    /// Advances time by this many replica ticks.
    fn pass(&mut self, ticks: u32) {
        for _ in 0..ticks * DATA_TICKS {
            self.now.mono_ms += REPLICA_TICK.as_millis() as u64;
            for shard in &mut self.shards {
                let heard = |node, _| !self.cut.contains(&node);
                shard.handle_tick(self.now, &heard).expect("a healthy disk");
            }
            while self.turn() {}
        }
    }

    fn active_counts(&self) -> Vec<usize> {
        self.shards.iter().map(|it| it.partitions.active().count()).collect()
    }

    fn replica(&self, id: usize) -> &Partition {
        self.shards[id - 1].partitions.get(&FIRST).expect("it is open")
    }
}

#[test]
fn idle_replicas_get_no_ticks_and_are_still_probed() {
    let mut brokers = Brokers::new([1, 2, 3]);
    brokers.message_count = 0;
    brokers.shards[0].directory.take_changed();
    for _ in 0..3 * PROBE_TICKS {
        brokers.pass(1);
        assert_eq!(brokers.active_counts(), [0, 0, 0]);
    }
    assert_eq!(
        brokers.message_count,
        3 * 2 * 2,
        "three probes of two followers, and the responses"
    );
    assert!(brokers.shards[0].directory.take_changed().is_empty());

    brokers.append();
    brokers.pass(1);
    assert_eq!([1, 2, 3].map(|id| brokers.replica(id).decided_end()), [2; 3]);
}

#[test]
fn idle_leader_notices_silent_followers_and_is_idle_again_when_they_are_back() {
    let mut brokers = Brokers::new([1, 2, 3]);
    brokers.shards[0].directory.take_changed();
    brokers.cut = vec![NodeId(3)];
    brokers.pass(IDLE_SILENCE_TICKS + CHECK_QUORUM_TICKS);
    assert_eq!(**brokers.replica(1).view().lagging(), [NodeId(3)]);
    assert_eq!(brokers.shards[0].directory.take_changed().len(), 1);
    brokers.pass(SETTLING_TICKS);
    assert_eq!(brokers.active_counts(), [1, 0, 0]);

    brokers.cut.clear();
    brokers.pass(SETTLING_TICKS);
    assert!(brokers.replica(1).view().lagging().is_empty());
    assert_eq!(brokers.active_counts(), [0, 0, 0]);
}

#[test]
fn idle_leader_resigns_without_a_majority_whenever_the_silence_begins() {
    for delay in 0..SETTLING_TICKS / 2 {
        let mut brokers = Brokers::new([1, 2, 3]);
        brokers.pass(delay);
        brokers.requests.clear();
        brokers.cut = vec![NodeId(2), NodeId(3)];
        brokers.pass(IDLE_SILENCE_TICKS + CHECK_QUORUM_TICKS);
        let resigns = |ask: &Ask| match ask {
            Ask::Resign(resign) => resign.partitions[0].3 == ResignReason::QuorumLost,
            _ => false,
        };
        assert!(brokers.requests.iter().any(resigns), "after {delay} ticks");
    }
}

#[test]
fn idle_leader_refills_a_follower_that_lost_its_log_unnoticed() {
    let mut brokers = Brokers::new([1, 2, 3]);
    brokers.shards[2] = brokers.empty_shard(3);
    brokers.pass(PROBE_TICKS + SETTLING_TICKS);
    assert_eq!(brokers.replica(3).decided_end(), 1);
    brokers.pass(SETTLING_TICKS);
    assert_eq!(brokers.active_counts(), [0, 0, 0]);
}

#[test]
fn leader_that_is_not_preferred_stays_active_to_return_its_partition() {
    let mut brokers = Brokers::new([2, 1, 3]);
    brokers.pass(SETTLING_TICKS);
    assert_eq!(brokers.active_counts(), [1, 0, 0]);
    assert!(brokers.requests.iter().any(|ask| matches!(ask, Ask::ReturnLeadership(_))));
}

#[test]
fn leader_is_idle_while_a_follower_is_down_and_refills_it_as_soon_as_it_returns() {
    let mut brokers = Brokers::new([1, 2, 3]);
    brokers.cut = vec![NodeId(3)];
    brokers.append();
    brokers.pass(DOWN_TICKS);
    for _ in 0..PROBE_TICKS {
        brokers.pass(1);
        assert_eq!(brokers.active_counts(), [0, 0, 0]);
    }
    assert_eq!(**brokers.replica(1).view().lagging(), [NodeId(3)]);
    brokers.append();
    brokers.pass(SETTLING_TICKS);
    assert_eq!(brokers.active_counts(), [0, 0, 0]);

    brokers.cut.clear();
    brokers.pass(1);
    assert_eq!(brokers.active_counts()[0], 1);
    brokers.pass(PROBE_TICKS + SETTLING_TICKS);
    assert_eq!(brokers.replica(3).decided_end(), 3);
    assert!(brokers.replica(1).view().lagging().is_empty());
    assert_eq!(brokers.active_counts(), [0, 0, 0]);
}

#[test]
fn idle_leader_resigns_when_the_second_follower_falls_silent_too() {
    let mut brokers = Brokers::new([1, 2, 3]);
    brokers.cut = vec![NodeId(3)];
    brokers.pass(DOWN_TICKS);
    assert_eq!(brokers.active_counts(), [0, 0, 0]);
    brokers.cut.push(NodeId(2));
    brokers.pass(IDLE_SILENCE_TICKS + CHECK_QUORUM_TICKS);
    assert!(brokers.requests.iter().any(|ask| matches!(ask, Ask::Resign(_))));
    brokers.pass(DOWN_TICKS);
    assert_eq!(brokers.active_counts(), [1, 0, 0]);
}

#[test]
fn leader_is_idle_while_the_preferred_one_is_down_and_returns_its_partition_afterwards() {
    let mut brokers = Brokers::new([2, 1, 3]);
    brokers.cut = vec![NodeId(2)];
    brokers.pass(DOWN_TICKS);
    assert_eq!(brokers.active_counts(), [0, 0, 0]);
    brokers.requests.clear();
    brokers.cut.clear();
    brokers.pass(NOMINATION_TICKS + SETTLING_TICKS);
    assert!(brokers.requests.iter().any(|ask| matches!(ask, Ask::ReturnLeadership(_))));
}

#[test]
fn batch_that_arrives_between_two_rounds_of_one_leader_waits_for_the_second() {
    let mut brokers = Brokers::new([1, 2, 3]);
    let (topic, leader) = (TopicId::of(KEY), BrokerId(1));
    let mut image = MetadataImage::clone(&brokers.image);
    let replicas = [1, 2, 3].map(BrokerId).into();
    let next_round =
        MetadataRecord::LeaderAssigned { topic, partition: 0, leader, round: 2, replicas };
    image.apply(image.end(), &next_round).expect("a valid record");
    brokers.shards[0].handle_image(&Arc::new(image)).expect("image applied");
    assert!(!brokers.shards[0].partitions.get(&FIRST).expect("open").is_ready());
    brokers.append();
}

#[test]
fn reassignment_removes_a_replica_only_after_it_has_adopted_the_joint_log() {
    let mut brokers = Brokers::new([1, 2, 3]);
    let mut image = MetadataImage::clone(&brokers.image);
    let joint = MetadataRecord::ReplicasChanged {
        topic: TopicId::of(KEY),
        partition: 0,
        leader: BrokerId(2),
        round: 2,
        replicas: [2, 3].map(BrokerId).into(),
        change: synod_cluster::metadata::ReplicaChange::Joint([1, 2, 3].map(BrokerId).into()),
        absent: None,
    };
    image.apply(image.end(), &joint).expect("a valid record");
    let image = Arc::new(image);
    brokers.shards.iter_mut().for_each(|it| it.handle_image(&image).expect("image applied"));
    let advances = [vec![NodeId(1)], vec![]].map(|cut| {
        brokers.cut = cut;
        brokers.pass(5);
        assert!(brokers.replica(2).is_ready());
        brokers.requests.iter().any(|ask| matches!(ask, Ask::AdvanceReplicas(_)))
    });
    assert_eq!(advances, [false, true]);
}
