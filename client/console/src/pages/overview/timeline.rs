//! The recent events of all brokers, the newest first.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jiff::Timestamp;
use maud::{Markup, html};
use serde_json::Value;

use super::activity::Activities;
use crate::request::link;
use crate::ui::{self, Tone, format};

/// Most events that the page shows.
const EVENTS: usize = 60;

/// The events seen so far. A broker forgets its own when it restarts.
#[derive(Default)]
pub(super) struct Timeline(Vec<Value>);

impl Timeline {
    pub(super) fn render(&mut self, activities: &Activities) -> Markup {
        // Brokers list only the groups that the user may see, so these must not be reused.
        let known = self.0.iter().filter(|event| !is_of_group(event));
        let reported = activities.0.values().filter_map(|it| it["events"].as_array()).flatten();
        let mut events = BTreeMap::new();
        for event in known.chain(reported) {
            let first = events.entry(event["id"].as_str()).or_insert(event);
            if time(event) <= time(first) {
                *first = event;
            }
        }
        let mut events: Vec<&Value> = events.into_values().collect();
        events.sort_by_cached_key(|it| Reverse((time(it), it["partition_count"].as_i64())));
        self.0 = events.into_iter().take(EVENTS).cloned().collect();
        if self.0.is_empty() {
            let advice = html! {
                p { "Failovers, reassignments and group rebalances appear here, with cause and pause." }
            };
            return ui::empty("No events yet", advice);
        }
        html! { ol .timeline { @for event in &self.0 { (entry(event)) } } }
    }
}

fn time(event: &Value) -> i64 {
    event["time_ms"].as_i64().unwrap_or(0)
}

fn is_of_group(event: &Value) -> bool {
    event["kind"] == "group_rebalance"
}

fn entry(event: &Value) -> Markup {
    let text = |name: &str| event[name].as_str().unwrap_or_default();
    let tone = match text("kind") {
        "broker_lost" => Tone::Bad,
        "broker_up" => Tone::Good,
        "failover" | "controller" => Tone::Warning,
        _ => Tone::Neutral,
    };
    let names = event["names"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let names: Vec<&str> = names.collect();
    let others = event["partition_count"].as_i64().unwrap_or(0) - names.len() as i64;
    let at_least = if event["pause_is_minimum"] == true { "≥ " } else { "" };
    let (moment, age) =
        (format::time(time(event)), Timestamp::now().as_millisecond() - time(event));
    html! {
        li .(tone.class()) {
            .heading {
                strong { (text("title")) }
                time title={ (moment) " UTC" } {
                    @if age < 86_400_000 { (format::time_of_day(time(event))) }
                    @else { (moment.split(' ').next().unwrap_or_default()) }
                }
            }
            p .sentence { (text("cause")) }
            p {
                @if let Some(pause) = event["pause_ms"].as_i64() {
                    (ui::badge(tone, format!("pause {at_least}{}", format::duration(pause)))) " "
                }
                @if is_of_group(event) {
                    @for name in &names { a href=(link("group", &[("id", name)])) { (ui::text(name)) } }
                } @else {
                    (ui::text(&names.join(", ")))
                    @if others > 0 { " and " (format::count(others)) " more" }
                }
            }
        }
    }
}
