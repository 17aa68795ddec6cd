//! Scheduler state of a topic with `schedule.target`, shared with the replica and other threads.

use std::sync::Arc;

use serde::Serialize;
use synod_log::batch::BatchHeader;

use super::Partition;
use crate::kafka_config::TopicConfig;
use crate::memory::Charge;
use crate::metadata::named;

/// Minimum memory that a pending record uses, in bytes.
const RECORD_SIZE: u64 = 8;

#[derive(Debug)]
pub struct Schedule {
    /// The memory of the pending records.
    pub charge: Arc<Charge>,
    /// Only on the leader.
    pub status: Option<ScheduleStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ScheduleStatus {
    /// Records that are neither delivered nor cancelled.
    pub pending: u64,
    /// When the next one is due, in Unix milliseconds; 0 means immediately.
    pub next_due_ms: Option<u64>,
    /// For how long due records have been waiting.
    pub late_ms: u64,
    /// Records that this leader has delivered.
    pub delivered: u64,
    /// Why due records are not delivered.
    pub blocked: Option<String>,
}

impl Partition {
    /// Whether there is memory to schedule a batch's records. Markers always pass.
    pub(super) fn admit_scheduled(&self, header: &BatchHeader, config: &TopicConfig) -> bool {
        let growth = u64::from(header.record_count().unsigned_abs()) * RECORD_SIZE;
        let admits = |Schedule { charge, .. }: &Schedule| {
            header.is_control() || charge.budget().admits(named(self.key), charge.size(), growth)
        };
        config.schedule_target.is_none() || self.view.schedule().as_deref().is_none_or(admits)
    }
}
