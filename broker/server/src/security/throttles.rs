//! Tracks the quota usage of this broker's clients.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use synod_cluster::security::{Entity, Quota, QuotaKey, TokenBucket};

/// Clients choose their ids, so there is a bound. Those beyond it share a bucket for each key.
const BUCKETS: usize = 100_000;

/// Time between two looks for buckets that nobody needs.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Only clients that have a quota come here.
#[derive(Debug)]
pub(crate) struct Throttles {
    began: Instant,
    hasher: RandomState,
    buckets: Mutex<Buckets>,
}

#[derive(Debug, Default)]
struct Buckets {
    /// By the hash of their entity, whose names may be long.
    all: HashMap<(QuotaKey, u64), TokenBucket>,
    swept: Duration,
}

impl Throttles {
    pub(crate) fn new() -> Throttles {
        Throttles { began: Instant::now(), hasher: RandomState::new(), buckets: Mutex::default() }
    }

    /// Counts an amount, and says how long those who share the quota have to wait.
    pub(crate) fn take(
        &self,
        key: QuotaKey,
        (quota, of): &(Quota, Entity),
        amount: f64,
    ) -> Duration {
        let own = (key, self.hasher.hash_one(of));
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        let (Buckets { all, swept }, now) = (&mut *buckets, self.began.elapsed());
        if now >= *swept + SWEEP_INTERVAL {
            all.retain(|_, bucket| !bucket.is_full(now));
            *swept = now;
        }
        let has_capacity = all.len() < BUCKETS || all.contains_key(&own);
        all.entry(if has_capacity { own } else { (key, 0) }).or_default().take(amount, *quota, now)
    }
}
