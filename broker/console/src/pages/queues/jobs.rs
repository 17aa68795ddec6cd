//! The oldest jobs of a queue, and sending one.

use maud::{Markup, html};
use synod_cli::CommandLine;
use synod_cli::reports::QueueJob;

use super::{Tab, page};
use crate::action::Action;
use crate::pages::cells::{excerpt, record_link};
use crate::pages::view::{View, with_options};
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Table, format};

const SHOWN_COUNT: usize = 20;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let line = CommandLine::new("queue peek").arg(id).option("count", SHOWN_COUNT);
    let view = View::<Vec<QueueJob>>::load(&request, line).await?;
    let rows = view.report.iter().map(|QueueJob(job)| {
        let whole = record_link(&job.topic, job.partition, job.offset);
        let time = Cell::link(format::time(job.timestamp), whole);
        vec![time, excerpt(job.key.as_ref()), excerpt(job.value.as_ref())]
    });
    let advice = html! { p { "Jobs are listed here until a worker has finished them." } };
    let table = Table::new(&request, &["Sent", "Key", "Value"]).empty(ui::empty("No jobs", advice));
    let body = html! {
        @if view.report.len() == SHOWN_COUNT { p .muted { "Only the oldest jobs are listed." } }
        (table.rows(rows.collect()))
        (view.command(&request))
    };
    Ok(page(id, Tab::Jobs, body).tools(send_dialog(&request, id)).into())
}

pub(super) fn send_dialog(request: &Request, id: &str) -> Markup {
    let fields = html! {
        (Field::new("value", "Job").placeholder(r#"{"id": 1}"#).required().area())
        .row {
            (Field::new("key", "Key").placeholder("None").text())
            (Field::new("delay", "Delay").placeholder("None").hint("Such as 10m").text())
        }
        (Field::new("topic", "Topic").hint("Only if the queue has several").text())
    };
    let form = ui::form(request, link("queue-send", &[("id", id)]), "Send", fields);
    ui::dialog(request, "Send job", form)
}

pub(crate) async fn send(request: Request) -> Result<Response, Problem> {
    let form = request.params();
    let id = form.required("id")?;
    // Browsers send every line break of a form as CR LF.
    let value = form.raw("value").unwrap_or_default().replace("\r\n", "\n");
    let line = CommandLine::new("queue send").arg(id).arg(value);
    let action = Action::new("Send job", with_options(line, form, &["key", "delay", "topic"]));
    action.run(&request, link("queue-jobs", &[("id", id)])).await
}
