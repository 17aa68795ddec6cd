//! Lending a log to another thread, for a change that waits for the disk.

use std::sync::{Arc, Mutex};

use crate::log::Log;
use crate::log_error::{LogError, LogResult};
use crate::mutex::lock;
use crate::segment::Segment;
use crate::view::Shared;

/// A log that its owner has [lent](Log::lend).
#[derive(Clone, Debug)]
pub struct Loan(Arc<Mutex<Option<Log>>>);

impl Loan {
    /// Changes the log. `None` if its owner has already taken it back.
    pub fn with<T>(&self, change: impl FnOnce(&mut Log) -> LogResult<T>) -> Option<LogResult<T>> {
        let mut log = lock(&self.0);
        let log = log.as_mut()?;
        let result = change(log);
        log.maintenance.short |= matches!(result, Err(LogError::ResourceExhausted { .. }));
        Some(result)
    }
}

impl Log {
    /// Moves the log out, until [`Log::take_back`]. Meanwhile `self` shows the offsets and
    /// producers as they were, and hands out no jobs. The owner may change only its settings, and
    /// holds back the results of earlier jobs. Views are not affected.
    pub fn lend(&mut self) -> Loan {
        assert!(!self.is_lent(), "a log is lent to one job at a time");
        let interval = self.config.index_interval_size.get();
        let placeholder = Log {
            shared: self.shared.clone(),
            active: Arc::new(Segment::at(&self.storage, &self.dir, self.end(), interval)),
            segment_synced_end: self.segment_synced_end,
            durable_end: self.durable_end,
            wal_end: self.wal_end,
            producers: self.producers.clone(),
            faulty: self.faulty.clone(),
            corrupt: self.corrupt.clone(),
            progress: self.progress.clone(),
            poisoned: true,
            ..Log::blank(&self.storage, &self.dir, self.config.clone(), Arc::new(Shared::blank()))
        };
        let loan = Loan(Arc::new(Mutex::new(Some(std::mem::replace(self, placeholder)))));
        self.maintenance.loan.insert(loan).clone()
    }

    /// Whether the log is [lent](Log::lend).
    #[inline]
    pub fn is_lent(&self) -> bool {
        self.maintenance.loan.is_some()
    }

    /// Ends the loan, if there is one. Waits for a change that is in progress.
    pub fn take_back(&mut self) {
        let Some(Loan(lent)) = self.maintenance.loan.take() else { return };
        if let Some(mut log) = lock(&lent).take() {
            log.set_config(self.config.clone());
            log.poisoned |= lent.is_poisoned();
            *self = log;
        }
    }

    /// Whether a job ran out of disk space or file descriptors since the last [tick](Log::tick).
    pub fn is_short(&self) -> bool {
        self.maintenance.short
    }
}
