//! In-sync replicas (ISR), derived from the reports that brokers exchange.
//!
//! A leader knows its followers' progress, and each broker knows whether its own replicas work.
//! Every broker periodically reports the lagging replicas, usually none, to all others. So any
//! broker can return the ISR of any partition. A replica without a report does not count as in
//! sync. Safety does not depend on the ISR.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use synod_log::key::PartitionKey;

use super::topic_scan::TopicScan;
use crate::limits::{ISR_REPORT_MAX_AGE, LAGGING_TOLD, isr_report_factor};
use synod_cluster::failure_detection::lagging::{LagReports, LaggingReplica};
use synod_cluster::metadata::{BrokerId, MetadataImage, PartitionImage, TopicId};
use synod_replica::messages::IsrReport;

/// What the brokers told last. Read without a lock.
#[derive(Debug, Default)]
pub(crate) struct IsrReports(ArcSwap<BTreeMap<BrokerId, Arc<Told>>>);

#[derive(Debug)]
struct Told {
    at: Instant,
    /// How far the broker had applied the metadata log.
    end: u64,
    /// The greatest such end that any broker had told by then.
    newest: u64,
    /// When the broker last had applied all that any other had told.
    caught_up: Option<Instant>,
    lagging: Arc<BTreeSet<LaggingReplica>>,
    /// Brokers of whose replicas too many lag to be named.
    crowded: BTreeSet<BrokerId>,
}

/// The replicas of one broker that clients are told are not in sync with a live leader.
#[derive(Debug, Default)]
pub(crate) struct OutOfSync {
    scan: TopicScan<PartitionKey>,
    /// The ends of the reports that could vouch for these replicas at the last scan.
    vouching: BTreeMap<BrokerId, u64>,
}

/// How well a broker follows the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Followed {
    /// How far it has applied it.
    pub(crate) end: u64,
    /// How long ago it said so.
    pub(crate) heard: Duration,
    /// How long ago it had applied all there was, if it ever had.
    pub(crate) caught_up: Option<Duration>,
}

/// Reports are equal if they vouch for the same replicas, whenever they arrived.
impl PartialEq for Told {
    fn eq(&self, other: &Told) -> bool {
        self.end == other.end && self.lagging == other.lagging && self.crowded == other.crowded
    }
}

impl Told {
    fn is_current(&self, image: &MetadataImage, now: Instant) -> bool {
        now.saturating_duration_since(self.at) < max_age(image)
    }

    /// Whether the broker said that it knew of the record at `offset` and found the replica
    /// to keep up.
    fn vouches(&self, offset: u64, replica: BrokerId, key: PartitionKey) -> bool {
        self.end > offset
            && !self.crowded.contains(&replica)
            && !self.lagging.contains(&LaggingReplica::new(replica, key))
    }
}

/// For how long a report counts.
fn max_age(image: &MetadataImage) -> Duration {
    ISR_REPORT_MAX_AGE * isr_report_factor(image.brokers().len())
}

impl IsrReports {
    /// Takes what a broker tells.
    pub(crate) fn note(&self, from: BrokerId, report: IsrReport) {
        let (at, end) = (Instant::now(), report.end);
        let lagging = Arc::new(BTreeSet::from_iter(report.lagging));
        let crowded: BTreeSet<_> = report.crowded.into_iter().map(BrokerId).collect();
        self.0.rcu(|all| {
            let newest = all.values().map(|told| told.newest).fold(end, u64::max);
            let caught_up = match all.get(&from) {
                _ if end >= newest => Some(at),
                // It has by now what was the newest when it told before.
                Some(before) if end >= before.newest => Some(before.at),
                before => before.and_then(|before| before.caught_up),
            };
            let (lagging, crowded) = (lagging.clone(), crowded.clone());
            let told = Told { at, end, newest, caught_up, lagging, crowded };
            let mut all = BTreeMap::clone(all);
            all.insert(from, Arc::new(told));
            all
        });
    }

    /// How well a broker follows the metadata log, if it has told anything.
    pub(crate) fn followed(&self, broker: BrokerId) -> Option<Followed> {
        let told = self.0.load().get(&broker)?.clone();
        let (heard, caught_up) = (told.at.elapsed(), told.caught_up.map(|at| at.elapsed()));
        Some(Followed { end: told.end, heard, caught_up })
    }

