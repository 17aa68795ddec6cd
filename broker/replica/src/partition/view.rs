//! The partition state that all threads can read: its decided log, offsets and leadership.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use arc_swap::{ArcSwap, ArcSwapOption};
use synod_cluster::kafka_config::{SharedConfig, TopicConfig};
use synod_cluster::metadata::TopicId;
use synod_cluster::metadata::archive::Archived;
use synod_log::LogView;
use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::AppendError;
use super::produce::fence::Fence;
use super::produce::rejections::Rejections;
use super::produce::schedule::Schedule;
use super::reader::{LogReader, Objects, RemoteTier};
use super::waiters::Waiters;
use crate::topic_metrics::TopicMetrics;

/// Not leading; leader rounds are never negative.
const NOT_LEADING: i64 = -1;

static NONE_LAGGING: LazyLock<Arc<Vec<NodeId>>> = LazyLock::new(Arc::default);

/// The shared view of one partition hosted here. The owning shard writes it; fetches and offset
/// look-ups read it from any thread without a lock.
#[derive(Debug)]
pub struct PartitionView {
    key: PartitionKey,
    shard: u16,
    log: LogView,
    objects: ArcSwapOption<Objects>,
    config: ArcSwap<SharedConfig>,
    metrics: Arc<TopicMetrics>,
    high_watermark: AtomicU64,
    stable_end: AtomicU64,
    /// The round in which this replica is a ready leader, or [`NOT_LEADING`].
    leading_round: AtomicI64,
    /// Number of in-sync voters, while this replica leads.
    in_sync_count: AtomicUsize,
    /// Followers that lag, while this replica leads.
    lagging: ArcSwap<Vec<NodeId>>,
    replica_sets: AtomicU64,
    /// This replica is in service and lacks nothing that it may have accepted.
    is_intact: AtomicBool,
    /// How many ranges of offsets cannot be read.
    corrupt_count: AtomicU64,
    retention_floor: AtomicU64,
    backup_floor: AtomicU64,
    old_end: AtomicU64,
    /// Bytes from producers and to consumers since the last report to the controller.
    traffic: AtomicU64,
    fence: ArcSwapOption<Fence>,
    schedule: ArcSwapOption<Schedule>,
    /// Connections also write here: they reject batches that never reach the shard.
    rejections: Mutex<Rejections>,
    waiters: Arc<Waiters>,
    /// The directory's set of changed topics. Set when the partition is added to the directory.
    changed: OnceLock<ChangedTopics>,
}

/// See [`Directory::take_changed`](crate::directory::Directory::take_changed).
pub(crate) type ChangedTopics = Arc<Mutex<BTreeSet<TopicId>>>;

impl PartitionView {
    pub fn new(
        key: PartitionKey,
        shard: usize,
        log: LogView,
        config: Arc<SharedConfig>,
        metrics: Arc<TopicMetrics>,
    ) -> PartitionView {
        let (high_watermark, stable_end) = (AtomicU64::new(log.start()), AtomicU64::new(0));
        let leading_round = AtomicI64::new(NOT_LEADING);
        PartitionView {
            key,
            shard: shard.try_into().unwrap_or_else(|_| unreachable!("at most 256 shards")),
            log,
            objects: ArcSwapOption::empty(),
            config: ArcSwap::new(config),
            metrics,
            high_watermark,
            stable_end,
            leading_round,
            in_sync_count: AtomicUsize::new(0),
            lagging: ArcSwap::new(NONE_LAGGING.clone()),
            replica_sets: AtomicU64::new(0),
            is_intact: AtomicBool::new(false),
            corrupt_count: AtomicU64::new(0),
            retention_floor: AtomicU64::new(u64::MAX),
            backup_floor: AtomicU64::new(u64::MAX),
            old_end: AtomicU64::new(0),
            traffic: AtomicU64::new(0),
            fence: ArcSwapOption::empty(),
            schedule: ArcSwapOption::empty(),
            rejections: Mutex::default(),
            waiters: Arc::default(),
            changed: OnceLock::new(),
        }
    }

    pub(crate) fn note_received(&self, size: u64) {
        self.metrics.received_size.add(size);
        self.traffic.fetch_add(size, Ordering::Relaxed);
    }

    pub fn note_sent(&self, size: u64) {
        self.metrics.sent_size.add(size);
        self.traffic.fetch_add(size, Ordering::Relaxed);
    }

    pub(crate) fn take_traffic(&self) -> u64 {
        self.traffic.swap(0, Ordering::Relaxed)
    }

    pub fn key(&self) -> PartitionKey {
        self.key
    }

    /// The shard that owns the partition.
    pub fn shard(&self) -> usize {
        self.shard.into()
    }

