//! Tracks this broker's replicas that are outside the ISR, and decides when to report them.
//!
//! Brief lag is normal, for example after each leader change, and is not reported. But a replica
//! that has not caught up since startup is reported immediately, because a rolling restart must
//! wait for it.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use synod_log::key::PartitionKey;

use crate::limits::LAG_TIMEOUT;

/// Since when replicas are behind, as far as somebody looked; nothing before the first look.
#[derive(Debug, Default)]
pub(crate) struct Behind(Mutex<Option<BTreeMap<PartitionKey, Since>>>);

#[derive(Clone, Copy, Debug)]
enum Since {
    /// It has not been in sync since the broker started.
    Start,
    Moment(Instant),
}

impl Behind {
    /// Takes the replicas that are not in sync `now`. Returns those to report. While a partition
    /// `awaits_leader`, nothing is known of its replica, which therefore stays as it was. At first
    /// all `hosted` replicas count as lagging, except that one that `is_new` since the startup has
    /// missed nothing.
    pub(crate) fn look(
        &self,
        now: Instant,
        behind: impl Iterator<Item = PartitionKey>,
        hosted: impl Iterator<Item = PartitionKey>,
        awaits_leader: impl Fn(&PartitionKey) -> bool,
        is_new: impl Fn(&PartitionKey) -> bool,
    ) -> Vec<PartitionKey> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let unknown: Vec<_> = match &*known {
            Some(before) => before.keys().copied().filter(awaits_leader).collect(),
            None => hosted.filter(awaits_leader).collect(),
        };
        let since = |key: &PartitionKey| match &*known {
            Some(before) => before.get(key).copied().unwrap_or(Since::Moment(now)),
            None if is_new(key) => Since::Moment(now),
            None => Since::Start,
        };
        let behind: BTreeMap<PartitionKey, Since> =
            behind.chain(unknown).map(|key| (key, since(&key))).collect();
        let is_told = |since: &Since| match since {
            Since::Start => true,
            Since::Moment(since) => now.duration_since(*since) >= LAG_TIMEOUT,
        };
        let told = behind.iter().filter(|(_, since)| is_told(since)).map(|(key, _)| *key).collect();
        *known = Some(behind);
        told
    }
}

#[cfg(test)]
mod tests {
    use std::iter::{empty, once};

    use super::*;

    #[test]
    fn replica_that_has_not_caught_up_since_startup_lags_across_a_failover() {
        let key = PartitionKey { topic: [1; 16], partition: 0 };
        let (behind, now) = (Behind::default(), Instant::now());
        let leaderless = || behind.look(now, empty(), once(key), |_| true, |_| false);
        assert_eq!(leaderless(), [key]);
        assert_eq!(behind.look(now, once(key), once(key), |_| false, |_| false), [key]);
        assert_eq!(leaderless(), [key]);
        assert_eq!(behind.look(now, empty(), once(key), |_| false, |_| false), []);
        assert_eq!(leaderless(), [], "it had caught up");
    }

    #[test]
    fn replica_created_between_startup_and_the_first_look_is_reported_only_if_it_stays_behind() {
        let key = PartitionKey { topic: [1; 16], partition: 0 };
        let behind = Behind::default();
        let start = Instant::now();
        let look = |now| behind.look(now, once(key), once(key), |_| false, |_| true);
        assert_eq!(look(start), []);
        assert_eq!(look(start + LAG_TIMEOUT), [key]);
    }

    #[test]
    fn brief_lag_is_reported_only_at_startup() {
        let key = |partition| PartitionKey { topic: [1; 16], partition };
        let behind = Behind::default();
        let start = Instant::now();
        let look = |now, keys: &[u32]| {
            behind.look(now, keys.iter().copied().map(key), empty(), |_| false, |_| false)
        };
        assert_eq!(look(start, &[0, 1]), [key(0), key(1)], "they have yet to catch up");
        assert_eq!(look(start, &[1]), [key(1)]);
        assert_eq!(look(start, &[0, 1]), [key(1)], "the first one was there");
        let later = start + LAG_TIMEOUT;
        assert_eq!(look(later, &[0, 2]), [key(0)]);
        assert_eq!(look(later, &[]), []);
        assert_eq!(look(later, &[0, 1, 2]), []);
        assert_eq!(look(later + LAG_TIMEOUT, &[1]), [key(1)]);
    }
}
