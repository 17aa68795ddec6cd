//! Planner tests, which apply plans until no reassignment is left.

use super::*;
use crate::controller::placement::{Placement, point_of};
use crate::metadata::cordon::{DRAINED, flag};
use crate::metadata::{IncarnationId, LEVEL, MetadataRecord};

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

#[derive(Default)]
struct Cluster {
    image: MetadataImage,
    survey: Survey,
    racks: u32,
}

impl Cluster {
    /// Three replicas each; sizes differ by a factor of up to a thousand.
    fn of(brokers: u32, racks: u32, partitions: usize) -> Cluster {
        let mut cluster = Cluster { racks, ..Cluster::default() };
        cluster.take(MetadataRecord::ClusterFormed { cluster_id: "a".into(), version: LEVEL });
        cluster.take(MetadataRecord::TopicCreated { topic: TOPIC, name: "a".into() });
        (1..=brokers).for_each(|id| cluster.add(id));
        let placed = Placement::of(&cluster.image).place(TOPIC, &[], partitions, 3).unwrap();
        for (partition, replicas) in (0..).zip(placed) {
            let (leader, size) = (replicas[0], 1 << (22 + point_of(TOPIC, !partition) % 11));
            cluster.take(MetadataRecord::PartitionCreated {
                topic: TOPIC,
                partition,
                replicas,
                leader,
                round: 1,
            });
            cluster.survey.sizes.insert(TOPIC.partition(partition), size);
        }
        cluster
    }

    fn take(&mut self, record: MetadataRecord) {
        self.image.apply(self.image.end(), &record).unwrap();
    }

    fn add(&mut self, id: u32) {
        let rack = id.checked_rem(self.racks).map(|rack| rack.to_string());
        let (broker, incarnation) = (BrokerId(id), IncarnationId([1; 16]));
        self.take(MetadataRecord::BrokerRegistered {
            broker,
            incarnation,
            endpoints: Vec::new(),
            rack,
            start: 1,
            level: LEVEL,
        });
    }

    /// Returns the part of all bytes that was copied.
    fn settle(&mut self, scope: ConfigScope, name: &str) -> f64 {
        self.take(flag(scope, name, true));
        let mut copied = 0;
        for _ in 0..20 {
            let moves = plan(&self.image, &self.survey);
            if moves.is_empty() {
                return copied as f64 / (3 * self.survey.sizes.values().sum::<u64>()) as f64;
            }
            copied += self.carry_out(moves);
        }
        panic!("the plans do not end");
    }

    /// Returns the bytes that were copied.
    fn carry_out(&mut self, moves: Vec<Move>) -> u64 {
        let mut copied = 0;
        for Move { key, from, to, stuck } in moves {
            assert_eq!(stuck, None);
            copied += without(&to, &from).len() as u64 * self.survey.sizes[&key];
            for (id, disk) in &mut self.survey.disks.0 {
                let size = |set: &[BrokerId]| u64::from(set.contains(id)) * self.survey.sizes[&key];
                disk.free_size = disk.free_size + size(&from) - size(&to);
            }
            let (partition, leader) = (key.partition, to[0]);
            let round = self.image.partition(TOPIC, partition).unwrap().round + 1;
            self.take(MetadataRecord::LeaderAssigned {
                topic: TOPIC,
                partition,
                leader,
                round,
                replicas: to,
            });
        }
        copied
    }

    /// Each disk is as large as one copy of all data.
    fn with_free(mut self, percents: &[u64]) -> Cluster {
        self.survey.disks = Disks::of(self.survey.sizes.values().sum(), percents);
        self
    }

    fn free_percents(&self) -> Vec<u64> {
        self.survey.disks.0.values().map(|it| 100 * it.free_size / it.total_size).collect()
    }

    fn free_space(&mut self) -> u64 {
        self.carry_out(free_space(&self.image, &self.survey, &self.survey.disks.short()))
    }

    /// A broker's replicas, bytes and leaders, each as a part of all.
    fn shares(&self, id: u32) -> [f64; 3] {
        let held = || self.image.partitions().filter(|(_, it)| it.replicas.contains(&BrokerId(id)));
        let (count, sizes) = (self.image.partition_count() as f64, &self.survey.sizes);
        let size = held().map(|(key, _)| sizes[&key]).sum::<u64>() as f64
            / sizes.values().sum::<u64>() as f64;
        [
            held().count() as f64 / count / 3.0,
            size / 3.0,
            held().filter(|(_, it)| it.leader.0 == id).count() as f64 / count,
        ]
    }

    fn check_even(&self, id: u32, of: u32) {
        let shares = self.shares(id).map(|share| share * f64::from(of));
        assert!(shares.iter().all(|it| (0.88..1.12).contains(it)), "{id} of {of}: {shares:?}");
    }

