//! Queues: their list, and one queue with its partitions, workers and configs.

mod configs;
pub(crate) mod jobs;

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::{Queue, QueueCounts};

use super::trend::Trend;
use super::view::{self, View, count, duration, duration_cell, signed, topic_cell, with_options};
use super::{groups, reset};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone};

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The flags that the forms for creating and changing a queue share.
const CONFIGS: [&str; 7] = [
    "partitions",
    "ordering",
    "max-deliveries",
    "lock-duration",
    "backoff",
    "max-rate",
    "max-in-flight",
];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::<Vec<Queue>>::load(&request, CommandLine::new("queue list")).await?;
    let rows = view.report.iter().map(|queue| {
        let id = &queue.group;
        let topics = queue.partitions.iter().map(|it| it.topic.as_str());
        let mut cells = vec![
            name_cell(queue),
            Cell::markup(view::topic_links(topics)),
            Cell::number(queue.workers.len() as i64),
        ];
        cells.extend(counts(&queue.counts));
        cells.push(Trend::sample(&request, id, queue.counts.lag).cell());
        cells
    });
    let columns = [
        "Queue",
        "Topics",
        "#Workers",
        "#Waiting",
        "#Running",
        "#Retrying",
        "#Dead",
        "#Oldest",
        "Trend",
    ];
    let empty = html! {
        p { "A queue is a share group: any number of workers take its records one by one." }
        (ui::example(&request, "synod queue create jobs"))
    };
    let table = Table::new(&request, &columns).empty(ui::empty("No queues", empty));
    let body = html! {
        (table.filter("Filter queues"))
        (ui::live("queues", html! { (view.warnings()) (table.rows(rows.collect())) }))
        (view.command(&request))
    };
    let fields = html! {
        (Field::new("id", "Name").required().text())
        (Field::new("topic", "Topic").placeholder("The name of the queue").text())
        (Field::new("partitions", "Partitions of a new topic").number())
        (config_fields("Default"))
    };
    let form = ui::form(&request, link("queue-create", &[]), "Create", fields);
    let tools = ui::dialog(&request, "Create queue", form);
    Ok(Page::new("queues", "Queues", body).tools(tools).live(3).into())
}

fn name_cell(queue: &Queue) -> Cell {
    let (id, target) = (&queue.group, link("queue", &[("id", &queue.group)]));
    if !queue.paused {
        return Cell::link(id, target);
    }
    let name =
        html! { a href=(target) { (ui::text(id)) } " " (ui::badge(Tone::Warning, "Paused")) };
    Cell::markup(name).sorted_as(id)
}

fn counts(of: &QueueCounts) -> impl Iterator<Item = Cell> {
    let cells = [of.waiting, of.in_flight, of.retrying, of.dead].map(Cell::number);
    cells.into_iter().chain([duration_cell(oldest_ms(of))])
}

fn oldest_ms(of: &QueueCounts) -> Option<i64> {
    view::milliseconds(of.oldest_seconds)
}

