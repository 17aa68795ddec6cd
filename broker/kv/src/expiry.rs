//! Lease expiry, by the leader's monotonic clock. Deadlines exist only on the leader. A new leader
//! gives each lease the remaining time recorded in the log, so that none expires early.

use std::collections::{BTreeMap, BTreeSet};

use synod_cluster::planted::{PlantedBug, is_planted};

use super::Store;
use super::limits::{ADOPTED_LEASES, CHECKPOINT_MS, CHORE_RECORDS};
use super::record::Lease;

/// The timers of one round.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    begun_ms: u64,
    /// Leases of earlier rounds from this id on may have no timer yet.
    unadopted: Option<i64>,
    timers: BTreeMap<i64, Timer>,
    /// The ids of all timers, by `due_ms`.
    queue: BTreeSet<(u64, i64)>,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    granted: u64,
    deadline_ms: u64,
    /// The deadline, or the next checkpoint.
    due_ms: u64,
}

/// What is left of the lease that was granted at an offset. Nothing stays nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Left {
    pub(super) granted: u64,
    pub(super) ms: u64,
}

impl Expiry {
    pub(super) fn new(now_ms: u64) -> Expiry {
        let begun_ms = if is_planted(PlantedBug::LivingLeaseRevoked) { 0 } else { now_ms };
        Expiry { begun_ms, unadopted: Some(i64::MIN), ..Expiry::default() }
    }

    /// Sets timers for some more of the leases that the round began with.
    pub(super) fn adopt(&mut self, store: &Store) {
        let Some(from) = self.unadopted else { return };
        let mut leases = store.leases_from(from);
        for (id, lease) in leases.by_ref().take(ADOPTED_LEASES) {
            if !self.timers.contains_key(&id) {
                self.set(id, logged(lease), self.begun_ms);
            }
        }
        self.unadopted = leases.next().map(|(id, _)| id);
    }

    /// A record about a lease was decided.
    pub(super) fn handle_record(&mut self, id: i64, lease: Option<&Lease>, now_ms: u64) {
        match lease {
            Some(lease) if !self.timers.contains_key(&id) => self.set(id, logged(lease), now_ms),
            Some(_) => {}
            None => self.remove(id),
        }
    }

    pub(super) fn left(&self, store: &Store, id: i64, now_ms: u64) -> Option<Left> {
        let Left { granted, ms } = logged(&store.lease(id)?);
        let deadline_ms = self.timers.get(&id).map_or(self.begun_ms + ms, |it| it.deadline_ms);
        Some(Left { granted, ms: deadline_ms.saturating_sub(now_ms) })
    }

    /// Gives a lease its whole time again, unless that is up. Says what was left.
    pub(super) fn renew(&mut self, store: &Store, id: i64, now_ms: u64) -> Option<Left> {
        let left = self.left(store, id, now_ms)?;
        if left.ms > 0 {
            let ms = store.lease(id)?.ttl.unsigned_abs() * 1000;
            self.set(id, Left { ms, ..left }, now_ms);
        }
        Some(left)
    }

    /// Some leases that are to end or to get a checkpoint. The former come again until their end is
    /// decided.
    pub(super) fn poll_due(&mut self, now_ms: u64) -> Vec<(i64, Left)> {
        let due = self.queue.range(..=(now_ms, i64::MAX)).take(CHORE_RECORDS).map(|(_, id)| {
            let Timer { granted, deadline_ms, .. } = self.timers[id];
            (*id, Left { granted, ms: deadline_ms.saturating_sub(now_ms) })
        });
        let due: Vec<_> = due.collect();
        for (id, left) in due.iter().filter(|(_, left)| left.ms > 0) {
            self.set(*id, *left, now_ms);
        }
        due
    }

    fn set(&mut self, id: i64, Left { granted, ms }: Left, from_ms: u64) {
        self.remove(id);
        // A long lease gets a few checkpoints, not one each minute.
        let due_ms = from_ms + ms.min(CHECKPOINT_MS.max(ms / 8));
        self.timers.insert(id, Timer { granted, deadline_ms: from_ms + ms, due_ms });
        self.queue.insert((due_ms, id));
    }

    fn remove(&mut self, id: i64) {
        if let Some(timer) = self.timers.remove(&id) {
            self.queue.remove(&(timer.due_ms, id));
        }
    }
}

fn logged(lease: &Lease) -> Left {
    Left { granted: lease.granted, ms: lease.left.unsigned_abs() * 1000 }
}