    /// The replicas that current reports name. A dead leader's last report outlasts its failover.
    pub(crate) fn lagging(&self, image: &MetadataImage) -> LagReports {
        let all = self.0.load();
        let now = Instant::now();
        let named = all.values().filter(|it| !it.lagging.is_empty() && it.is_current(image, now));
        LagReports(named.map(|it| it.lagging.clone()).collect())
    }

    /// The end of the newest metadata that any broker has reported.
    pub(crate) fn newest_end(&self) -> u64 {
        self.0.load().values().map(|told| told.end).max().unwrap_or_default()
    }

    /// Whether this broker's own `image` lacks records that other brokers have reported, and has
    /// not caught up lately.
    pub(crate) fn lags_metadata(&self, me: BrokerId, image: &MetadataImage) -> bool {
        let max_age = max_age(image);
        self.0.load().get(&me).is_some_and(|own| {
            image.end() < own.newest && own.caught_up.is_none_or(|at| at.elapsed() >= max_age)
        })
    }

    /// The replicas on live brokers that share a partition with `lost`, and that their brokers
    /// have not reported as intact: they are corrupt, stopped or not open.
    pub(crate) fn unverified_beside(
        &self,
        image: &MetadataImage,
        lost: BrokerId,
    ) -> Vec<(TopicId, u32, BrokerId)> {
        let told = self.0.load();
        let is_unverified = |key, id: BrokerId| {
            let known = image.broker(id).filter(|known| !known.lost);
            known
                .is_some_and(|it| told.get(&id).is_none_or(|told| !told.vouches(it.since, id, key)))
        };
        let shared = image.partitions().filter(|(_, it)| it.established().contains(&lost));
        let replicas =
            shared.flat_map(|(key, it)| it.established().iter().map(move |id| (key, *id)));
        let unverified = replicas.filter(|(key, id)| *id != lost && is_unverified(*key, *id));
        let named = unverified.map(|(key, id)| (TopicId::of(key), key.partition, id));
        named.take(LAGGING_TOLD).collect()
    }

    /// The replicas that are known to hold what is decided, in the set's order. Without a leader
    /// nobody knows.
    pub(crate) fn in_sync(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        partition: &PartitionImage,
    ) -> Vec<BrokerId> {
        let reports = self.0.load();
        let now = Instant::now();
        let live = |id| {
            let known = image.broker(id).filter(|known| !known.lost)?;
            let report = reports.get(&id).filter(|report| report.is_current(image, now));
            Some(LiveBroker { since: known.since, report: report.map(Arc::as_ref) })
        };
        let mut in_sync = Vec::new();
        each_in_sync(image, key, partition, live, |replica| in_sync.push(replica));
        in_sync
    }

    /// Prepares to list the ISR of many partitions.
    pub(crate) fn snapshot<'a>(&self, image: &'a MetadataImage) -> IsrSnapshot<'a> {
        let reports = self.0.load();
        let now = Instant::now();
        let live = image.brokers().filter(|known| !known.lost).map(|known| {
            let report = reports.get(&known.id).filter(|report| report.is_current(image, now));
            (known.id, LiveBroker { since: known.since, report: report.cloned() })
        });
        IsrSnapshot { image, live: LiveReports(live.collect()) }
    }
}

/// A broker that is registered and not lost.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LiveBroker<R> {
    /// The metadata offset from which it is live.
    since: u64,
    /// Its last report, unless that is too old.
    report: Option<R>,
}

/// The live brokers and their reports, sorted by id.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LiveReports(Vec<(BrokerId, LiveBroker<Arc<Told>>)>);

/// The ISR of all partitions at one moment.
#[derive(Debug)]
pub(crate) struct IsrSnapshot<'a> {
    image: &'a MetadataImage,
    live: LiveReports,
}

