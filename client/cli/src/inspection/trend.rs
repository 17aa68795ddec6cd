//! How a lag has changed over the last minutes.

use std::collections::VecDeque;
use std::fmt;

use crate::terminal::amounts::duration;

/// How long a sample is kept.
const HISTORY_MS: i64 = 300_000;

/// The period over which the rate of change is computed.
const RATE_MS: i64 = 60_000;

/// Shortest time between two samples.
const INTERVAL_MS: i64 = 1000;

/// Samples of a lag. It displays as a verdict in words.
#[derive(Clone, Debug, Default)]
pub struct LagHistory(VecDeque<(i64, i64)>);

impl LagHistory {
    /// Adds a lag in records.
    pub fn push(&mut self, now_ms: i64, lag: i64) {
        self.0.retain(|(at, _)| (now_ms - HISTORY_MS..=now_ms).contains(at));
        match self.0.back_mut() {
            Some(last) if now_ms - last.0 < INTERVAL_MS => last.1 = lag,
            _ => self.0.push_back((now_ms, lag)),
        }
    }

    /// Times and lags, the oldest first.
    pub fn samples(&self) -> &VecDeque<(i64, i64)> {
        &self.0
    }

    /// The change of the lag in records per second.
    pub fn rate(&self) -> Option<f64> {
        let (now_ms, lag) = *self.0.back()?;
        let (then_ms, before) = *self.0.iter().find(|it| it.0 >= now_ms - RATE_MS)?;
        (then_ms < now_ms).then(|| (lag - before) as f64 * 1000.0 / (now_ms - then_ms) as f64)
    }
}

impl fmt::Display for LagHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0.back().map(|it| it.1), self.rate()) {
            (None, _) => f.write_str("Unknown"),
            (Some(0), _) => f.write_str("Caught up"),
            (_, None) => f.write_str("Measuring"),
            (Some(lag), Some(rate)) if rate < 0.0 => {
                write!(f, "Catches up in {}", duration((lag as f64 / -rate * 1000.0) as u64))
            }
            (_, Some(rate)) if rate >= 1.0 => write!(f, "Grows by {rate:.0}/s"),
            (_, Some(rate)) if rate > 0.0 => write!(f, "Grows by {:.1}/min", 60.0 * rate),
            _ => f.write_str("Unchanged"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(samples: &[(i64, i64)]) -> String {
        let mut trend = LagHistory::default();
        samples.iter().for_each(|&(at, lag)| trend.push(at, lag));
        trend.to_string()
    }

    #[test]
    fn the_last_minute_gives_the_direction_and_the_time_to_catch_up() {
        assert_eq!(verdict(&[(0, 5), (500, 9)]), "Measuring");
        assert_eq!(verdict(&[(0, 5), (2000, 0)]), "Caught up");
        assert_eq!(verdict(&[(0, 5), (2000, 25)]), "Grows by 10/s");
        assert_eq!(verdict(&[(0, 5), (34_000, 6)]), "Grows by 1.8/min");
        assert_eq!(verdict(&[(0, 1), (70_000, 5), (72_000, 5)]), "Unchanged");
        let expected = format!("Catches up in {}", duration(30_000));
        assert_eq!(verdict(&[(0, 400), (10_000, 300)]), expected);
    }

    #[test]
    fn samples_are_dropped_when_they_are_old_or_the_clock_goes_back() {
        let mut trend = LagHistory::default();
        (0..1000).for_each(|second| trend.push(second * 1000, 1));
        assert_eq!(trend.0.len(), 301);
        trend.push(0, 1);
        assert_eq!(trend.0.len(), 1);
    }
}
