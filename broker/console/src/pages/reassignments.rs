//! Partition reassignments and their progress.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::ReassignmentProgress;

use super::view::{View, count, ids_cell, signed, topic_cell, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::<Vec<ReassignmentProgress>>::load(
        &request,
        CommandLine::new("cluster reassignments"),
    )
    .await?;
    let all = &view.report;
    let columns =
        ["Topic", "#Partition", "Adding", "Removing", "Progress", "#Data left", "State", ""];
    let empty = html! {
        p {
            "Reassignments appear here when you reassign partitions, or drain or rebalance "
            a href="brokers" { "brokers" } "."
        }
    };
    let table = Table::new(&request, &columns).empty(ui::empty("No reassignments", empty));
    let number =
        |is: fn(&&ReassignmentProgress) -> bool| count(Some(all.iter().filter(is).count() as i64));
    let bytes_left = all.iter().filter_map(|it| it.bytes_left.and_then(signed)).sum();
    let progress = html! {
        @if !all.is_empty() {
            (ui::stats(&[
                ("Running", number(|it| it.running && it.stuck.is_none())),
                ("Planned", number(|it| !it.running && it.stuck.is_none())),
                ("Stuck", number(|it| it.stuck.is_some())),
                ("Data left", html! { (format::bytes(bytes_left)) }),
            ]))
        }
        (table.rows(all.iter().map(|it| row(&request, it)).collect()))
    };
    let fields = html! {
        (Field::new("topic", "Topic").required().text())
        (Field::new("partition", "Partition").placeholder("All").number())
        (Field::new("to", "Brokers")
            .hint("Ids separated by commas, the preferred leader first, such as 4,2,3")
            .required()
            .text())
    };
    let form = ui::form(&request, link("reassign", &[]), "Reassign", fields);
    let body = html! { (ui::live("reassignments", progress)) (view.command(&request)) };
    let page = Page::new("reassignments", "Reassignments", body);
    Ok(page.tools(ui::dialog(&request, "Reassign partitions", form)).live(2).into())
}

fn row(request: &Request, it: &ReassignmentProgress) -> Vec<Cell> {
    let (topic, partition) = (&it.topic, it.partition.to_string());
    let [total, left] = [it.bytes, it.bytes_left].map(|it| it.and_then(signed).unwrap_or(0));
    let cancel = link("reassign-cancel", &[("topic", topic), ("partition", &partition)]);
    let cancel = html! {
        @if it.running { .actions { (ui::button(request, cancel, "Cancel", Tone::Bad)) } }
    };
    vec![
        topic_cell(topic),
        Cell::number(signed(it.partition)),
        ids_cell(&it.adding),
        ids_cell(&it.removing),
        Cell::markup(ui::meter((total - left) as f64, total as f64)),
        Cell::bytes(it.bytes_left.and_then(signed)),
        Cell::markup(state(it)),
        Cell::markup(cancel),
    ]
}

fn state(it: &ReassignmentProgress) -> Html {
    match it.stuck.as_deref() {
        Some(reason) => html! { (ui::badge(Tone::Bad, "Stuck")) " " (ui::text(reason)) },
        None if it.running => ui::badge(Tone::Good, "Running"),
        None => ui::badge(Tone::Neutral, "Planned"),
    }
}

fn command(request: &Request) -> Result<CommandLine, Problem> {
    let line = CommandLine::new("topic reassign").arg(request.params().required("topic")?);
    Ok(with_options(line, request.params(), &["partition"]))
}

pub(crate) async fn start(request: Request) -> Result<Response, Problem> {
    let ids = request.params().required("to")?.split([' ', ',']).filter(|id| !id.is_empty());
    let line = command(&request)?.option("to", Vec::from_iter(ids).join(","));
    let action = Action::new("Reassign partitions", line).continuing();
    action.run(&request, link("reassignments", &[])).await
}

pub(crate) async fn cancel(request: Request) -> Result<Response, Problem> {
    let action = Action::new("Cancel reassignment", command(&request)?.flag("cancel"));
    action.run(&request, link("reassignments", &[])).await
}
