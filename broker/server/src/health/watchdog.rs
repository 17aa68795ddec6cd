//! Detects a stalled disk: a sync that does not end, or a shard that no longer ticks, while the
//! disk finishes no other sync either.
//!
//! Time is counted in the watchdog's own checks. So a pause of the whole process is not a stall,
//! and a sync does not read a clock.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_cluster::failure_detection::status::BrokerStatus;
use synod_replica::device::stall_time;
use tokio::sync::watch;

/// Time between two checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The watchdog's findings. Reading them never waits for the disk or for a shard.
#[derive(Debug)]
pub(crate) struct Watchdog {
    shards: Box<[Arc<ShardProgress>]>,
    /// Checks since the disk last finished a sync.
    checks_since_progress: AtomicU32,
    status: Mutex<BrokerStatus>,
    fenced: watch::Sender<bool>,
}

/// What one shard waits for.
#[derive(Debug, Default)]
pub(crate) struct ShardProgress {
    check_count: AtomicU32,
    /// The check count at the shard's last tick.
    ticked: AtomicU32,
    /// The check count at the start of each sync in progress.
    syncs: Mutex<Vec<u32>>,
}

/// A sync is in progress until this is dropped.
#[derive(Debug)]
pub(crate) struct WatchedSync(Arc<ShardProgress>, u32);

/// How long something has been blocked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wait {
    pub(crate) time: Duration,
    /// The blocked shard; `None` for a sync.
    shard: Option<usize>,
}

impl Watchdog {
    pub(crate) fn new(shard_count: usize) -> Watchdog {
        let shards = (0..shard_count).map(|_| Arc::default()).collect();
        Watchdog {
            shards,
            checks_since_progress: AtomicU32::new(0),
            status: Mutex::default(),
            fenced: watch::Sender::new(false),
        }
    }

    pub(crate) fn shard(&self, index: usize) -> &Arc<ShardProgress> {
        &self.shards[index]
    }

    /// Lets [`CHECK_INTERVAL`] pass.
    pub(crate) fn handle_check(&self) {
        self.checks_since_progress.fetch_add(1, Relaxed);
        self.shards.iter().for_each(|it| _ = it.check_count.fetch_add(1, Relaxed));
    }

    /// Notes that the disk has finished a sync. Call it before the check that follows the sync.
    pub(crate) fn note_progress(&self) {
        self.checks_since_progress.store(0, Relaxed);
    }

    /// The longest wait, if the disk counts as stalled.
    pub(crate) fn stall(&self, timeout: Duration) -> Option<Wait> {
        let since_progress = CHECK_INTERVAL * self.checks_since_progress.load(Relaxed);
        Some(self.longest_wait()).filter(|wait| stall_time(wait.time, since_progress) > timeout)
    }

    pub(crate) fn longest_wait(&self) -> Wait {
        let waits = self.shards.iter().enumerate().flat_map(|(index, it)| {
            let now = it.check_count.load(Relaxed);
            let wait =
                |since, shard| Wait { time: CHECK_INTERVAL * now.saturating_sub(since), shard };
            let oldest_sync = lock(&it.syncs).iter().copied().min().unwrap_or(now);
            [wait(it.ticked.load(Relaxed), Some(index)), wait(oldest_sync, None)]
        });
        waits.max().unwrap_or_default()
    }

    /// For each shard, a value that changes while both the shard and the checks run.
    pub(crate) fn last_ticks(&self) -> Vec<u32> {
        self.shards.iter().map(|shard| shard.ticked.load(Relaxed)).collect()
    }

    /// The status for the next heartbeats, without the time.
    pub(crate) fn status(&self) -> MutexGuard<'_, BrokerStatus> {
        lock(&self.status)
    }

    /// True while the disk is stalled and the other brokers have taken over. No client is served.
    pub(crate) fn fenced(&self) -> &watch::Sender<bool> {
        &self.fenced
    }
}

impl ShardProgress {
    pub(crate) fn note_tick(&self) {
        self.ticked.store(self.check_count.load(Relaxed), Relaxed);
    }

    pub(crate) fn begin_sync(self: Arc<Self>) -> WatchedSync {
        let now = self.check_count.load(Relaxed);
        lock(&self.syncs).push(now);
        WatchedSync(self, now)
    }
}

impl Drop for WatchedSync {
    fn drop(&mut self) {
        let mut syncs = lock(&self.0.syncs);
        if let Some(index) = syncs.iter().position(|began| *began == self.1) {
            syncs.swap_remove(index);
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.shard {
            Some(index) => {
                write!(f, "shard {index} has been blocked for {} s", self.time.as_secs())
            }
            None => write!(f, "a sync has been running for {} s", self.time.as_secs()),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass_second(watchdog: &Watchdog, ticking: &[usize]) {
        (0..4).for_each(|_| watchdog.handle_check());
        ticking.iter().for_each(|index| watchdog.shard(*index).note_tick());
    }

    #[test]
    fn blocked_shard_is_reported_while_another_ticks() {
        let watchdog = Watchdog::new(2);
        pass_second(&watchdog, &[0]);
        assert_eq!(watchdog.longest_wait().to_string(), "shard 1 has been blocked for 1 s");
        pass_second(&watchdog, &[0, 1]);
        assert_eq!(watchdog.longest_wait().time, Duration::ZERO);
    }

    #[test]
    fn disk_is_stalled_only_after_it_has_stopped_finishing_syncs() {
        let watchdog = Watchdog::new(1);
        let _slow = watchdog.shard(0).clone().begin_sync();
        let are_stalled = [true, true, true, true, false, false].map(|has_progress| {
            if has_progress {
                watchdog.note_progress();
            }
            pass_second(&watchdog, &[0]);
            watchdog.stall(Duration::from_secs(2)).is_some()
        });
        assert_eq!(are_stalled, [false, false, false, false, false, true]);
    }

    #[test]
    fn oldest_sync_is_reported_while_later_ones_finish() {
        let watchdog = Watchdog::new(1);
        let oldest = watchdog.shard(0).clone().begin_sync();
        for _ in 0..3 {
            let _later = watchdog.shard(0).clone().begin_sync();
            pass_second(&watchdog, &[0]);
        }
        assert_eq!(watchdog.longest_wait().to_string(), "a sync has been running for 3 s");
        drop(oldest);
        assert_eq!(watchdog.longest_wait().time, Duration::ZERO);
    }
}