/// `blank` says what an empty field means.
fn config_fields(blank: &str) -> Html {
    let orderings = [("", blank), ("none", "Any order"), ("key", "In order for each key")];
    let limit = |name, label| {
        Field::new(name, label).placeholder(blank).hint("A number, or unlimited").text()
    };
    html! {
        (Field::new("ordering", "Ordering").select(&orderings))
        (limit("max-deliveries", "Deliveries before a record is dead"))
        (Field::new("lock-duration", "Lock duration").placeholder(blank).hint("Such as 30s").text())
        (Field::new("backoff", "Backoff before the first retry").placeholder(blank).text())
        .row {
            (limit("max-rate", "Jobs a second"))
            (limit("max-in-flight", "Jobs at once"))
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Overview,
    Jobs,
    DeadLetters,
}

/// The frame of a queue's pages.
pub(super) fn page(id: &str, tab: Tab, body: Html) -> Page {
    let tabs = ui::tabs(&[
        ("Overview", link("queue", &[("id", id)]), tab == Tab::Overview),
        ("Jobs", link("queue-jobs", &[("id", id)]), tab == Tab::Jobs),
        ("Dead letters", link("dead-letters", &[("id", id)]), tab == Tab::DeadLetters),
    ]);
    Page::new("queues", id, html! { (tabs) (body) }).parent("Queues", "queues")
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let view =
        View::<Vec<Queue>>::load(&request, CommandLine::new("queue describe").arg(id)).await?;
    let queue = view.report.first();
    let queue = queue.ok_or_else(|| Problem::not_found(format!("there is no queue {id}")))?;
    let trend = Trend::sample(&request, id, queue.counts.lag);
    // A user who may not read the configs sees the rest.
    let all_configs = request.admin().await?.group_configs(id).await.unwrap_or_default();
    let configs = configs::in_words(&all_configs).into_iter();
    let configs = configs.map(|(label, value)| (label, ui::text(&value)));
    let state =
        if queue.members.is_empty() && !queue.workers.is_empty() { "Stable" } else { &queue.state };
    let kind = match queue.kind {
        Some("standard") => "SQS standard queue",
        Some("fifo") => "FIFO queue",
        Some(_) => "Job queue",
        None => "Kafka share group",
    };
    let state = groups::state(if queue.paused { "Paused" } else { state }, "No workers connected");
    let state = [("State", state), ("Kind", ui::text(kind))];
    let summary = html! {
        (ui::stats(&[
            ("Waiting", count(queue.counts.waiting)),
            ("Delayed", count(queue.delayed)),
            ("Running", count(queue.counts.in_flight)),
            ("Retrying", count(queue.counts.retrying)),
            ("Dead", count(queue.counts.dead)),
            ("Oldest job", duration(oldest_ms(&queue.counts))),
            ("Trend", trend.badge()),
        ]))
        .columns {
            (ui::card("Unfinished jobs", trend.chart("Unfinished")))
            (ui::card("Configuration", ui::facts(&Vec::from_iter(state.into_iter().chain(configs)))))
        }
    };
    let body = html! {
        (ui::live("summary", summary))
        (ui::live("partitions", ui::card("Partitions", partitions(&request, queue))))
        @if !queue.topics.is_empty() { (ui::card("Topics", topics(&request, queue))) }
        (ui::live("workers", ui::card("Workers", workers(&request, queue))))
        (view.command(&request))
    };
    let to = |action| link(action, &[("id", id)]);
    let fields = html! {
        (config_fields("Unchanged"))
        (Field::new("partitions", "Partitions").placeholder("Unchanged").number())
    };
    let alter = ui::form(&request, to("queue-alter"), "Save", fields);
    let tools = html! {
        @if queue.paused {
            (ui::button(&request, to("queue-resume"), "Resume", Tone::Good))
        } @else {
            (ui::button(&request, to("queue-pause"), "Pause", Tone::Neutral))
        }
        (jobs::send_dialog(&request, id))
        (ui::dialog(&request, "Configure", alter))
        (reset::dialog(&request, to("queue-reset")))
        (ui::button(&request, to("queue-purge"), "Purge", Tone::Bad))
        (ui::button(&request, to("queue-delete"), "Delete", Tone::Bad))
    };
    Ok(page(id, Tab::Overview, body).tools(tools).live(2).into())
}

fn partitions(request: &Request, queue: &Queue) -> Html {
    let partitions = &queue.partitions;
    let rows = partitions.iter().map(|it| {
        let place = [signed(it.partition), it.start_offset, it.end_offset].map(Cell::number);
        [topic_cell(&it.topic)].into_iter().chain(place).chain(counts(&it.counts)).collect()
    });
    let errors = partitions
        .iter()
        .filter_map(|it| Some(format!("{}-{}: {}", it.topic, it.partition, it.error.as_ref()?)));
    let columns = [
        "Topic",
        "#Partition",
        "#Start",
        "#End",
        "#Waiting",
        "#Running",
        "#Retrying",
        "#Died so far",
        "#Oldest",
    ];
    let empty = ui::empty("No partitions", html! { p { "They appear when a worker subscribes." } });
    html! {
        (view::warnings(&Vec::from_iter(errors)))
        (Table::new(request, &columns).named("partitions").empty(empty).rows(rows.collect()))
    }
}

fn topics(request: &Request, queue: &Queue) -> Html {
    let rows = queue.topics.iter().map(|it| {
        let owner = if it.owned { "Created for this queue" } else { "Only used by this queue" };
        vec![topic_cell(&it.name), Cell::text(it.role), Cell::text(owner)]
    });
    Table::new(request, &["Topic", "Holds", "Origin"]).named("topics").rows(rows.collect())
}

fn workers(request: &Request, queue: &Queue) -> Html {
    let mut members = queue.members.iter();
    let rows = queue.workers.iter().map(|it| {
        // The members come first, in the same order.
        let member = members.next();
        let id = member.map_or("", |it| &it.id);
        let texts = [it.client.as_str(), &it.host, &it.protocol, id].map(Cell::text);
        let partitions = Cell::number(member.and_then(|it| signed(it.partitions)));
        texts
            .into_iter()
            .chain([partitions, duration_cell(view::milliseconds(it.idle_seconds))])
            .collect()
    });
    let work = CommandLine::new("queue work").arg(&queue.group);
    let empty = html! {
        p { "Start a share consumer, or run a program for each record:" }
        (ui::command(&format!("{} -- ./job.sh", request.shown(&work))))
    };
    let table =
        Table::new(request, &["Client", "Host", "Protocol", "Member id", "#Partitions", "#Idle"]);
    table.named("workers").empty(ui::empty("No workers", empty)).rows(rows.collect())
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let (form, id) = (request.params(), request.params().required("id")?);
    // The command also changes a queue that exists.
    if request.admin().await?.queue_definitions(Some(id)).await?.contains_key(id) {
        return Err(Problem::new(
            409,
            format!("queue {id} already exists; configure it on its page"),
        ));
    }
    let line = with_options(CommandLine::new("queue create").arg(id), form, &["topic"]);
    let action = Action::new("Create queue", with_options(line, form, &CONFIGS));
    action.run(&request, link("queue", &[("id", id)])).await
}

pub(crate) async fn alter(request: Request) -> Result<Response, Problem> {
    let (form, id) = (request.params(), request.params().required("id")?);
    let line = with_options(CommandLine::new("queue alter").arg(id), form, &CONFIGS);
    Action::new("Configure queue", line).run(&request, link("queue", &[("id", id)])).await
}

pub(crate) async fn pause(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let action = Action::new("Pause queue", CommandLine::new("queue pause").arg(id));
    action.run(&request, link("queue", &[("id", id)])).await
}

pub(crate) async fn resume(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let action = Action::new("Resume queue", CommandLine::new("queue resume").arg(id));
    action.run(&request, link("queue", &[("id", id)])).await
}

pub(crate) async fn reset(request: Request) -> Result<Response, Problem> {
    reset::run(&request, "queue").await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("queue delete").arg(request.params().required("id")?);
    let action = Action::new("Delete queue", line).destructive(
        "The queue's progress and configs are deleted. Its topics are kept, and \
             `synod queue undelete` restores it.",
    );
    action.run(&request, link("queues", &[])).await
}

pub(crate) async fn purge(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let action = Action::new("Purge queue", CommandLine::new("queue purge").arg(id));
    action.run(&request, link("queue", &[("id", id)])).await
}
