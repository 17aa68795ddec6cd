//! The recent history of a group's lag. Samples are taken only while a page shows the group.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasher;

use maud::{Markup, html};

use super::view::now_ms;
use crate::request::Request;
use crate::ui::{self, Cell, Series, Tone, format};

/// Most groups that have a history.
const GROUPS: usize = 1024;

/// How long a sample is kept.
const HISTORY_MS: i64 = 300_000;

/// The period over which the rate of change is computed.
const RATE_MS: i64 = 60_000;

/// Shortest time between two samples.
const INTERVAL_MS: i64 = 1000;

thread_local! {
    /// By a hash of the user and the group, since users may see different partitions of it.
    static HISTORIES: RefCell<HashMap<u64, Trend>> = RefCell::default();
}

/// Times and lags in records, the oldest first.
#[derive(Clone, Default)]
pub(super) struct Trend(VecDeque<(i64, i64)>);

impl Trend {
    /// Records a group's current lag, and returns its history.
    pub(super) fn sample(request: &Request, group: &str, lag: Option<i64>) -> Trend {
        let Some(lag) = lag else { return Trend::default() };
        HISTORIES.with_borrow_mut(|all| {
            let key = all.hasher().hash_one((request.viewer(), group));
            if all.len() >= GROUPS && !all.contains_key(&key) {
                let oldest = all.iter().min_by_key(|it| it.1.0.back().copied()).map(|it| *it.0);
                all.remove(&oldest.unwrap_or_default());
            }
            let trend = all.entry(key).or_default();
            trend.push(now_ms(), lag);
            trend.clone()
        })
    }

    fn push(&mut self, now_ms: i64, lag: i64) {
        self.0.retain(|(at, _)| (now_ms - HISTORY_MS..=now_ms).contains(at));
        match self.0.back_mut() {
            Some(last) if now_ms - last.0 < INTERVAL_MS => last.1 = lag,
            _ => self.0.push_back((now_ms, lag)),
        }
    }

    /// The change of the lag in records per second.
    fn rate(&self) -> Option<f64> {
        let (now_ms, lag) = *self.0.back()?;
        let (then_ms, before) = *self.0.iter().find(|it| it.0 >= now_ms - RATE_MS)?;
        (then_ms < now_ms).then(|| (lag - before) as f64 * 1000.0 / (now_ms - then_ms) as f64)
    }

    fn verdict(&self) -> (Tone, String) {
        match (self.0.back().map(|it| it.1), self.rate()) {
            (None, _) => (Tone::Neutral, "Unknown".into()),
            (Some(0), _) => (Tone::Good, "Caught up".into()),
            (_, None) => (Tone::Neutral, "Measuring".into()),
            (Some(lag), Some(rate)) if rate < 0.0 => {
                let left = format::duration((lag as f64 / -rate * 1000.0) as i64);
                (Tone::Good, format!("Catches up in {left}"))
            }
            (_, Some(rate)) if rate > 0.0 => {
                (Tone::Warning, format!("Grows by {}/s", format::count(rate.ceil() as i64)))
            }
            _ => (Tone::Neutral, "Unchanged".into()),
        }
    }

    pub(super) fn badge(&self) -> Markup {
        let (tone, text) = self.verdict();
        ui::badge(tone, text)
    }

    pub(super) fn cell(&self) -> Cell {
        let lags: Vec<f64> = self.0.iter().map(|it| it.1 as f64).collect();
        let markup = html! {
            span .trend { (self.badge()) @if lags.len() > 1 { (ui::sparkline(&lags)) } }
        };
        Cell::markup(markup).sorted_by((self.rate().unwrap_or(0.0) * 1000.0) as i64)
    }

    pub(super) fn chart(&self, name: &'static str) -> Markup {
        let points = self.0.iter().map(|&(at, lag)| (at, lag as f64)).collect();
        ui::chart(&[Series { name: name.into(), points }], |lag| format::count(lag as i64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(samples: &[(i64, i64)]) -> String {
        let mut trend = Trend::default();
        samples.iter().for_each(|&(at, lag)| trend.push(at, lag));
        trend.verdict().1
    }

    #[test]
    fn the_last_minute_gives_the_direction_and_the_time_to_catch_up() {
        assert_eq!(verdict(&[(0, 5), (500, 9)]), "Measuring");
        assert_eq!(verdict(&[(0, 5), (2000, 0)]), "Caught up");
        assert_eq!(verdict(&[(0, 5), (2000, 25)]), "Grows by 10/s");
        assert_eq!(verdict(&[(0, 1), (70_000, 5), (72_000, 5)]), "Unchanged");
        let expected = format!("Catches up in {}", format::duration(30_000));
        assert_eq!(verdict(&[(0, 400), (10_000, 300)]), expected);
    }

    #[test]
    fn samples_are_dropped_when_they_are_old_or_the_clock_goes_back() {
        let mut trend = Trend::default();
        (0..1000).for_each(|second| trend.push(second * 1000, 1));
        assert_eq!(trend.0.len(), 301);
        trend.push(0, 1);
        assert_eq!(trend.0.len(), 1);
    }
}
