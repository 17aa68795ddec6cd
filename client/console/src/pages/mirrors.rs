//! Mirrors of other clusters: their lag, what is stuck, and their promotion.

use maud::{Markup, html};
use serde_json::Value;
use synod_client::cli::CommandLine;

use super::view::{self, Fields, View, count, duration, duration_cell, topic_cell, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

/// Each operation's command and label.
const OPERATIONS: [(&str, &str); 5] = [
    ("pause", "Pause"),
    ("resume", "Resume"),
    ("promote", "Promote"),
    ("failover", "Fail over"),
    ("delete", "Delete"),
];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::load(&request, CommandLine::new("mirror status")).await?;
    let rows = view.items().iter().map(|it| {
        let name = it.text("name");
        vec![
            Cell::link(name, link("mirror", &[("name", name)])),
            Cell::text(source(it)),
            Cell::markup(mirror_state(it)),
            Cell::number(it.items("topics").len() as i64),
            Cell::bytes(it["lag"].int("bytes")),
            duration_cell(it["lag"].int("ms")),
        ]
    });
    let empty = html! {
        p {
            "A mirror copies the topics of Apache Kafka or of another Synod cluster with their "
            "offsets. Use it to move to this cluster, or to keep a copy for disasters."
        }
        (ui::command("synod mirror create old --source kafka1:9092"))
    };
    let table =
        Table::new(&request, &["Mirror", "Source", "State", "#Topics", "#Lag", "#Lag in time"]);
    let table = table.empty(ui::empty("No mirrors", empty)).rows(rows.collect());
    let fields = html! {
        (Field::new("name", "Name").required().text())
        (Field::new("source", "Source").hint("Bootstrap brokers, such as kafka1:9092").required().text())
        (Field::new("topics", "Topics").hint("A regular expression").placeholder("All").text())
        (Field::new("credentials", "Credentials")
            .hint("The name of a properties file in each broker's mirror_credentials_dir")
            .text())
        (Field::new("rate", "Bytes per second").hint("Such as 50MiB").placeholder("No limit").text())
    };
    let form = ui::form(&request, link("mirror-create", &[]), "Create", fields);
    let page =
        Page::new("mirrors", "Mirrors", html! { (ui::live("mirrors", table)) (view.command()) });
    Ok(page.tools(ui::dialog(&request, "Create mirror", form)).live(2).into())
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let view = View::load(&request, CommandLine::new("mirror status").arg(name)).await?;
    let mirror = view.items().first().unwrap_or(&Value::Null);
    let (lag, topics) = (&mirror["lag"], mirror.items("topics"));
    let bytes = |key| format::bytes(lag.int(key).unwrap_or(0));
    let rows = topics.iter().map(|it| {
        vec![
            topic_cell(it.text("name")),
            Cell::markup(topic_state(it)),
            Cell::number(it.items("partitions").len() as i64),
            it["lag"].number_cell("records"),
            Cell::bytes(it["lag"].int("bytes")),
            duration_cell(it["lag"].int("ms")),
        ]
    });
    let columns = ["Topic", "State", "#Partitions", "#Lag in records", "#Lag", "#Lag in time"];
    let empty =
        ui::empty("No topics yet", html! { p { "Matching topics appear within seconds." } });
    let notes = [(Tone::Bad, "problems"), (Tone::Warning, "warnings")];
    let content = html! {
        p { (mirror_state(mirror)) " Source: " (ui::text(&source(mirror))) }
        @for (tone, key) in notes {
            @for text in mirror.items(key).iter().filter_map(Value::as_str).take(10) {
                (ui::notice(tone, ui::text(text)))
            }
        }
        (ui::stats(&[
            ("Topics", count(Some(topics.len() as i64))),
            ("Lag", html! { (bytes("bytes")) }),
            ("Lag in time", duration(lag.int("ms"))),
            ("Copying", html! { (bytes("bytes_per_second")) "/s" }),
            ("Time left", duration(mirror.int("seconds_left").map(|it| it.saturating_mul(1000)))),
        ]))
        (Table::new(&request, &columns).empty(empty).rows(rows.collect()))
    };
    let is_copying = mirror.text("state") != "promoted";
    let is_draining = topics.iter().any(|it| it.text("state") == "draining");
    let offered = OPERATIONS.iter().filter(|(operation, _)| match *operation {
        "pause" | "promote" => is_copying && !mirror.is("paused"),
        "resume" => mirror.is("paused") || is_draining,
        "failover" => is_copying,
        _ => true,
    });
    let tools = html! {
        @for (operation, label) in offered {
            @let is_grave = ["failover", "delete"].contains(operation);
            @let action = link("mirror-operate", &[("name", name), ("operation", operation)]);
            (ui::button(&request, action, label, if is_grave { Tone::Bad } else { Tone::Neutral }))
        }
    };
    let page = Page::new("mirrors", name, html! { (ui::live("mirror", content)) (view.command()) });
    Ok(page.parent("Mirrors", link("mirrors", &[])).tools(tools).live(2).into())
}

