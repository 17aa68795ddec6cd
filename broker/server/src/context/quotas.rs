//! Charges requests to client quotas. A client over its quota gets an immediate response with a
//! throttle time, and its connection is not read during that time.

use std::future::poll_fn;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use synod_cluster::security::{Entity, Quota, QuotaKey};
use tokio::time::Instant;

use super::{Context, USER};

/// Longest wait for the time that requests took: one slow request must not cost a session.
const REQUEST_TIME_WAIT: Duration = Duration::from_secs(1);

impl Context {
    /// Whether any quota might bind this request.
    pub(crate) fn is_metered(&self) -> bool {
        self.metered_as.is_some()
    }

    /// Counts an amount against a quota. True if the client is over it now.
    pub(crate) fn charge(&self, key: QuotaKey, amount: usize) -> bool {
        self.quota(key).is_some_and(|quota| self.take(key, &quota, amount as f64))
    }

    /// The most that one request may take of a quota: nothing while the client is over it.
    pub(crate) fn allowance(&self, key: QuotaKey) -> usize {
        match self.quota(key) {
            None => usize::MAX,
            Some(quota) if self.take(key, &quota, 0.0) => 0,
            Some((quota, _)) => quota.burst().ceil() as usize,
        }
    }

    /// Does work for the request, and counts the time for which that keeps this thread.
    pub(crate) async fn timed<T>(&self, mut work: impl Future<Output = T> + Unpin) -> T {
        let key = QuotaKey::RequestPercentage;
        let quota = self.quota(key);
        poll_fn(|cx| {
            let Some(quota) = &quota else { return work.poll_unpin(cx) };
            let began = Instant::now();
            let polled = work.poll_unpin(cx);
            self.take(key, quota, began.elapsed().as_secs_f64() * 100.0);
            polled
        })
        .await
    }

    /// Until when the connection is not to be read, if it is not now.
    pub(crate) fn muted_until(&self) -> Option<Instant> {
        let mut muted = self.muted();
        muted.take_if(|until| *until <= Instant::now());
        *muted
    }

    fn quota(&self, key: QuotaKey) -> Option<(Quota, Entity)> {
        let (id, user) = (self.metered_as.as_ref()?, self.principal().strip_prefix(USER)?);
        self.broker().image_reader().look(|image| image.security().quotas.of_client(user, id, key))
    }

    fn take(&self, key: QuotaKey, quota: &(Quota, Entity), amount: f64) -> bool {
        let wait = self.broker().throttles().take(key, quota, amount).min(match key {
            QuotaKey::RequestPercentage => REQUEST_TIME_WAIT,
            // A connection that is not read may be long dead.
            _ => self.config().limits.idle_timeout,
        });
        if !wait.is_zero() {
            let mut muted = self.muted();
            self.broker().metrics().security.throttled.add(muted.is_none().into());
            *muted = muted.max(Some(Instant::now() + wait));
        }
        !wait.is_zero()
    }

    fn muted(&self) -> MutexGuard<'_, Option<Instant>> {
        self.connection.muted_until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
