//! Replica maintenance: settings, idle state, retention and scrubbing.

pub(super) mod compaction;
pub(super) mod deletion;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use synod_cluster::config::Config;
use synod_cluster::kafka_config::{SharedConfig, TopicConfig};
use synod_cluster::limits::{
    CHECK_QUORUM_TICKS, DATA_TICKS, PROBE_TICKS, REPLICA_TICK, RESEND_TICKS, WAL_APPEND_MAX_SIZE,
};
use synod_cluster::metadata::PartitionImage;
use synod_cluster::metadata::archive::Catalog;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::{Log, LogConfig, LogError};
use synod_paxos::{NodeId, ReplicaConfig};

use super::durability::Marks;
use super::durability::change::Change;
use super::{Effects, EndReason, OnDemand, Partition, PartitionError, RemoteTier};
use crate::write_policy::wal_append_size;

/// Number of attempts to read a log's first batch.
const READ_TRIES: usize = 3;

/// Milliseconds of one tick of a data partition.
const TICK_MS: u64 = REPLICA_TICK.as_millis() as u64 * DATA_TICKS as u64;

impl Partition {
    /// Starts a background check of the next sealed segment. Returns false if there is none.
    pub fn scrub_next(&mut self, effects: &mut Effects) -> bool {
        let is_some = self.log.scrub_next();
        self.poll_jobs(effects);
        is_some
    }

    /// Whether there is corruption in the part of the log that was readable when it was opened.
    pub(super) fn has_new_corruption(&self) -> bool {
        let kept_end = self.unreadable_from.unwrap_or(u64::MAX);
        self.log.corrupt().iter().any(|offsets| offsets.start < kept_end)
    }

    /// Uses these settings from now on.
    pub fn configure(&mut self, config: Arc<SharedConfig>, broker: &Config) {
        self.view.set_config(config);
        self.apply_config(broker);
    }

    /// Passes the topic's current settings on to the parts that keep a copy.
    pub fn apply_config(&mut self, broker: &Config) {
        let config = self.view.config();
        let mut log = log_config(&config, broker);
        let is_sole_copy = self.durability.marks == Marks::BeforeAnswers;
        log.carry_max_size = wal_append_size(log.carry_max_size, is_sole_copy);
        self.log.set_config(log);
        self.in_sync.configure(&config);
    }

    /// Takes from the metadata which records are in the object store, or come from elsewhere.
    pub(crate) fn follow_origins(
        &mut self,
        image: &PartitionImage,
        remote: Option<&Arc<dyn RemoteTier>>,
    ) {
        if let Some(archived) =
            image.archived.as_ref().filter(|_| image.archived != self.view.archived())
        {
            self.view.set_archived(archived.clone(), remote.cloned());
        }
        let mirrored = image.mirror.as_ref().and_then(|it| it.own_start());
        self.set_own_start(
            mirrored.max(image.archived.as_ref().map(|it| it.own_start)).unwrap_or(0),
        );
    }

    /// Retention keeps what a backup has yet to upload, and everything after a restore.
    pub(crate) fn follow_catalog(&mut self, catalog: &Catalog) {
        self.archive_floor = if catalog.is_retention_paused() {
            0
        } else if catalog.holds_records() {
            self.view.backup_floor()
        } else {
            u64::MAX
        };
    }

    /// Drops the oldest segments that are beyond a chosen limit, and reports those that are older
    /// than the default retention.
    fn apply_retention(&mut self, now_ms: i64) -> Result<(), PartitionError> {
        let view = &self.view;
        // The object store keeps the records of a tiered partition, and services also read there.
        let is_tiered = view.uses_tiering() && !is_planted(PlantedBug::TrimmedBeforeUpload);
        let floor = match is_tiered {
            true => view.tiered_end(),
            false => view.retention_floor().min(self.archive_floor),
        };
        let upto = self.replica.decided_end().min(floor);
        let mut expired_end = self.log.expired_end(now_ms, upto);
        if view.config().has_default_retention && !is_tiered {
            view.set_old_end(expired_end.take().unwrap_or(0));
        }
        let Some(start) = expired_end.max(self.log.surplus_end(upto)) else { return Ok(()) };
        if !is_tiered {
            view.metrics().expired_records.add(start - self.log.start());
        }
        self.advance_start(start)
    }

    /// Changes when writes count as durable. Writes that were reported as durable remain so. The
    /// next [`Partition::apply_config`] adapts the use of the WAL.
    pub fn set_marks(&mut self, marks: Marks) {
        self.durability.marks = marks;
    }

    /// Whether the replica needs no ticks until one of its [followers](Partition::followers) loses
    /// or regains contact. It has no fault and nothing in flight, and is either a follower or a
    /// leader whose followers are caught up or [down](Partition::is_follower_down).
    pub fn is_idle(&self) -> bool {
        self.replica.is_quiescent(|follower| self.is_follower_down(follower))
            && self.is_role_settled()
            && self.ended.is_none()
            && self.fault().is_none()
            && self.jobs_out == 0
            && self.answers.is_empty()
            && self.held.is_empty()
            && self.durability.writes.is_idle()
            && !self.log.is_removing()
            && !self.log.is_roll_due()
            && self.transit.cold_reads.is_idle()
            && self.log.segment_synced_end() == self.log.end()
            && (self.log.end() == self.log.start() || !self.view.config().compact)
    }