fn source(mirror: &Value) -> String {
    mirror["settings"]
        .items("source")
        .iter()
        .filter_map(Value::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}

fn needs_attention(topic: &Value) -> bool {
    topic.is("source_written") || topic.items("partitions").iter().any(|it| it.is("stopped"))
}

fn mirror_state(mirror: &Value) -> Markup {
    if !mirror.items("problems").is_empty() || mirror.items("topics").iter().any(needs_attention) {
        ui::badge(Tone::Bad, "Needs attention")
    } else if mirror.is("paused") {
        ui::badge(Tone::Warning, "Paused")
    } else {
        state(mirror)
    }
}

fn state(subject: &Value) -> Markup {
    match subject.text("state") {
        "mirroring" => ui::badge(Tone::Good, "Mirroring"),
        "draining" => ui::badge(Tone::Warning, "Draining"),
        "failing_over" => ui::badge(Tone::Warning, "Failing over"),
        _ => ui::badge(Tone::Neutral, "Promoted"),
    }
}

fn topic_state(topic: &Value) -> Markup {
    let stuck =
        topic.items("partitions").iter().enumerate().filter(|(_, it)| it["problem"].is_string());
    let stuck = stuck.min_by_key(|(_, it)| !it.is("stopped"));
    let is_stopped = stuck.is_some_and(|(_, it)| it.is("stopped"));
    html! {
        @if is_stopped { (ui::badge(Tone::Bad, "Stopped")) } @else { (state(topic)) }
        @if let Some((index, it)) = stuck { " Partition " (index) ": " (ui::text(it.text("problem"))) }
        @if topic.is("source_written") {
            " " (ui::badge(Tone::Bad, "Source written")) " The source has records that this topic lacks."
        }
    }
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let line = CommandLine::new("mirror create").arg(name);
    let line = with_options(line, request.params(), &["source", "topics", "credentials", "rate"]);
    Action::new("Create mirror", line).run(&request, link("mirror", &[("name", name)])).await
}

pub(crate) async fn operate(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let operation = view::choice(request.params(), "operation", &OPERATIONS)?;
    let label = OPERATIONS.iter().find(|it| it.0 == operation).map_or("", |it| it.1);
    let line = CommandLine::new(&format!("mirror {operation}")).arg(name);
    let action = Action::new(format!("{label} mirror"), line);
    let action = match operation {
        "promote" => action.destructive(
            "The topics become writable once the source's producers have stopped and everything is \
             copied. Copying then ends.",
        ),
        "failover" => action.destructive(
            "The topics become writable now. They will lack the records that are not copied yet, \
             and their open transactions are aborted.",
        ),
        "delete" => {
            action.destructive("Promoted topics stay, and the source is no longer watched.")
        }
        _ => action,
    };
    let next = if operation == "delete" {
        link("mirrors", &[])
    } else {
        link("mirror", &[("name", name)])
    };
    action.run(&request, next).await
}
