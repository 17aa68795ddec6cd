//! The recent history of a group's lag. Samples are taken only while a page shows the group.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::BuildHasher;

use maud::{Html, html};
use synod_cli::LagHistory;

use super::view::now_ms;
use crate::request::Request;
use crate::ui::{self, Cell, Series, Tone, format};

/// Most groups that have a history.
const GROUPS: usize = 1024;

thread_local! {
    /// By a hash of the user and the group, since users may see different partitions of it.
    static HISTORIES: RefCell<HashMap<u64, Trend>> = RefCell::default();
}

#[derive(Clone, Default)]
pub(super) struct Trend(LagHistory);

impl Trend {
    /// Records a group's current lag, and returns its history.
    pub(super) fn sample(request: &Request, group: &str, lag: Option<i64>) -> Trend {
        let Some(lag) = lag else { return Trend::default() };
        HISTORIES.with_borrow_mut(|all| {
            let key = all.hasher().hash_one((request.viewer(), group));
            if all.len() >= GROUPS && !all.contains_key(&key) {
                let oldest =
                    all.iter().min_by_key(|it| it.1.0.samples().back().copied()).map(|it| *it.0);
                all.remove(&oldest.unwrap_or_default());
            }
            let trend = all.entry(key).or_default();
            trend.0.push(now_ms(), lag);
            trend.clone()
        })
    }

    pub(super) fn badge(&self) -> Html {
        let tone = match (self.0.samples().back(), self.0.rate()) {
            (Some((_, 0)), _) => Tone::Good,
            (_, Some(rate)) if rate < 0.0 => Tone::Good,
            (_, Some(rate)) if rate > 0.0 => Tone::Warning,
            _ => Tone::Neutral,
        };
        ui::badge(tone, self.0.to_string())
    }

    pub(super) fn cell(&self) -> Cell {
        let lags: Vec<f64> = self.0.samples().iter().map(|it| it.1 as f64).collect();
        let markup = html! {
            span .trend { (self.badge()) @if lags.len() > 1 { (ui::sparkline(&lags)) } }
        };
        Cell::markup(markup).sorted_by((self.0.rate().unwrap_or(0.0) * 1000.0) as i64)
    }

    pub(super) fn chart(&self, name: &'static str) -> Html {
        let points = self.0.samples().iter().map(|&(at, lag)| (at, lag as f64)).collect();
        ui::chart(&[Series { name: name.into(), points }], |lag| format::count(lag as i64))
    }
}