    /// Frees the memory that an [idle](Partition::is_idle) replica does not need.
    pub fn shrink(&mut self) {
        debug_assert!(self.is_idle(), "only empty queues are dropped");
        self.answers = OnDemand::default();
        self.transit = OnDemand::default();
        self.durability.writes = OnDemand::default();
        self.held = OnDemand::default();
        self.replica.shrink_to_fit();
        self.log.unload();
    }

    /// Whether the log is in memory. An unloaded log needs no maintenance.
    pub fn is_log_loaded(&self) -> bool {
        self.log.is_loaded()
    }

    /// Accounts for the ticks, the probes and the retention that it missed while it was idle.
    pub fn catch_up(&mut self, ticks: u64, missed_retention: bool) {
        let period = u64::from(PROBE_TICKS);
        self.missed_probe |= self.ticks % period + ticks >= period;
        self.ticks += ticks;
        self.age_leader_assignment(u32::try_from(ticks).unwrap_or(u32::MAX));
        self.missed_retention |= missed_retention;
    }

    /// Rolls the active segment if retention or compaction needs it sealed.
    pub fn roll_if_due(&mut self, effects: &mut Effects) {
        let is_intact = self.ended.is_none() && self.unreadable_from.is_none();
        if is_intact && self.log.is_roll_due() && self.durability.writes.is_idle() {
            self.begin_change(Change::Roll, effects);
        }
    }

    /// Forgets rejected batches that will not be retried any more.
    pub fn expire_rejections(&self) {
        let expiration = self.view.config().producer_expiration.as_millis();
        let expiration_ms = u64::try_from(expiration).unwrap_or(u64::MAX);
        self.view.rejections().expire(self.ticks * TICK_MS, expiration_ms, self.view.log_end());
    }

    /// Advances the clock for segment and producer expiry. With `retain`, also applies time and
    /// size retention.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn maintain(
        &mut self,
        now_ms: i64,
        retain: bool,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.missed_retention |= retain;
        if self.ended.is_some() || self.log.is_lent() {
            return Ok(());
        }
        if self.log.is_loaded() {
            // Ticks missed during a pause are harmless: they only delay producer expiry.
            self.log.tick(self.ticks * TICK_MS);
        }
        self.expire_rejections();
        self.producer_limit.update(&self.log);
        self.view.set_corrupt_count(self.log.corrupt().len());
        if self.has_new_corruption() && self.has_peers() {
            self.end(EndReason::Corrupt);
        }
        let retain = std::mem::take(&mut self.missed_retention);
        if retain && self.is_ready() && self.log.is_loaded() {
            self.apply_retention(now_ms)?;
            // Replicate the log start offset to the followers, and so to the next leader. If that
            // fails now, the next retention check repeats it.
            let _ = self.replica.handle_delete(self.log.start());
        }
        self.enforce_compaction_lag(now_ms);
        if self.log.is_roll_due() {
            effects.rolls.insert(self.key);
        }
        if std::mem::take(&mut self.missed_probe) {
            self.replica.handle_probe();
        }
        self.step(effects)
    }
}

/// Base offset of the log's first batch, or the log end if the log is empty. It may precede the log
/// start offset: the core works with whole batches, even if some of their records are trimmed.
///
/// A failed read is retried, because the core cannot start at an offset inside a batch. If it keeps
/// failing, the replica will soon be detected as corrupt.
///
/// # Errors
/// Resource exhaustion.
pub fn first_batch_base(log: &Log) -> Result<u64, LogError> {
    let start = log.start();
    if log.is_segment_boundary(start) {
        return Ok(start);
    }
    for _ in 0..READ_TRIES {
        match log.view().read(start, 0, true, log.durable_end()) {
            Ok(slice) => return Ok(slice.first_offset),
            Err(error @ LogError::ResourceExhausted { .. }) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(start)
}

/// Builds the log's settings from the topic and broker settings.
pub fn log_config(topic: &TopicConfig, broker: &Config) -> LogConfig {
    let ms = |age: Duration| u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    // Only sealed segments are compacted.
    let lag_max = if topic.compact { topic.compaction.lag_max } else { Duration::MAX };
    let segment_age = topic.segment_age.min(lag_max);
    let at_least_one = |size: u32| NonZeroU32::new(size).unwrap_or(NonZeroU32::MIN);
    let local = topic.tiering.map(|it| (it.local_retention, it.local_retention_size));
    let (retention, retention_size) = local.unwrap_or((topic.retention, topic.retention_size));
    LogConfig {
        segment_size: at_least_one(topic.segment_size),
        segment_ms: Some(ms(segment_age)),
        retention_ms: retention.filter(|_| topic.delete).map(ms),
        retains_from_append: topic.retains_from_append && retention == topic.retention,
        retention_size: retention_size.filter(|_| topic.delete),
        index_interval_size: at_least_one(topic.index_interval_size),
        producer_expiration_ms: ms(topic.producer_expiration),
        carry_max_size: if broker.storage.wal_size.0 > 0 { WAL_APPEND_MAX_SIZE } else { 0 },
        ..LogConfig::default()
    }
}

/// Consensus settings for a data partition. The core sends no heartbeats: brokers exchange their
/// own, and the partition probes its followers, even while the replica gets no ticks. Decisions are
/// sent lazily, because no request waits for a follower to learn them.
pub fn replica_config(node: NodeId) -> ReplicaConfig {
    ReplicaConfig {
        check_quorum_ticks: CHECK_QUORUM_TICKS,
        resend_ticks: RESEND_TICKS,
        heartbeat_ticks: 0,
        decide_lazily: true,
        ..ReplicaConfig::new(node)
    }
}
