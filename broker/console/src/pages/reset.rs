//! Resetting the offsets of a consumer group or a queue, after a preview.

use maud::{Markup, html};
use synod_cli::CommandLine;
use synod_cli::reports::ResetOffset;

use super::view::{View, choice, count, signed};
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

pub(super) fn dialog(request: &Request, action: String) -> Markup {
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
        flag @ ("to-earliest" | "to-latest") => line.flag(flag),
        flag => line.option(flag, form.required("value")?.trim()),
    };
    let topics = form.get("topics").unwrap_or_default().split_whitespace();
    let line = topics.fold(line, |line, topic| line.option("topic", topic));
    let plan = View::<Vec<ResetOffset>>::dry_run(request, &line).await?;
    let preview = preview(request, &plan.report);
    let action = Action::new("Reset offsets", line)
        .destructive("Consumers continue at the new offsets, so they repeat or skip records.");
    action.preview(preview).run(request, link(kind, &[("id", id)])).await
}

fn preview(request: &Request, partitions: &[ResetOffset]) -> Markup {
    let change = |it: &ResetOffset| Some(it.after.saturating_sub(it.before?));
    let changes = || partitions.iter().filter_map(change);
    let skipped = changes().map(|it| it.max(0)).reduce(i64::saturating_add);
    let repeated = changes().map(|it| it.saturating_neg().max(0)).reduce(i64::saturating_add);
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
