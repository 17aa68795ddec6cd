//! The dead letters of a queue, and their redrive.

use std::cmp::Reverse;

use maud::html;
use synod_cli::reports::RedriveCounts;
use synod_cli::{CommandLine, PendingLetters};
use synod_client::consumer::ConsumerRecord;

use super::newest::{self, excerpt, header, record_link, text_header};
use super::queues::{self, Tab};
use super::view::{View, count, equivalent, signed, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Table, Tone, format};

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let admin = request.admin().await?;
    let topics = PendingLetters::topics(&admin, id).await?;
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
    let mut rows = Vec::new();
    let mut is_all = true;
    for topic in &topics {
        // A user who may not see the progress of redrives sees all dead letters.
        let pending = PendingLetters::load(&admin, id, topic).await.unwrap_or_default();
        is_all &= newest::read(&request, topic, &mut |letter| {
            let is_pending =
                pending.get(&letter.partition).is_none_or(|it| it.contains(letter.offset));
            if is_pending && text_header(letter, "__dlq.errors.group") == Some(id) {
                rows.push((Reverse((letter.timestamp, letter.offset)), row(&request, id, letter)));
            }
        })
        .await?;
    }
    rows.sort_by_key(|row| row.0);
    let redrive = link("queue-redrive", &[("id", id)]);
    let tools = html! {
        a .button href=(link("topic", &[("name", topic)])) { "Search " (ui::text(topic)) }
        @if !rows.is_empty() || !is_all { (ui::button(&request, redrive, "Redrive", Tone::Good)) }
    };
    let advice =
        "A record appears here when a worker rejects it, or when it reaches the delivery limit.";
    let table =
        Table::new(&request, &["Time", "Key", "Value", "Reason", "#Deliveries", "Origin", ""])
            .empty(ui::empty("No dead letters", html! { p { (advice) } }));
    let body = html! {
        @if !is_all { (ui::notice(Tone::Neutral, html! { "Only the newest dead letters are listed." })) }
        (table.rows(rows.into_iter().map(|row| row.1).collect()))
        (equivalent(&request, &CommandLine::new("consume").arg(topic).flag("exit").flag("json")))
    };
    Ok(queues::page(id, Tab::DeadLetters, body).tools(tools).into())
}

fn row(request: &Request, id: &str, letter: &ConsumerRecord) -> Vec<Cell> {
    let field = |name| text_header(letter, &format!("__dlq.errors.{name}"));
    let origin = || {
        // Any producer can write these headers, so only the length of a topic name is taken.
        let topic = field("topic").filter(|topic| topic.len() < 250)?;
        let (partition, offset) =
            (field("partition")?.parse().ok()?, field("offset")?.parse().ok()?);
        let label = format!("{topic}-{partition} at {offset}");
        Some(Cell::link(label, record_link(topic, partition, offset)))
    };
    let own = record_link(&letter.topic, letter.partition, letter.offset);
    let position = format!("{}:{}", letter.partition, letter.offset);
    let to = |action| link(action, &[("id", id), ("letter", &position), ("from", &letter.topic)]);
    let actions = html! {
        div .actions {
            (ui::button(request, to("dead-letter-retry"), "Retry", Tone::Neutral))
            (ui::button(request, to("dead-letter-discard"), "Discard", Tone::Bad))
        }
    };
    vec![
        Cell::link(format::time(letter.timestamp), own),
        excerpt(letter.key.as_ref()),
        excerpt(letter.value.as_ref()),
        excerpt(header(letter, "__dlq.errors.reason").or(header(letter, "__dlq.errors.message"))),
        Cell::number(field("delivery.count").and_then(|count| count.parse::<i64>().ok())),
        origin().unwrap_or_else(|| Cell::text("")),
        Cell::markup(actions),
    ]
}

pub(crate) async fn redrive(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let line = CommandLine::new("queue redrive").arg(id);
    let mut action = Action::new("Redrive dead letters", line.clone())
        .destructive("The jobs return to this queue, and are deleted from the dead-letter topic.");
    if !Action::is_confirmed(&request) {
        let counted = View::<RedriveCounts>::dry_run(&request, &line).await?.report;
        action = action.preview(ui::stats(&[
            ("Records to move", count(signed(counted.moved))),
            ("Skipped, because the original is gone", count(signed(counted.skipped))),
        ]));
    }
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
    let action = Action::new("Discard dead letter", single_letter("queue discard", &request)?)
        .destructive("The job is not retried, and a redrive leaves it out.");
    action.run(&request, link("dead-letters", &[("id", id)])).await
}