    fn has_three_racks_each(&self) -> bool {
        let racks = |it: &PartitionImage| {
            it.replicas.iter().map(|id| id.0 % self.racks).collect::<BTreeSet<_>>()
        };
        self.image.partitions().all(|(_, it)| racks(it).len() == 3)
    }
}

#[test]
fn a_new_broker_takes_its_share_and_little_more_is_copied() {
    for count in [4, 5, 7, 12, 30] {
        let mut cluster = Cluster::of(count - 1, 0, 1_000);
        cluster.add(count);
        let copied = cluster.settle(ConfigScope::Broker(BrokerId(count)), REBALANCING);
        assert!(copied <= 1.03 / f64::from(count), "{count}: {copied}");
        cluster.check_even(count, count);
    }
}

#[test]
fn skewed_cluster_is_balanced_within_its_racks() {
    let mut cluster = Cluster::of(3, 3, 1_000);
    assert!(!is_skewed(&cluster.image, &cluster.survey));
    (4..=9).for_each(|id| cluster.add(id));
    assert!(is_skewed(&cluster.image, &cluster.survey));
    cluster.settle(ConfigScope::AllBrokers, REBALANCING);
    (1..=9).for_each(|id| cluster.check_even(id, 9));
    assert!(cluster.has_three_racks_each() && !is_skewed(&cluster.image, &cluster.survey));
}

#[test]
fn bytes_are_balanced_when_replica_counts_are_already_even() {
    let mut cluster = Cluster::of(6, 0, 600);
    for (key, known) in cluster.image.partitions() {
        let is_large = known.replicas.contains(&BrokerId(1));
        cluster.survey.sizes.insert(key, if is_large { 1 << 30 } else { 1 << 20 });
    }
    assert!(is_skewed(&cluster.image, &cluster.survey));
    cluster.settle(ConfigScope::AllBrokers, REBALANCING);
    (1..=6).for_each(|id| cluster.check_even(id, 6));
}

#[test]
fn replicas_that_share_a_rack_are_moved_apart() {
    let mut cluster = Cluster::of(6, 0, 100);
    cluster.racks = 3;
    (1..=6).for_each(|id| cluster.add(id));
    assert!(!cluster.has_three_racks_each());
    cluster.settle(ConfigScope::AllBrokers, REBALANCING);
    assert!(cluster.has_three_racks_each());
}

#[test]
fn a_drain_copies_what_the_broker_has_and_respects_racks() {
    let mut cluster = Cluster::of(9, 3, 1_000);
    let held = cluster.shares(1)[1];
    let copied = cluster.settle(ConfigScope::Broker(BrokerId(1)), DRAINED);
    assert!((copied - held).abs() < 1e-9 && cluster.has_three_racks_each());
    assert_eq!(cluster.shares(1), [0.0; 3]);
}

#[test]
#[ignore = "manual: a measurement"]
#[expect(clippy::disallowed_methods, reason = "it measures")]
fn a_million_partitions_on_a_thousand_brokers() {
    let mut cluster = Cluster::of(1_000, 0, 0);
    for partition in 0..1_000_000 {
        let replicas: Vec<_> = [0, 1 + partition % 401, 500 + partition % 397]
            .map(|it| BrokerId((partition + it) % 1_000 + 1))
            .into();
        cluster.take(MetadataRecord::PartitionCreated {
            topic: TOPIC,
            partition,
            leader: replicas[0],
            replicas,
            round: 1,
        });
    }
    cluster.add(1_001);
    for (id, name) in [(1, DRAINED), (1_001, REBALANCING)] {
        cluster.take(flag(ConfigScope::Broker(BrokerId(id)), name, true));
        let begun = std::time::Instant::now();
        let count = plan(&cluster.image, &cluster.survey).len();
        println!("FIGURE {name}: {count} moves planned in {:?}", begun.elapsed());
        assert!((2_800..3_200).contains(&count));
        cluster.take(flag(ConfigScope::Broker(BrokerId(id)), name, false));
    }
}

/// The cluster's topic has one replica of each partition, on broker 1, and is to have three.
fn under_replicated_on(brokers: u32, racks: u32) -> Cluster {
    let mut cluster = Cluster::of(brokers, racks, 0);
    for partition in 0..12 {
        let (topic, leader, replicas) = (TOPIC, BrokerId(1), vec![BrokerId(1)]);
        cluster.take(MetadataRecord::PartitionCreated {
            topic,
            partition,
            replicas,
            leader,
            round: 1,
        });
    }
    cluster.survey.replication_factors.insert("a", 3);
    cluster
}