impl IsrSnapshot<'_> {
    /// With the image, these determine every ISR.
    pub(crate) fn reports(&self) -> &LiveReports {
        &self.live
    }

    #[inline]
    fn live(&self, id: BrokerId) -> Option<LiveBroker<&Told>> {
        let index = self.live.0.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        let (_, broker) = &self.live.0[index];
        Some(LiveBroker { since: broker.since, report: broker.report.as_deref() })
    }

    #[inline]
    pub(crate) fn is_live(&self, id: BrokerId) -> bool {
        self.live(id).is_some()
    }

    /// As [`IsrReports::in_sync`], without reading the clock or allocating.
    pub(crate) fn each_in_sync(
        &self,
        key: PartitionKey,
        partition: &PartitionImage,
        visit: impl FnMut(BrokerId),
    ) {
        each_in_sync(self.image, key, partition, |id| self.live(id), visit);
    }
}

/// Visits the leader, and each replica for which both the leader and its own broker vouch.
fn each_in_sync<'a>(
    image: &MetadataImage,
    key: PartitionKey,
    partition: &PartitionImage,
    live: impl Fn(BrokerId) -> Option<LiveBroker<&'a Told>>,
    mut visit: impl FnMut(BrokerId),
) {
    let Some(leader) = live(partition.leader) else { return };
    // Replicas that began together, with nothing, have nothing to catch up with.
    let is_new = || {
        let topic = image.topic_by_id(TopicId::of(key));
        topic.is_some_and(|topic| partition.round == image.first_round(&topic.name))
    };
    let keeps_up = |replica: BrokerId| {
        let Some(follower) = live(replica) else { return false };
        let vouches = |broker: LiveBroker<&Told>, offset: u64| {
            broker.report.is_some_and(|report| report.vouches(offset, replica, key))
        };
        vouches(follower, follower.since)
            && (vouches(leader, follower.since.max(partition.since))
                || vouches(leader, follower.since) && is_new())
    };
    for &replica in partition.replicas.iter() {
        // One of two that is on its way back could not stand in for the other yet.
        if Some(replica) != partition.absent && (replica == partition.leader || keeps_up(replica)) {
            visit(replica);
        }
    }
}

