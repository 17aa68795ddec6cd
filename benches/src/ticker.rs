//! A timer with microsecond precision. Tokio's timer has only millisecond resolution.

use std::io;
use std::time::Instant;

use synod_system::Timer;
use tokio::net::unix::pipe;

/// Waits for points in time, one after the other.
#[derive(Debug)]
pub(crate) struct Ticker {
    timer: Timer,
    /// To the runtime the timer is a pipe: something that becomes readable.
    expiries: pipe::Receiver,
}

impl Ticker {
    /// Must be called inside a runtime.
    ///
    /// # Errors
    /// When the system has no descriptor to spare.
    pub(crate) fn new() -> io::Result<Self> {
        let (timer, expiries) = Timer::new()?;
        Ok(Self { timer, expiries: pipe::Receiver::from_owned_fd_unchecked(expiries)? })
    }

    /// Returns at `at`, or at once when that has passed.
    ///
    /// # Errors
    /// What the system says against the timer; it has no reason to.
    pub(crate) async fn wait_until(&mut self, at: Instant) -> io::Result<()> {
        let left = at.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        self.timer.set(left)?;
        loop {
            self.expiries.readable().await?;
            // How often it expired: once, and nobody asks.
            let mut count = [0; 8];
            match self.expiries.try_read(&mut count) {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn it_never_returns_early() {
        let mut ticker = Ticker::new().unwrap();
        let begin = Instant::now();
        for step in 1..=20 {
            let at = begin + Duration::from_micros(250 * step);
            ticker.wait_until(at).await.unwrap();
            assert!(Instant::now() >= at);
        }
        ticker.wait_until(begin).await.unwrap();
    }
}
