//! Expiry of idle transactional ids.

use std::time::Duration;

use synod_cluster::state_log::{Now, StateLog};
use synod_wire::Str;

use super::record::TransactionRecord;
use super::rules::is_idle;
use super::state::TransactionsState;

/// Bounds of the time between two scans, which is otherwise an eighth of the expiration.
const SCAN_INTERVAL_MS: (u64, u64) = (1000, 60 * 60 * 1000);

/// Bytes of tombstones in one step: a few thousand ids, and well within one batch.
const STEP_SIZE: usize = 256 << 10;

/// Bytes of a tombstone besides its id, roughly.
const TOMBSTONE_SIZE: usize = 64;

/// Scans for idle ids from time to time, and deletes all that it found, one step after another.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    next_scan_ms: u64,
    idle: Vec<Str>,
}

impl Expiry {
    /// Takes the next step. Ids whose tombstones the log rejects are found by the next scan.
    pub(super) fn step(
        &mut self,
        log: &mut StateLog<TransactionsState>,
        after: Duration,
        now: Now,
    ) {
        let after_ms = i64::try_from(after.as_millis()).unwrap_or(i64::MAX);
        if self.idle.is_empty() && now.mono_ms >= self.next_scan_ms {
            let (shortest, longest) = SCAN_INTERVAL_MS;
            self.next_scan_ms =
                now.mono_ms + (after_ms.unsigned_abs() / 8).clamp(shortest, longest);
            let idle = log.state().iter().filter(|(_, it)| is_idle(it, now.expiry_ms(), after_ms));
            self.idle = idle.map(|(id, _)| id.clone()).collect();
        }
        let (mut ids, mut size) = (Vec::new(), 0);
        while size < STEP_SIZE
            && let Some(id) = self.idle.pop()
        {
            size += TOMBSTONE_SIZE + id.as_bytes().len();
            ids.push(id);
        }
        if ids.is_empty() {
            return;
        }
        let handler = move |state: &TransactionsState| {
            // A producer may have used its id since the scan.
            ids.retain(|id| state.get(id).is_some_and(|it| is_idle(it, now.expiry_ms(), after_ms)));
            (ids.into_iter().map(|id| TransactionRecord::Forgotten { id }).collect(), ())
        };
        log.submit(handler, drop);
    }
}
