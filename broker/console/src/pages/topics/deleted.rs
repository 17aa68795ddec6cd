//! Deleted topics: listing, restoring and purging them.

use maud::html;
use synod_cli::CommandLine;
use synod_client::admin::DeletedTopic;

use super::topic_link;
use crate::action::Action;
use crate::pages::view::{self, View, duration_cell, signed, with_options};
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let view =
        View::<Vec<DeletedTopic>>::load(&request, CommandLine::new("topic list").flag("deleted"))
            .await?;
    let advice = html! { p { "A deleted topic can be restored from here until it is purged." } };
    let columns = ["Name", "Id", "#Partitions", "#Size", "#Deleted", "#Expires in", ""];
    let table = Table::new(&request, &columns).empty(ui::empty("No deleted topics", advice));
    let rows = view.report.iter().map(|it| row(&request, it)).collect();
    let body = html! {
        (table.filter("Filter deleted topics"))
        (ui::live("deleted-topics", table.rows(rows)))
        (view.command(&request))
    };
    Ok(Page::new("topics", "Deleted topics", body).parent("Topics", "topics").live(5).into())
}

fn row(request: &Request, topic: &DeletedTopic) -> Vec<Cell> {
    let mut params = vec![("name", topic.name.as_str()), ("id", &topic.id)];
    let purge = ui::button(request, link("topic-purge", &params), "Purge", Tone::Bad);
    params.extend(topic.name_taken.then_some(("replace", "true")));
    let restore = ui::button(request, link("topic-undelete", &params), "Restore", Tone::Good);
    vec![
        Cell::text(&topic.name),
        Cell::text(&topic.id),
        Cell::number(signed(topic.partitions)),
        Cell::bytes(topic.size.and_then(signed)),
        Cell::formatted(Some(topic.deleted_ms), ui::format::time),
        duration_cell(Some(topic.expires_ms.saturating_sub(view::now_ms()).max(0))),
        Cell::markup(html! { .actions { (restore) (purge) } }),
    ]
}

pub(crate) async fn undelete(request: Request) -> Result<Response, Problem> {
    let (form, name) = (request.params(), request.params().required("name")?);
    let line = with_options(CommandLine::new("topic undelete").arg(name), form, &["id"]);
    let action = match form.flag("replace") {
        true => Action::new("Restore topic", line.flag("replace")).destructive(format!(
            "A new topic has the name {name}. It is deleted, and can be restored in turn."
        )),
        false => Action::new("Restore topic", line),
    };
    action.run(&request, topic_link("topic", name)).await
}

pub(crate) async fn purge(request: Request) -> Result<Response, Problem> {
    let (form, name) = (request.params(), request.params().required("name")?);
    let line = with_options(CommandLine::new("topic purge").arg(name), form, &["id"]);
    Action::new("Purge topic", line)
        .destructive(format!("The deleted topic {name} is erased, and can no longer be restored."))
        .run(&request, "deleted-topics".into())
        .await
}
