//! Mirrors of other clusters: their lag, what is stuck, and their promotion.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_client::wire::mirror::{MirrorState, MirrorStatus, MirroredTopicStatus};

use super::view::{self, View, count, duration, duration_cell, signed, topic_cell, with_options};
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
    let view = View::<Vec<MirrorStatus>>::load(&request, CommandLine::new("mirror status")).await?;
    let rows = view.report.iter().map(|it| {
        let name = &it.name;
        vec![
            Cell::link(name, link("mirror", &[("name", name)])),
            Cell::text(source(it)),
            Cell::markup(mirror_state(it)),
            Cell::number(it.topics.len() as i64),
            Cell::bytes(it.lag.known_bytes().and_then(signed)),
            duration_cell(signed(it.lag.ms)),
        ]
    });
    let empty = html! {
        p {
            "A mirror copies the topics of Apache Kafka or of another Synod cluster with their "
            "offsets. Use it to move to this cluster, or to keep a copy for disasters."
        }
        (ui::example(&request, "synod mirror create old --source kafka1:9092"))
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
    let page = Page::new(
        "mirrors",
        "Mirrors",
        html! { (ui::live("mirrors", table)) (view.command(&request)) },
    );
    Ok(page.tools(ui::dialog(&request, "Create mirror", form)).live(2).into())
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let view =
        View::<Vec<MirrorStatus>>::load(&request, CommandLine::new("mirror status").arg(name))
            .await?;
    let mirror = view.report.first();
    let mirror = mirror.ok_or_else(|| Problem::not_found(format!("there is no mirror {name}")))?;
    let (lag, topics) = (&mirror.lag, &mirror.topics);
    let bytes = |size: u64| format::bytes(signed(size).unwrap_or(0));
    let rows = topics.iter().map(|it| {
        vec![
            topic_cell(&it.name),
            Cell::markup(topic_state(it)),
            Cell::number(it.partitions.len() as i64),
            Cell::number(signed(it.lag.records)),
            Cell::bytes(it.lag.known_bytes().and_then(signed)),
            duration_cell(signed(it.lag.ms)),
        ]
    });
    let columns = ["Topic", "State", "#Partitions", "#Lag in records", "#Lag", "#Lag in time"];
    let empty =
        ui::empty("No topics yet", html! { p { "Matching topics appear within seconds." } });
    let left_ms = mirror.seconds_left.and_then(signed).map(|it| it.saturating_mul(1000));
    let notes = [(Tone::Bad, &mirror.problems), (Tone::Warning, &mirror.warnings)];
    let content = html! {
        p { (mirror_state(mirror)) " Source: " (ui::text(&source(mirror))) }
        @for (tone, texts) in notes {
            @for text in texts.iter().take(10) {
                (ui::notice(tone, ui::text(text)))
            }
        }
        (ui::stats(&[
            ("Topics", count(Some(topics.len() as i64))),
            ("Lag in records", count(signed(lag.records))),
            ("Lag", html! { (lag.known_bytes().map_or("unknown".into(), bytes)) }),
            ("Lag in time", duration(signed(lag.ms))),
            ("Copying", html! { (bytes(lag.bytes_per_second)) "/s" }),
            ("Time left", duration(left_ms)),
        ]))
        (Table::new(&request, &columns).empty(empty).rows(rows.collect()))
    };
    let is_copying = mirror.state != MirrorState::Promoted;
    let is_draining = topics.iter().any(|it| it.state == MirrorState::Draining);
    let offered = OPERATIONS.iter().filter(|(operation, _)| match *operation {
        "pause" | "promote" => is_copying && !mirror.paused,
        "resume" => mirror.paused || is_draining,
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
    let page = Page::new(
        "mirrors",
        name,
        html! { (ui::live("mirror", content)) (view.command(&request)) },
    );
    Ok(page
        .parent("Mirrors", link("mirrors", &[]))
        .tools(ui::live("operations", html! { .row { (tools) } }))
        .live(2)
        .into())
}

fn source(mirror: &MirrorStatus) -> String {
    mirror.settings.source.join(", ")
}

fn needs_attention(topic: &MirroredTopicStatus) -> bool {
    topic.source_written || topic.partitions.iter().any(|it| it.stopped)
}

fn mirror_state(mirror: &MirrorStatus) -> Html {
    if !mirror.problems.is_empty() || mirror.topics.iter().any(needs_attention) {
        ui::badge(Tone::Bad, "Needs attention")
    } else if mirror.paused {
        ui::badge(Tone::Warning, "Paused")
    } else {
        state(mirror.state)
    }
}

fn state(state: MirrorState) -> Html {
    match state {
        MirrorState::Mirroring => ui::badge(Tone::Good, "Mirroring"),
        MirrorState::Draining => ui::badge(Tone::Warning, "Draining"),
        MirrorState::FailingOver => ui::badge(Tone::Warning, "Failing over"),
        MirrorState::Promoted => ui::badge(Tone::Neutral, "Promoted"),
    }
}

fn topic_state(topic: &MirroredTopicStatus) -> Html {
    let partitions = topic.partitions.iter().enumerate();
    let stuck =
        partitions.filter_map(|(index, it)| Some((index, it.problem.as_ref()?, it.stopped)));
    let stuck = stuck.min_by_key(|(.., is_stopped)| !is_stopped);
    let is_stopped = stuck.is_some_and(|(.., is_stopped)| is_stopped);
    html! {
        @if is_stopped { (ui::badge(Tone::Bad, "Stopped")) } @else { (state(topic.state)) }
        @if let Some((index, problem, _)) = stuck { " Partition " (index) ": " (ui::text(problem)) }
        @if topic.source_written {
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
        "promote" => action.continuing().destructive(
            "The topics become writable once the source's producers have stopped and everything is \
             copied. Copying then ends.",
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
