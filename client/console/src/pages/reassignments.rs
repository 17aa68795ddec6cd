//! Partition reassignments and their progress.

use maud::{Markup, html};
use serde_json::Value;
use synod_client::cli::CommandLine;

use super::view::{Fields, View, count, topic_cell, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::load(&request, CommandLine::new("cluster reassignments")).await?;
    let all = view.items();
    let columns =
        ["Topic", "#Partition", "Adding", "Removing", "Progress", "#Data left", "State", ""];
    let empty = html! {
        p {
            "Reassignments appear here when you reassign partitions, or drain or rebalance "
            a href="brokers" { "brokers" } "."
        }
    };
    let table = Table::new(&request, &columns).empty(ui::empty("No reassignments", empty));
    let number = |is: fn(&&Value) -> bool| count(Some(all.iter().filter(is).count() as i64));
    let bytes_left = all.iter().filter_map(|it| it.int("bytes_left")).sum();
    let progress = html! {
        @if !all.is_empty() {
            (ui::stats(&[
                ("Running", number(|it| it.is("running") && it["stuck"].is_null())),
                ("Planned", number(|it| !it.is("running") && it["stuck"].is_null())),
                ("Stuck", number(|it| it["stuck"].is_string())),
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
    let body = html! { (ui::live("reassignments", progress)) (view.command()) };
    let page = Page::new("reassignments", "Reassignments", body);
    Ok(page.tools(ui::dialog(&request, "Reassign partitions", form)).live(2).into())
}

fn row(request: &Request, it: &Value) -> Vec<Cell> {
    let (topic, partition) = (it.text("topic"), it["partition"].to_string());
    let (total, left) = (it.int("bytes").unwrap_or(0), it.int("bytes_left").unwrap_or(0));
    let cancel = link("reassign-cancel", &[("topic", topic), ("partition", &partition)]);
    let cancel = html! {
        @if it.is("running") { .actions { (ui::button(request, cancel, "Cancel", Tone::Bad)) } }
    };
    vec![
        topic_cell(topic),
        it.number_cell("partition"),
        Cell::text(it.ids("adding")),
        Cell::text(it.ids("removing")),
        Cell::markup(ui::meter((total - left) as f64, total as f64)),
        Cell::bytes(it.int("bytes_left")),
        Cell::markup(state(it)),
        Cell::markup(cancel),
    ]
}

fn state(it: &Value) -> Markup {
    match it["stuck"].as_str() {
        Some(reason) => html! { (ui::badge(Tone::Bad, "Stuck")) " " (ui::text(reason)) },
        None if it.is("running") => ui::badge(Tone::Good, "Running"),
        None => ui::badge(Tone::Neutral, "Planned"),
    }
}

fn command(request: &Request) -> Result<CommandLine, Problem> {
    let line = CommandLine::new("topic reassign").arg(request.params().required("topic")?);
    Ok(with_options(line, request.params(), &["partition"]))
}

pub(crate) async fn start(request: Request) -> Result<Response, Problem> {
    let line = command(&request)?.option("to", request.params().required("to")?.replace(' ', ""));
    let action = Action::new("Reassign partitions", line)
        .destructive("The partitions are copied to these brokers, and deleted from the others.");
    action.run(&request, link("reassignments", &[])).await
}

pub(crate) async fn cancel(request: Request) -> Result<Response, Problem> {
    let action = Action::new("Cancel reassignment", command(&request)?.flag("cancel")).destructive(
        "The partition keeps its previous replicas, and the partial copies are deleted.",
    );
    action.run(&request, link("reassignments", &[])).await
}