    /// The highest fencing token that this replica accepted when it last led.
    pub fn fence(&self) -> Option<Arc<Fence>> {
        self.fence.load_full()
    }

    pub(super) fn set_fence(&self, fence: Fence) {
        self.fence.store(Some(Arc::new(fence)));
    }

    /// Set while a scheduler runs on this replica.
    pub fn schedule(&self) -> arc_swap::Guard<Option<Arc<Schedule>>> {
        self.schedule.load()
    }

    pub fn set_schedule(&self, schedule: Option<Schedule>) {
        self.schedule.store(schedule.map(Arc::new));
    }

    /// Records that a batch was rejected and will be retried. Until then its producer's later
    /// batches get the same error.
    pub fn note_rejection(&self, header: &BatchHeader, connection: u64, error: AppendError) {
        self.rejections().handle_rejected(header, connection, error, self.log_end());
    }

    /// Records that a batch was rejected with a final error, and will not be retried.
    pub fn note_failure(&self, header: &BatchHeader) {
        self.rejections().handle_failed(header);
    }

    /// Records that batches may have been rejected without [a note](Self::note_rejection).
    pub fn note_missed_rejections(&self) {
        self.rejections().handle_missed(self.log_end());
    }

    pub(super) fn rejections(&self) -> MutexGuard<'_, Rejections> {
        self.rejections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The whole log, with the records that only the object store has.
    pub fn reader(&self) -> LogReader {
        LogReader { local: self.log.clone(), objects: self.objects.load_full() }
    }

    /// The log start offset that clients see.
    pub fn start(&self) -> u64 {
        let objects = self.objects.load();
        let tiered = objects.as_ref().filter(|it| it.archived.is_tiered);
        tiered.map_or_else(|| self.log.start(), |it| it.archived.start)
    }

    /// What the partition has in the object store.
    pub fn archived(&self) -> Option<Arc<Archived>> {
        self.objects.load().as_ref().map(|it| it.archived.clone())
    }

    /// See [`Archived::tiered_end`].
    pub fn tiered_end(&self) -> u64 {
        self.objects.load().as_ref().map_or(0, |it| it.archived.tiered_end())
    }

    /// Whether the partition is tiered, or is about to be.
    pub fn uses_tiering(&self) -> bool {
        self.config().tiering.is_some_and(|it| it.is_copying)
            || self.archived().is_some_and(|it| it.is_tiered)
    }

    pub(super) fn set_archived(
        &self,
        archived: Arc<Archived>,
        remote: Option<Arc<dyn RemoteTier>>,
    ) {
        let waker = self.waiters.clone().into();
        self.objects.store(Some(Arc::new(Objects { archived, remote, waker })));
    }

    /// The local part of the log.
    pub fn log(&self) -> &LogView {
        &self.log
    }

    /// The topic's current settings.
    pub fn config(&self) -> arc_swap::Guard<Arc<TopicConfig>> {
        self.config.load().load()
    }

    pub(super) fn set_config(&self, config: Arc<SharedConfig>) {
        // Avoid a needless `ArcSwap` store, which has to scan the state of all threads.
        if !Arc::ptr_eq(&self.config.load(), &config) {
            self.config.store(config);
        }
    }

    pub fn metrics(&self) -> &TopicMetrics {
        &self.metrics
    }

    /// First offset that is not in the log.
    pub fn log_end(&self) -> u64 {
        self.log.end()
    }

    /// First offset that is not known to be decided; never decreases.
    pub fn high_watermark(&self) -> u64 {
        self.high_watermark.load(Ordering::SeqCst)
    }

    /// First offset hidden from `read_committed` consumers: the start of the oldest transaction
    /// without a decided marker. Never exceeds the high watermark, and never decreases.
    pub fn last_stable_offset(&self) -> u64 {
        let stable_end = self.stable_end.load(Ordering::SeqCst);
        stable_end.max(self.log.start()).min(self.high_watermark())
    }

    /// The round in which this replica may serve as leader, if it does.
    pub fn leading_round(&self) -> Option<u32> {
        u32::try_from(self.leading_round.load(Ordering::Acquire)).ok()
    }

    /// Number of in-sync voters, including the leader. Meaningful only on the leader.
    pub fn in_sync_count(&self) -> usize {
        self.in_sync_count.load(Ordering::Relaxed)
    }

    pub(super) fn set_in_sync_count(&self, count: usize) {
        self.in_sync_count.store(count, Ordering::Relaxed);
    }

    /// The replicas that this one was last assigned to lead.
    pub fn replica_sets(&self) -> ReplicaSets {
        ReplicaSets(self.replica_sets.load(Ordering::Relaxed))
    }

