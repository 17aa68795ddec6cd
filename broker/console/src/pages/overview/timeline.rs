//! The recent events of all brokers, the newest first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::activity::{Activities, Event};
use crate::request::{Viewer, link};
use crate::ui::{self, Tone, format};
use jiff::Timestamp;
use maud::{Html, html};

/// Most events that the page shows.
const EVENTS: usize = 60;

/// Most viewers whose events are kept.
const VIEWERS: usize = 64;

/// The latest viewer is last. Events name only the topics that their viewer may describe.
#[derive(Default)]
pub(super) struct Timelines(VecDeque<(Viewer, Timeline)>);

impl Timelines {
    pub(super) fn render(&mut self, viewer: Viewer, activities: &Activities) -> Html {
        let index = self.0.iter().position(|(known, _)| *known == viewer);
        let known = index.and_then(|index| self.0.remove(index));
        let mut timeline = known.map(|(_, timeline)| timeline).unwrap_or_default();
        let markup = timeline.render(activities);
        if self.0.len() == VIEWERS {
            self.0.pop_front();
        }
        self.0.push_back((viewer, timeline));
        markup
    }
}

/// The events seen so far. A broker forgets its own when it restarts.
#[derive(Default)]
struct Timeline(Vec<Event>);

impl Timeline {
    fn render(&mut self, activities: &Activities) -> Html {
        let reported = activities.0.values().flat_map(|it| &it.events);
        let mut events = BTreeMap::new();
        for event in self.0.iter().chain(reported) {
            let first = events.entry(event.id.as_str()).or_insert(event);
            if event.time_ms <= first.time_ms {
                *first = event;
            }
        }
        let mut events: Vec<&Event> = events.into_values().collect();
        events.sort_by_key(|it| Reverse((it.time_ms, it.partition_count)));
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

fn is_of_group(event: &Event) -> bool {
    event.kind == "group_rebalance"
}

fn entry(event: &Event) -> Html {
    let tone = match event.kind.as_str() {
        "broker_lost" => Tone::Bad,
        "broker_up" => Tone::Good,
        "failover" | "controller" => Tone::Warning,
        _ => Tone::Neutral,
    };
    let names = &event.names;
    let others = event.partition_count - names.len() as i64;
    let at_least = if event.pause_is_minimum { "≥ " } else { "" };
    let (moment, age) =
        (format::time(event.time_ms), Timestamp::now().as_millisecond() - event.time_ms);
    html! {
        li .(tone.class()) {
            .heading {
                strong { (event.title) }
                time title={ (moment) " UTC" } {
                    @if age < 86_400_000 { (format::time_of_day(event.time_ms)) }
                    @else { (moment.split(' ').next().unwrap_or_default()) }
                }
            }
            p .sentence { (event.cause) }
            p {
                @if let Some(pause) = event.pause_ms {
                    (ui::badge(tone, format!("pause {at_least}{}", format::duration(pause)))) " "
                }
                @if is_of_group(event) {
                    @for name in names { a href=(link("group", &[("id", name)])) { (ui::text(name)) } }
                } @else {
                    (ui::text(&names.join(", ")))
                    @if others > 0 { " and " (format::count(others)) " more" }
                }
            }
        }
    }
}
