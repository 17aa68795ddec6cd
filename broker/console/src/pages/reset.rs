//! Resetting the offsets of a consumer group or a queue, after a preview.

use maud::{Html, html};
use synod_cli::reports::{ResetOffset, ResetPlan};
use synod_cli::{CommandLine, CommandOutput};

use super::view::{choice, count, signed};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Table, Tone};

/// Flags of the command, with their labels.
const TARGETS: [(&str, &str); 5] = [
    ("to-earliest", "Earliest offset"),
    ("to-latest", "Latest offset"),
    ("to-datetime", "A time"),
    ("to-offset", "An offset"),
    ("shift", "Shift by a number of records"),
];

/// Most partitions that the preview lists.
const PREVIEW_ROWS: usize = 50;

pub(super) fn dialog(request: &Request, action: String) -> Html {
    let fields = html! {
        (Field::new("target", "Reset to").select(&TARGETS))
        (Field::new("value", "Time, offset or number")
            .hint("Such as -1h or 2026-01-31T12:00:00 (UTC) for a time, and -100 for a shift")
            .text())
        (Field::new("topics", "Topics")
            .placeholder("All topics of the group")
            .hint("Separated by spaces; orders:0,1 selects partitions")
            .text())
    };
    ui::dialog(request, "Reset offsets", ui::form(request, action, "Preview", fields))
}

/// `kind` is `group` or `queue`: the name of both the command and the page.
pub(super) async fn run(request: &Request, kind: &str) -> Result<Response, Problem> {
    let form = request.params();
    let id = form.raw("id").unwrap_or_default();
    let line = CommandLine::new(&format!("{kind} reset")).arg(id);
    let line = match choice(form, "target", &TARGETS)? {
        "to-earliest" | "to-latest" if form.get("value").is_some() => {
            return Err(Problem::bad_request(
                "the earliest and the latest offset take no value; choose what the value means \
                 under 'Reset to', or clear it",
            ));
        }
        flag @ ("to-earliest" | "to-latest") => line.flag(flag),
        flag => line.option(flag, form.required("value")?.trim()),
    };
    let topics = form.get("topics").unwrap_or_default().split_whitespace();
    let line = topics.fold(line, |line, topic| line.option("topic", topic));
    Action::new("Reset offsets", line)
        .show_plan(preview)
        .run(request, link(kind, &[("id", id)]))
        .await
}

fn preview(request: &Request, output: &CommandOutput) -> Html {
    let Some(plan) = output.report::<ResetPlan>() else { return html! {} };
    let (partitions, [skipped, repeated]) = (&plan.0, plan.effects());
    let change = |it: &ResetOffset| Some(it.after.saturating_sub(it.before?));
    let rows = partitions.iter().take(PREVIEW_ROWS).map(|it| {
        let effect = match change(it) {
            None => ui::badge(Tone::Neutral, "New"),
            Some(0) => ui::badge(Tone::Neutral, "Unchanged"),
            Some(1..) => ui::badge(Tone::Warning, "Skips records"),
            Some(_) => ui::badge(Tone::Good, "Reads again"),
        };
        let numbers = [signed(it.partition), it.before, Some(it.after)].map(Cell::number);
        [Cell::text(&it.topic)].into_iter().chain(numbers).chain([Cell::markup(effect)]).collect()
    });
    let columns = ["Topic", "#Partition", "#Current offset", "#New offset", "Effect"];
    html! {
        (ui::stats(&[
            ("Partitions", count(Some(partitions.len() as i64))),
            ("Records read again", count(repeated)),
            ("Records skipped", count(skipped)),
        ]))
        (Table::new(request, &columns).page(Vec::from_iter(rows), partitions.len().min(PREVIEW_ROWS)))
        @if partitions.len() > PREVIEW_ROWS {
            p .muted { "Only the first " (PREVIEW_ROWS) " partitions are listed." }
        }
    }
}
