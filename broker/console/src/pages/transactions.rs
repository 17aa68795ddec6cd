//! Open and hanging transactions.

use futures_util::future::join_all;
use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::{HangingSummary, TransactionSummary};
use synod_client::admin::Admin;

use super::view::{self, View, duration_cell, signed, topic_cell, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone};

const TABS: [(&str, &str); 3] = [("open", "Open"), ("hanging", "Hanging"), ("all", "All")];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let tab = match request.params().get("show") {
        Some(_) => view::choice(request.params(), "show", &TABS)?,
        None => "open",
    };
    let line = CommandLine::new("transaction list");
    let line = if tab == "all" { line } else { line.flag(tab) };
    let command = view::equivalent(&request, &line);
    let (warnings, (filter, table)) = match tab {
        "hanging" => {
            let view = View::load(&request, line).await?;
            (view.warnings(), (html! {}, hanging(&request, &view)))
        }
        _ => {
            let view = View::load(&request, line).await?;
            (view.warnings(), by_id(&request, &view, tab == "open").await?)
        }
    };
    let table = html! { (warnings) (table) };
    let tabs =
        TABS.map(|(name, label)| (label, link("transactions", &[("show", name)]), name == tab));
    let body = html! { (ui::tabs(&tabs)) (filter) (ui::live("transactions", table)) (command) };
    Ok(Page::new("transactions", "Transactions", body).live(5).into())
}

/// The filter and the table.
async fn by_id(
    request: &Request,
    view: &View<Vec<TransactionSummary>>,
    is_open: bool,
) -> Result<(Html, Html), Problem> {
    let columns =
        ["Transactional id", "State", "#Open for", "#Timeout", "Topics", "#Producer id", ""];
    let empty = ui::empty(
        if is_open { "No open transactions" } else { "No transactional ids" },
        html! { p { "An open transaction holds back read_committed consumers until it ends." } },
    );
    let table = Table::new(request, &columns).empty(empty);
    let all: Vec<_> = view.report.iter().filter(|it| table.matches(&it.id)).collect();
    let admin = request.admin().await?;
    let rows =
        join_all(all[table.range(all.len())].iter().map(|it| row(request, &admin, it))).await;
    Ok((table.filter("Filter transactional ids"), table.page(rows, all.len())))
}

async fn row(request: &Request, admin: &Admin, listed: &TransactionSummary) -> Vec<Cell> {
    let (id, state) = (&listed.id, &listed.state);
    let details = admin.transaction(id).await.ok();
    let is_open = state == "Ongoing";
    let started_ms = details.as_ref().and_then(|it| it.started_ms).filter(|_| is_open);
    let topics = details.iter().flat_map(|it| &it.partitions).map(|it| &*it.topic);
    let abort = ui::button(request, link("transaction-abort", &[("id", id)]), "Abort", Tone::Bad);
    vec![
        Cell::text(id),
        Cell::markup(ui::badge(if is_open { Tone::Warning } else { Tone::Neutral }, state)),
        duration_cell(started_ms.map(|at| (view::now_ms() - at).max(0))),
        duration_cell(details.as_ref().map(|it| it.timeout.as_millis() as i64)),
        Cell::markup(view::topic_links(topics)),
        Cell::text(listed.producer_id.to_string()),
        Cell::markup(html! { @if is_open { .actions { (abort) } } }),
    ]
}

fn hanging(request: &Request, view: &View<Vec<HangingSummary>>) -> Html {
    let rows = view.report.iter().map(|it| {
        let (topic, partition) = (&it.topic, it.partition.to_string());
        let abort = link("transaction-abort", &[("topic", topic), ("partition", &partition)]);
        vec![
            topic_cell(topic),
            Cell::number(signed(it.partition)),
            Cell::text(it.producer_id.to_string()),
            Cell::number(it.first_offset),
            Cell::markup(html! { .actions { (ui::button(request, abort, "Abort", Tone::Bad)) } }),
        ]
    });
    let empty = html! {
        p {
            "A hanging transaction is open in a partition but unknown to its coordinator. It "
            "blocks read_committed consumers until it is aborted."
        }
    };
    Table::new(request, &["Topic", "#Partition", "#Producer id", "#First offset", ""])
        .empty(ui::empty("No hanging transactions", empty))
        .rows(rows.collect())
}

pub(crate) async fn abort(request: Request) -> Result<Response, Problem> {
    let (form, line) = (request.params(), CommandLine::new("transaction abort"));
    let (line, tab) = match form.get("id") {
        Some(id) => (line.arg(id), "open"),
        None => (with_options(line, form, &["topic", "partition"]), "hanging"),
    };
    let action = Action::new("Abort transaction", line);
    action.run(&request, link("transactions", &[("show", tab)])).await
}