impl OutOfSync {
    /// A replica leaves the ISR only if its topic or a broker changes, a report names it, or a
    /// report vouches for less than before. So most topics need not be scanned again.
    pub(crate) fn update(
        &mut self,
        me: BrokerId,
        image: &MetadataImage,
        reports: &IsrReports,
    ) -> impl Iterator<Item = PartitionKey> {
        let told = reports.0.load_full();
        let reports = IsrReports(ArcSwap::new(told.clone()));
        let may_vouch = |it: &Told| it.at.elapsed() < max_age(image) && !it.crowded.contains(&me);
        let vouching = told.iter().filter(|(_, it)| may_vouch(it)).map(|(id, it)| (*id, it.end));
        let before = std::mem::replace(&mut self.vouching, vouching.collect());
        let vouches_less = before.iter().any(|(id, end)| self.vouching.get(id) < Some(end));
        if vouches_less || !image.brokers().eq(self.scan.image().brokers()) {
            self.scan = TopicScan::default();
        }
        let named = told.values().flat_map(|it| &*it.lagging).filter(|it| it.node == me.0);
        let named = named.map(|it| PartitionKey { topic: it.topic, partition: it.partition });
        let suspects = named.chain(self.scan.found().copied()).map(TopicId::of).collect();
        self.scan.update(image, suspects, |topic| {
            let keys = (0..).map(|index| topic.id.partition(index));
            let is_behind = |(key, it): &(PartitionKey, &PartitionImage)| {
                (it.replicas.contains(&me) || it.absent == Some(me))
                    && it.leader != me
                    && image.is_live(it.leader)
                    && !reports.in_sync(image, *key, it).contains(&me)
            };
            keys.zip(&topic.partitions).filter(is_behind).map(|(key, _)| key).collect()
        });
        self.scan.found().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_cluster::controller::FIRST_ROUND;
    use synod_cluster::metadata::IncarnationId;
    use synod_cluster::metadata::record::MetadataRecord as Record;
    use synod_log::random::Random;

    const KEY: PartitionKey = PartitionKey { topic: [7; 16], partition: 0 };
    const TOPIC: TopicId = TopicId::of(KEY);

    /// Brokers 1 to 3 and a partition on all of them, led by the first.
    struct World {
        image: MetadataImage,
        isr_reports: IsrReports,
    }

    impl World {
        fn new() -> World {
            let mut world =
                World { image: MetadataImage::default(), isr_reports: IsrReports::default() };
            world.decide(Record::ClusterFormed { cluster_id: "c".into(), version: 0 });
            (1..=3).for_each(|broker| world.register(broker, 1));
            world.decide(Record::TopicCreated { topic: TOPIC, name: "t".into() });
            let (leader, replicas) = (BrokerId(1), [1, 2, 3].map(BrokerId).to_vec());
            let (topic, partition, round) = (TOPIC, 0, FIRST_ROUND);
            world.decide(Record::PartitionCreated { topic, partition, replicas, leader, round });
            world
        }

        fn decide(&mut self, record: Record) {
            self.image.apply(self.image.end(), &record).expect("it follows");
        }

        fn register(&mut self, broker: u32, incarnation: u8) {
            self.decide(Record::BrokerRegistered {
                broker: BrokerId(broker),
                incarnation: IncarnationId([incarnation; 16]),
                endpoints: Vec::new(),
                rack: None,
                start: incarnation.into(),
                level: 0,
            });
        }

        fn tell(&self, from: u32, lagging: &[u32]) {
            let PartitionKey { topic, partition } = KEY;
            let lagging =
                lagging.iter().map(|node| LaggingReplica { node: *node, topic, partition });
            let (end, lagging) = (self.image.end(), lagging.collect());
            self.isr_reports.note(BrokerId(from), IsrReport { end, lagging, crowded: Vec::new() });
        }

        /// What is known of how a broker follows the metadata log: how far, and whether it has ever
        /// caught up.
        fn followed(&self, broker: u32) -> Option<(u64, bool)> {
            let followed = self.isr_reports.followed(BrokerId(broker))?;
            Some((followed.end, followed.caught_up.is_some()))
        }

        fn in_sync(&self) -> Vec<u32> {
            let partition = self.image.partition(TOPIC, 0).expect("it is there");
            let in_sync = self.isr_reports.in_sync(&self.image, KEY, partition);
            in_sync.into_iter().map(|broker| broker.0).collect()
        }
    }

    #[test]
    fn replica_is_in_sync_if_both_its_leader_and_its_broker_report_it() {
        let world = World::new();
        assert_eq!(world.in_sync(), [1], "nobody has told anything");
        (1..=3).for_each(|broker| world.tell(broker, &[]));
        assert_eq!(world.in_sync(), [1, 2, 3]);
        world.tell(1, &[2]);
        assert_eq!(world.in_sync(), [1, 3], "it lags");
        world.tell(3, &[3]);
        assert_eq!(world.in_sync(), [1], "the other is out of service");
        world.tell(1, &[]);
        world.tell(2, &[3]);
        world.tell(3, &[]);
        assert_eq!(
            world.in_sync(),
            [1, 2, 3],
            "what a follower says of another counts for nothing"
        );
        let crowded = vec![2];
        let report = IsrReport { end: world.image.end(), lagging: Vec::new(), crowded };
        world.isr_reports.note(BrokerId(1), report);
        assert_eq!(world.in_sync(), [1, 3], "too many of its replicas lag to name this one");
    }

    #[test]
    fn controller_gets_the_lagging_replicas_of_each_brokers_last_report() {
        let world = World::new();
        let lagging = || {
            let reports = world.isr_reports.lagging(&world.image);
            [1, 2, 3].map(|id| reports.contains(BrokerId(id), KEY))
        };
        world.tell(1, &[2]);
        world.tell(3, &[3]);
        assert_eq!(lagging(), [false, true, true]);
        world.tell(1, &[]);
        assert_eq!(lagging(), [false, false, true]);
    }

    #[test]
    fn live_reports_change_with_the_isr_and_not_with_a_repeated_report() {
        let world = World::new();
        let reports = || world.isr_reports.snapshot(&world.image).reports().clone();
        let without_any = reports();
        world.tell(1, &[]);
        let in_sync = reports();
        assert_ne!(in_sync, without_any);
        world.tell(1, &[]);
        assert_eq!(reports(), in_sync);
        world.tell(1, &[2]);
        assert_ne!(reports(), in_sync);
    }

    #[test]
    fn reports_about_an_earlier_incarnation_or_round_are_ignored() {
        let mut world = World::new();
        (1..=3).for_each(|broker| world.tell(broker, &[]));
        world.register(2, 2);
        assert_eq!(world.in_sync(), [1, 3]);
        world.tell(2, &[]);
        assert_eq!(world.in_sync(), [1, 3], "its leader has not seen its new incarnation");
        world.tell(1, &[]);
        assert_eq!(world.in_sync(), [1, 2, 3]);
        let (broker, incarnation) = (BrokerId(1), IncarnationId([1; 16]));
        world.decide(Record::BrokerLost { broker, incarnation, is_stopping: false });
        assert_eq!(world.in_sync(), [0; 0], "without a leader nobody knows");
        let (topic, partition, leader, round) = (TOPIC, 0, BrokerId(3), 2);
        let replicas = [1, 2, 3].map(BrokerId).to_vec();
        world.decide(Record::LeaderAssigned { topic, partition, leader, round, replicas });
        assert_eq!(world.in_sync(), [3], "the next one has yet to look");
        world.tell(3, &[]);
        assert_eq!(world.in_sync(), [2, 3]);
    }

    #[test]
    fn incremental_scan_matches_a_full_scan() {
        let mut change_count = 0;
        for seed in 0..50 {
            let (mut world, mut random) = (World::new(), Random::new(seed));
            let (mut updated, mut last) = (OutOfSync::default(), Vec::new());
            for step in 2..200 {
                let broker = 1 + random.below(3) as u32;
                let (topic, partition, leader) = (TOPIC, 0, BrokerId(broker));
                let (replicas, round) = ([1, 2, 3].map(BrokerId).to_vec(), step.into());
                let report = |end, crowded| IsrReport { end, lagging: Vec::new(), crowded };
                match random.below(20) {
                    0 => world.register(broker, step),
                    1 => world.decide(Record::LeaderAssigned {
                        topic,
                        partition,
                        leader,
                        round,
                        replicas,
                    }),
                    2 => world.isr_reports.note(leader, report(world.image.end(), vec![2])),
                    3 => world.isr_reports.note(leader, report(0, Vec::new())),
                    4 => world.tell(broker, &[2]),
                    _ => world.tell(broker, &[]),
                }
                let scan = |it: &mut OutOfSync| -> Vec<_> {
                    it.update(BrokerId(2), &world.image, &world.isr_reports).collect()
                };
                let found = scan(&mut updated);
                assert_eq!(found, scan(&mut OutOfSync::default()), "seed {seed}, step {step}");
                change_count += usize::from(found != last);
                last = found;
            }
        }
        assert!(change_count > 500, "{change_count}");
    }

    #[test]
    fn broker_that_lacks_reported_metadata_lags_until_it_has_it() {
        let mut world = World::new();
        let lags = |world: &World| world.isr_reports.lags_metadata(BrokerId(3), &world.image);
        let ahead = |world: &World| {
            let end = world.image.end() + 1;
            let report = IsrReport { end, lagging: Vec::new(), crowded: Vec::new() };
            world.isr_reports.note(BrokerId(1), report);
            world.tell(3, &[]);
        };
        ahead(&world);
        assert!(lags(&world));
        world.register(2, 2);
        assert!(!lags(&world));
        world.tell(3, &[]);
        ahead(&world);
        assert!(!lags(&world), "it was up to date a moment ago");
    }

    #[test]
    fn broker_counts_as_caught_up_once_it_reaches_an_earlier_metadata_end() {
        let world = World::new();
        let end = world.image.end();
        let tell = |from, end| {
            let report = IsrReport { end, lagging: Vec::new(), crowded: Vec::new() };
            world.isr_reports.note(BrokerId(from), report);
        };
        assert_eq!(world.followed(1), None);
        tell(1, end);
        assert_eq!(world.followed(1), Some((end, true)));
        tell(2, end - 1);
        assert_eq!(world.followed(2), Some((end - 1, false)), "it has yet to");
        tell(1, end + 1);
        tell(2, end);
        assert_eq!(world.followed(2), Some((end, true)), "that was all when it told before");
        tell(2, end);
        assert_eq!(world.followed(2), Some((end, true)), "and stays so");
    }
}
