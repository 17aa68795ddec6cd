//! The dead letters of a queue, and their redrive.

use maud::{Html, html};
use synod_cli::reports::{DeadLetter, DeadLetters, JobPosition, QueueJob};
use synod_cli::{CommandLine, summary};

use super::cells::{excerpt, record_link};
use super::queues::{self, Tab};
use super::view::{View, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Table, Tone, format};

/// The flags that choose dead letters.
const FILTERS: [&str; 4] = ["reason", "key", "since", "until"];

const SHOWN_COUNT: usize = 200;

/// Bytes of the longest name of a topic.
const TOPIC_LENGTH: usize = 249;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let line = filtered("queue dead", &request)?.option("count", SHOWN_COUNT).flag("decode");
    let view = View::<DeadLetters>::load(&request, line).await?;
    let DeadLetters { topics, count, letters } = &*view.report;
    let Some(topic) = topics.last() else {
        let alter = CommandLine::new("queue alter").arg(id).option("dead-letter-topic", "TOPIC");
        let advice = html! {
            p { "Records that fail for the last time are counted and skipped. To keep them:" }
            (ui::command(&request.shown(&alter)))
        };
        return Ok(
            queues::page(id, Tab::DeadLetters, ui::empty("No dead-letter topic", advice)).into()
        );
    };
    let filters = given_filters(&request);
    let to = |action| link(action, &[&[("id", id)], &filters[..]].concat());
    let tools = html! {
        a .button href=(link("topic", &[("name", topic)])) { "Search " (ui::text(topic)) }
        @if *count > 0 {
            (ui::button(&request, to("queue-redrive"), &format!("Redrive {count}"), Tone::Good))
            (ui::button(&request, to("queue-discard"), &format!("Discard {count}"), Tone::Bad))
        }
    };
    let advice = if filters.is_empty() {
        "A record appears here when a worker rejects it, or when it reaches the delivery limit."
    } else {
        "None matches the filter."
    };
    let table =
        Table::new(&request, &["Time", "Key", "Value", "Reason", "#Deliveries", "Origin", ""])
            .empty(ui::empty("No dead letters", html! { p { (advice) } }));
    let body = html! {
        (filter_form(&request, id))
        @if *count > letters.len() as u64 {
            p .muted { "The newest " (letters.len()) " of " (count) " are listed." }
        }
        (table.rows(letters.iter().map(|letter| row(&request, id, letter)).collect()))
        (view.command(&request))
    };
    Ok(queues::page(id, Tab::DeadLetters, body).tools(tools).into())
}

fn given_filters(request: &Request) -> Vec<(&'static str, &str)> {
    FILTERS.into_iter().filter_map(|name| Some((name, request.params().get(name)?))).collect()
}

fn filtered(command: &str, request: &Request) -> Result<CommandLine, Problem> {
    let line = CommandLine::new(command).arg(request.params().required("id")?);
    Ok(with_options(line, request.params(), &FILTERS))
}

fn filter_form(request: &Request, id: &str) -> Html {
    let field = |name, label, example| {
        let value = request.params().get(name).unwrap_or_default();
        Field::new(name, label).value(value).placeholder(example).text()
    };
    html! {
        form .fields role="search" {
            (ui::hidden("id", id))
            .row {
                (field("reason", "Reason contains", "timeout"))
                (field("key", "Key", ""))
                (field("since", "Died since", "-1h"))
                (field("until", "Died before", "2026-01-31T12:00:00"))
                button .button { "Filter" }
            }
        }
    }
}

fn row(request: &Request, id: &str, letter: &DeadLetter) -> Vec<Cell> {
    let QueueJob(record) = &letter.record;
    // Any producer can write the headers that the origin is read from.
    let origin = letter.origin.as_ref().filter(|origin| origin.topic.len() <= TOPIC_LENGTH);
    let origin = origin.map(|JobPosition { topic, partition, offset }| {
        let label = format!("{topic}-{partition} at {offset}");
        Cell::link(label, record_link(topic, *partition, *offset))
    });
    let own = record_link(&record.topic, record.partition, record.offset);
    let position = format!("{}:{}", record.partition, record.offset);
    let to = |action| link(action, &[("id", id), ("letter", &position), ("from", &record.topic)]);
    let actions = html! {
        div .actions {
            (ui::button(request, to("dead-letter-retry"), "Retry", Tone::Neutral))
            (ui::button(request, to("dead-letter-discard"), "Discard", Tone::Bad))
        }
    };
    vec![
        Cell::link(format::time(record.timestamp), own),
        excerpt(record.key.as_ref()),
        excerpt(record.value.as_ref()),
        Cell::text(letter.reason.as_deref().and_then(summary).unwrap_or_default()),
        Cell::number(letter.delivery_count),
        origin.unwrap_or_else(|| Cell::text("")),
        Cell::markup(actions),
    ]
}

pub(crate) async fn redrive(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let line = filtered("queue redrive", &request)?;
    let action = Action::new("Redrive dead letters", line);
    action.run(&request, link("dead-letters", &[("id", id)])).await
}

pub(crate) async fn discard_matching(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let mut line = filtered("queue discard", &request)?;
    if given_filters(&request).is_empty() {
        line = line.flag("all");
    }
    let action = Action::new("Discard dead letters", line);
    action.run(&request, link("dead-letters", &[("id", id)])).await
}

fn single_letter(command: &str, request: &Request) -> Result<CommandLine, Problem> {
    let form = request.params();
    let line = CommandLine::new(command).arg(form.required("id")?).arg(form.required("letter")?);
    Ok(with_options(line, form, &["from"]))
}

pub(crate) async fn retry(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let action = Action::new("Retry dead letter", single_letter("queue retry", &request)?);
    action.run(&request, link("dead-letters", &[("id", id)])).await
}

pub(crate) async fn discard(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let action = Action::new("Discard dead letter", single_letter("queue discard", &request)?);
    action.run(&request, link("dead-letters", &[("id", id)])).await
}
