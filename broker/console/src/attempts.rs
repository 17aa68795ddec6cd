//! Limits password guessing by client address.
//!
//! The brokers see all attempts come from one address, the console's. Without this limit one client
//! could use up that address's connections, and so keep all other users out.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

/// Attempts of one address at once. Further ones wait.
const CONCURRENT: usize = 4;

/// How long an attempt that failed or was abandoned still counts.
const PENALTY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Attempts(RefCell<HashMap<IpAddr, Weak<Semaphore>>>);

/// Permission to check one password.
pub(crate) struct Attempt(oneshot::Sender<()>);

impl Attempts {
    pub(crate) async fn begin(&self, peer: IpAddr) -> Attempt {
        let permit = self.permits(peer).acquire_owned().await;
        let (attempt, success) = oneshot::channel();
        tokio::spawn(async move {
            if success.await.is_err() {
                tokio::time::sleep(PENALTY).await;
            }
            drop(permit);
        });
        Attempt(attempt)
    }

    fn permits(&self, peer: IpAddr) -> Arc<Semaphore> {
        let mut peers = self.0.borrow_mut();
        peers.retain(|_, permits| permits.strong_count() > 0);
        let known = peers.entry(peer).or_default();
        let permits = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(CONCURRENT)));
        *known = Arc::downgrade(&permits);
        permits
    }
}

impl Attempt {
    pub(crate) fn succeed(self) {
        let _ = self.0.send(());
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_attempts_delay_only_their_own_address() {
        let (attempts, start) = (Attempts::default(), Instant::now());
        let (guesser, user) = ([192, 0, 2, 1].into(), [192, 0, 2, 2].into());
        for _ in 0..CONCURRENT {
            drop(attempts.begin(guesser).await);
        }
        for _ in 0..10 * CONCURRENT {
            attempts.begin(user).await.succeed();
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        attempts.begin(guesser).await;
        assert!(start.elapsed() >= PENALTY);
    }
}
