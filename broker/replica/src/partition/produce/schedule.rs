//! Scheduler state of a topic with `schedule.target`, shared with the replica and other threads.

use std::sync::Arc;

use serde::Serialize;

use crate::memory::Charge;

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
