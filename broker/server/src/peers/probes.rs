//! Measures the round trip of one connection, with one [probe](super::ping) at a time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(1);

/// The round trip is the shortest of this many, because queues and busy threads only add time.
const SAMPLE_COUNT: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Probes {
    last_sent: Option<Instant>,
    is_in_flight: bool,
    samples: VecDeque<Duration>,
}

impl Probes {
    /// Whether a probe must be sent now. A broker of 0.4.0 answers none, and so gets only one.
    pub(super) fn poll_send(&mut self, now: Instant) -> bool {
        let is_due = !self.is_in_flight && self.last_sent.is_none_or(|sent| now >= sent + INTERVAL);
        if is_due {
            self.last_sent = Some(now);
            self.is_in_flight = true;
        }
        is_due
    }

    /// Returns the round trip, unless no probe was in flight.
    pub(super) fn handle_echo(&mut self, now: Instant) -> Option<Duration> {
        let sent = self.last_sent.filter(|_| std::mem::take(&mut self.is_in_flight))?;
        self.samples.truncate(SAMPLE_COUNT - 1);
        self.samples.push_front(now - sent);
        self.samples.iter().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_is_the_shortest_recent_one_and_one_probe_is_in_flight() {
        let mut probes = Probes::default();
        let mut now = Instant::now();
        assert_eq!(probes.handle_echo(now), None);
        let mut measure = |ms| {
            now += INTERVAL;
            assert!(probes.poll_send(now) && !probes.poll_send(now + 5 * INTERVAL));
            let round_trip = probes.handle_echo(now + Duration::from_millis(ms));
            assert!(!probes.poll_send(now + INTERVAL / 2));
            round_trip.unwrap().as_millis()
        };
        assert_eq!([90, 70].map(&mut measure), [90, 70]);
        assert_eq!([200; SAMPLE_COUNT - 1].map(&mut measure), [70; SAMPLE_COUNT - 1]);
        assert_eq!(measure(200), 200);
    }
}