#[test]
fn added_replicas_go_to_other_racks_and_spread_evenly() {
    let cluster = under_replicated_on(6, 3);
    let moves = plan(&cluster.image, &cluster.survey);
    assert!(moves.iter().all(|it| it.stuck.is_none() && it.to[0] == BrokerId(1)));
    let count = |id| moves.iter().filter(|it| it.to.contains(&BrokerId(id))).count();
    assert_eq!([1, 2, 3, 4, 5, 6].map(count), [12, 6, 6, 0, 6, 6]);
}

#[test]
fn replicas_are_added_as_brokers_join_and_not_to_drained_ones() {
    let mut cluster = under_replicated_on(2, 0);
    let targets = plan(&cluster.image, &cluster.survey).into_iter().map(|it| it.to);
    assert_eq!(Vec::from_iter(targets), vec![[BrokerId(1), BrokerId(2)]; 12]);
    cluster.take(flag(ConfigScope::Broker(BrokerId(2)), DRAINED, true));
    assert_eq!(plan(&cluster.image, &cluster.survey), []);
    cluster.add(3);
    let targets = plan(&cluster.image, &cluster.survey).into_iter().map(|it| it.to);
    assert_eq!(Vec::from_iter(targets), vec![[BrokerId(1), BrokerId(3)]; 12]);
}

#[test]
fn low_disk_gives_replicas_away_and_rebalancing_does_not_return_them() {
    let mut cluster = Cluster::of(6, 3, 1000).with_free(&[5, 60, 60, 60, 60, 60]);
    cluster.free_space();
    assert_eq!(cluster.free_percents()[0], 20);
    assert!(cluster.has_three_racks_each());
    cluster.settle(ConfigScope::AllBrokers, REBALANCING);
    assert_eq!((cluster.free_percents()[0], cluster.free_space()), (20, 0));
}

#[test]
fn moves_off_low_disks_leave_a_quarter_of_the_target_free() {
    let mut cluster = Cluster::of(5, 0, 1000).with_free(&[2, 2, 30, 28, 22]);
    let fifth = cluster.shares(5);
    cluster.free_space();
    assert_eq!((&cluster.free_percents()[2..4], cluster.shares(5)), (&[25, 25][..], fifth));
    assert_eq!(cluster.free_space(), 0);
}

#[test]
fn brokers_on_one_nearly_full_file_system_are_planned_as_if_it_were_empty() {
    let mut cluster = Cluster::of(4, 0, 100);
    cluster.add(5);
    cluster.take(flag(ConfigScope::Broker(BrokerId(1)), DRAINED, true));
    cluster.take(flag(ConfigScope::AllBrokers, REBALANCING, true));
    let moves = plan(&cluster.image, &cluster.survey);
    for percent in [1, 10, 20] {
        cluster.survey.disks = Disks::of(1 << 50, &[percent; 5]);
        assert_eq!((&plan(&cluster.image, &cluster.survey), cluster.free_space()), (&moves, 0));
    }
}

#[test]
fn drain_stops_before_it_fills_the_other_disks() {
    let mut cluster = Cluster::of(4, 0, 1000).with_free(&[20; 4]);
    cluster.take(flag(ConfigScope::Broker(BrokerId(1)), DRAINED, true));
    for _ in 0..3 {
        let (stuck, moves): (Vec<_>, _) =
            plan(&cluster.image, &cluster.survey).into_iter().partition(|it| it.stuck.is_some());
        assert!(stuck[0].stuck.as_ref().unwrap().contains("disk space"));
        cluster.carry_out(moves);
    }
    assert!(cluster.survey.disks.0.values().skip(1).all(|it| it.free_size >> 30 == 1));
}

impl Cluster {
    fn led_by(&self, broker: u32) -> Vec<u32> {
        let led = self.image.partitions().filter(|it| it.1.replicas[0] == BrokerId(broker));
        led.map(|it| it.0.partition).collect()
    }

    /// Runs a window in which these partitions have 8 to 12 MB/s. Returns the number of moves.
    fn run_window(&mut self, traffic: &mut Traffic, window: u32, busy: &[u32]) -> usize {
        let size = |it| 60 * (8_000_000 + point_of(TOPIC, 100 * window + it) % 4_000_000);
        traffic.note(&Vec::from_iter(busy.iter().map(|it| (TOPIC, *it, size(*it)))));
        self.survey.rates = traffic.end_window();
        let moves = traffic.plan(&self.image, &self.survey);
        let count = moves.len();
        assert_eq!(self.carry_out(moves), 0, "nothing is copied");
        count
    }
}