    pub(super) fn set_followers(&self, followers: &[NodeId]) {
        self.replica_sets.store(ReplicaSets::of(followers).0, Ordering::Relaxed);
    }

    /// The lagging followers. Meaningful only on the leader.
    pub fn lagging(&self) -> arc_swap::Guard<Arc<Vec<NodeId>>> {
        self.lagging.load()
    }

    pub(super) fn set_lagging(&self, lagging: Vec<NodeId>) {
        if **self.lagging.load() != lagging {
            self.lagging.store(Arc::new(lagging));
            self.note_change();
        }
    }

    /// Whether this replica is in service and has lost no batch that it accepted.
    pub fn is_intact(&self) -> bool {
        self.is_intact.load(Ordering::Relaxed)
    }

    pub(super) fn set_intact(&self, is_intact: bool) {
        if self.is_intact() != is_intact {
            self.is_intact.store(is_intact, Ordering::Relaxed);
            self.note_change();
        }
    }

    /// How many ranges of offsets this broker cannot read, as of a second ago.
    pub fn corrupt_count(&self) -> u64 {
        self.corrupt_count.load(Ordering::Relaxed)
    }

    pub(super) fn set_corrupt_count(&self, count: usize) {
        self.corrupt_count.store(count as u64, Ordering::Relaxed);
    }

    /// The first offset that retention must keep for attached services.
    pub fn retention_floor(&self) -> u64 {
        self.retention_floor.load(Ordering::Relaxed)
    }

    pub(crate) fn set_retention_floor(&self, offset: u64) {
        self.retention_floor.store(offset, Ordering::Relaxed);
    }

    /// While a backup runs: the first offset that it has yet to upload.
    pub fn backup_floor(&self) -> u64 {
        self.backup_floor.load(Ordering::Relaxed)
    }

    /// Records which offsets of its cut a backup has yet to upload.
    pub fn set_unsaved(&self, offsets: Range<u64>) {
        let floor = if offsets.is_empty() { u64::MAX } else { offsets.start };
        self.backup_floor.store(floor, Ordering::Relaxed);
    }

    /// Reports the end of the records that are older than the default retention. The broker deletes
    /// them when it has found that no queue needs them.
    pub fn set_old_end(&self, end: u64) {
        self.old_end.store(end, Ordering::Relaxed);
    }

    /// The end that was [reported](Self::set_old_end) since the last call, or 0.
    pub fn take_old_end(&self) -> u64 {
        self.old_end.swap(0, Ordering::Relaxed)
    }

    /// The long polls of this partition.
    pub fn waiters(&self) -> &Arc<Waiters> {
        &self.waiters
    }

    /// Advances the high watermark and the last stable offset, and wakes the long polls. Only the
    /// owning shard calls this.
    pub(super) fn advance(&self, decided_end: u64, stable_end: u64) {
        self.stable_end.fetch_max(stable_end, Ordering::SeqCst);
        let before = self.high_watermark.swap(decided_end, Ordering::SeqCst);
        assert!(before <= decided_end, "high watermark went back from {before} to {decided_end}");
        if before < decided_end {
            self.waiters.wake_all();
        }
    }

    /// Sets the round in which this replica leads, and wakes the long polls if it changed.
    pub(super) fn set_leading_round(&self, round: Option<u32>) {
        let round = round.map_or(NOT_LEADING, i64::from);
        if self.leading_round.swap(round, Ordering::AcqRel) != round {
            self.note_change();
            self.waiters.wake_all();
        }
    }

    pub(crate) fn report_changes_to(&self, changed: &ChangedTopics) {
        self.changed.get_or_init(|| changed.clone());
    }

    fn note_change(&self) {
        if let Some(changed) = self.changed.get() {
            changed.lock().unwrap_or_else(PoisonError::into_inner).insert(TopicId::of(self.key));
        }
    }

    /// Clears the leadership and wakes the long polls, because the partition is being closed.
    pub(super) fn close(&self) {
        self.set_leading_round(None);
        self.waiters.wake_all();
    }
}

/// Identifies the sets of followers that some batches wait for. It has one bit for each set, so a
/// few sets share a bit. Partitions without followers have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaSets(u64);

impl ReplicaSets {
    /// The set of these followers, in any order.
    pub fn of(followers: &[NodeId]) -> ReplicaSets {
        // Up to five brokers with consecutive ids give every set its own bit.
        let sum: u64 = followers
            .iter()
            .map(|node| 1 << (node.0 % 60))
            .fold(0, |sum, bit: u64| (sum + bit) % 61);
        ReplicaSets(if followers.is_empty() { 0 } else { 1 << sum })
    }

    pub fn with(self, other: ReplicaSets) -> ReplicaSets {
        ReplicaSets(self.0 | other.0)
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}
