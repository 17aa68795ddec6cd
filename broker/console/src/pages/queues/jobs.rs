//! The oldest jobs of a queue, one job, and sending one.

use maud::{Html, html};
use synod_cli::reports::{DescribedJob, QueueJob};
use synod_cli::{CommandLine, summary};
use synod_client::wire::jobs::JobState;

use super::{Tab, page};
use crate::action::Action;
use crate::pages::cells::{excerpt, record_link};
use crate::pages::view::{View, with_options};
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Table, Tone, format};

const SHOWN_COUNT: usize = 20;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let line = CommandLine::new("queue peek").arg(id).option("count", SHOWN_COUNT).flag("decode");
    let view = View::<Vec<DescribedJob>>::load(&request, line).await?;
    let advice = html! { p { "Jobs are listed here until a worker has finished them." } };
    let columns = ["Sent", "Key", "Value", "State", "#Attempts", "Last error", ""];
    let table = Table::new(&request, &columns).empty(ui::empty("No jobs", advice));
    let rows = view.report.iter().map(|job| row(&request, id, job));
    let body = html! {
        form .fields action="queue-job" {
            (ui::hidden("id", id))
            .row {
                (Field::new("job", "Id or position of a job").required().text())
                button .button { "Find" }
            }
        }
        (view.warnings())
        @if view.report.len() == SHOWN_COUNT { p .muted { "Only the oldest jobs are listed." } }
        (table.rows(rows.collect()))
        (view.command(&request))
    };
    Ok(page(id, Tab::Jobs, body).tools(send_dialog(&request, id)).into())
}

fn row(request: &Request, id: &str, job: &DescribedJob) -> Vec<Cell> {
    let (QueueJob(record), progress) = (&job.record, job.progress.as_ref());
    vec![
        Cell::link(
            format::time(record.timestamp),
            link("queue-job", &[("id", id), ("job", &position(job))]),
        ),
        excerpt(record.key.as_ref()),
        excerpt(record.value.as_ref()),
        Cell::text(progress.map_or("", |it| it.state.name())),
        Cell::number(progress.and_then(|it| it.attempts).map(i64::from)),
        Cell::text(progress.and_then(|it| summary(it.error.as_ref()?)).unwrap_or_default()),
        Cell::markup(html! { .actions { (buttons(request, id, job)) } }),
    ]
}

fn position(DescribedJob { record: QueueJob(record), .. }: &DescribedJob) -> String {
    format!("{}:{}:{}", record.topic, record.partition, record.offset)
}

fn buttons(request: &Request, id: &str, job: &DescribedJob) -> Html {
    let to = |action| link(action, &[("id", id), ("job", &position(job))]);
    let is_held_back = matches!(job.state(), JobState::Delayed | JobState::Retrying);
    html! {
        @if is_held_back { (ui::button(request, to("job-run"), "Run now", Tone::Neutral)) }
        @if is_held_back || job.state() == JobState::Waiting {
            (ui::button(request, to("job-cancel"), "Cancel", Tone::Bad))
        }
    }
}

fn about_job(verb: &str, request: &Request) -> Result<CommandLine, Problem> {
    let (id, job) = (request.params().required("id")?, request.params().required("job")?);
    Ok(CommandLine::new(&format!("queue {verb}")).arg(id).arg(job))
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let view = View::<DescribedJob>::load(&request, about_job("job", &request)?).await?;
    let (job, QueueJob(record)) = (&view.report, &view.report.record);
    let fact = |(label, value): (_, String)| (label, html! { pre .result { (value) } });
    let body = html! {
        (ui::card("Job", ui::facts(&Vec::from_iter(job.facts().into_iter().map(fact)))))
        (view.command(&request))
    };
    let tools = html! {
        a .button href=(record_link(&record.topic, record.partition, record.offset)) { "Open its record" }
        (buttons(&request, id, job))
    };
    Ok(page(id, Tab::Jobs, body).tools(tools).into())
}

pub(crate) async fn cancel(request: Request) -> Result<Response, Problem> {
    let action = Action::new("Cancel job", about_job("cancel", &request)?);
    let next = link("queue-jobs", &[("id", request.params().required("id")?)]);
    action.destructive("The job will not run again.").run(&request, next).await
}

pub(crate) async fn run(request: Request) -> Result<Response, Problem> {
    let action = Action::new("Run job now", about_job("run", &request)?);
    let next = link("queue-jobs", &[("id", request.params().required("id")?)]);
    action.destructive("The job's delay or backoff ends now.").run(&request, next).await
}

pub(super) fn send_dialog(request: &Request, id: &str) -> Html {
    let fields = html! {
        (Field::new("value", "Job").placeholder(r#"{"id": 1}"#).required().area())
        .row {
            (Field::new("key", "Key").placeholder("None").text())
            (Field::new("delay", "Delay").placeholder("None").hint("Such as 10m").text())
        }
        (Field::new("encode", "Encode the JSON with the topic's schemas").checkbox())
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
    let line = if form.flag("encode") { line.flag("encode") } else { line };
    let action = Action::new("Send job", with_options(line, form, &["key", "delay", "topic"]));
    action.run(&request, link("queue-jobs", &[("id", id)])).await
}