#[test]
fn busy_leaders_spread_once_and_then_stay_despite_noise_and_rebalancing() {
    let (mut cluster, mut traffic) = (Cluster::of(3, 0, 12), Traffic::default());
    let busy = cluster.led_by(1);
    let moves = Vec::from_iter((0..30).map(|it| cluster.run_window(&mut traffic, it, &busy)));
    assert_eq!((moves[0], moves[1], moves.iter().sum()), (0, 2, 2), "{moves:?}");
    cluster.settle(ConfigScope::AllBrokers, REBALANCING);
    let led = [1, 2, 3].map(|it| cluster.led_by(it));
    assert_eq!(led.each_ref().map(Vec::len), [4; 3]);
    assert_eq!(led.map(|it| it.iter().filter(|it| busy.contains(it)).count()), [2, 1, 1]);
}

#[test]
fn bursts_single_busy_partitions_and_pinned_leaders_cause_no_move() {
    let (mut cluster, mut traffic) = (Cluster::of(3, 0, 12), Traffic::default());
    let busy = cluster.led_by(1);
    for count in [4, 1, 1, 4, 0] {
        assert_eq!(cluster.run_window(&mut traffic, 0, &busy[..count]), 0);
    }
    cluster.take(MetadataImage::pinning(TOPIC, 0, 12).unwrap());
    assert_eq!([0, 1].map(|it| cluster.run_window(&mut traffic, it, &busy)), [0, 0]);
    Vec::from_iter(cluster.image.unpinning()).into_iter().for_each(|it| cluster.take(it));
    assert_eq!(cluster.run_window(&mut traffic, 2, &busy), 2);
}

#[test]
fn pinned_partitions_stay_through_a_rebalance_but_leave_a_drained_broker() {
    let mut cluster = Cluster::of(4, 0, 100);
    cluster.racks = 3;
    (1..=6).for_each(|id| cluster.add(id));
    cluster.take(MetadataImage::pinning(TOPIC, 0, 100).unwrap());
    cluster.take(flag(ConfigScope::AllBrokers, REBALANCING, true));
    assert_eq!(plan(&cluster.image, &cluster.survey), []);
    cluster.settle(ConfigScope::Broker(BrokerId(1)), DRAINED);
    assert_eq!(cluster.shares(1), [0.0; 3]);
}

#[test]
fn low_disk_keeps_its_pinned_partitions_if_others_free_enough() {
    let mut cluster = Cluster::of(4, 0, 1000).with_free(&[10, 60, 60, 60]);
    cluster.take(MetadataImage::pinning(TOPIC, 0, 500).unwrap());
    let moves = free_space(&cluster.image, &cluster.survey, &cluster.survey.disks.short());
    assert!(!moves.is_empty() && moves.iter().all(|planned| planned.key.partition >= 500));
}

/// Four brokers, of which the first has been down for `broker_replacement_delay`.
fn with_abandoned_broker() -> Cluster {
    let mut cluster = Cluster::of(4, 0, 1000);
    let broker = BrokerId(1);
    cluster.take(MetadataRecord::BrokerLost {
        broker,
        incarnation: IncarnationId([1; 16]),
        is_stopping: false,
    });
    cluster.survey.abandoned.insert(broker);
    cluster
}

#[test]
fn automatic_replacement_leaves_space_to_grow_and_reports_the_rest() {
    let mut cluster = with_abandoned_broker().with_free(&[30; 4]);
    for _ in 0..3 {
        let mut moves = plan(&cluster.image, &cluster.survey);
        assert!(moves.iter().any(Move::lacks_space));
        moves.retain(|planned| !planned.lacks_space());
        cluster.carry_out(moves);
    }
    let percents = cluster.free_percents();
    assert!(percents[1..].iter().all(|free| (20..=22).contains(free)), "{percents:?}");
    cluster.take(flag(ConfigScope::Broker(BrokerId(1)), DRAINED, true));
    assert!(plan(&cluster.image, &cluster.survey).iter().any(|planned| planned.stuck.is_none()));
}

#[test]
fn automatic_replacement_is_complete_on_a_large_file_system_that_others_have_filled() {
    let mut cluster = with_abandoned_broker();
    cluster.survey.disks = Disks::of(1 << 50, &[1; 4]);
    cluster.carry_out(plan(&cluster.image, &cluster.survey));
    assert_eq!(cluster.shares(1), [0.0; 3]);
}

#[test]
fn lack_of_brokers_is_not_reported_as_a_lack_of_space() {
    let mut cluster = Cluster::of(3, 0, 1).with_free(&[1; 3]);
    cluster.survey.abandoned.insert(BrokerId(1));
    let moves = plan(&cluster.image, &cluster.survey);
    assert!(moves[0].stuck.is_some() && !moves[0].lacks_space());
}
