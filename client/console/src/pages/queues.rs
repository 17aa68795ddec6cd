//! Queues: their list, and one queue with its partitions, workers and configs.

use maud::{Markup, html};
use serde_json::Value;
use synod_client::cli::CommandLine;

use super::trend::Trend;
use super::view::{self, Fields, View, count, duration, duration_cell, topic_cell, with_options};
use super::{groups, reset};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone};

pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The keys of the record counts, in the order of their columns.
const COUNTS: [&str; 4] = ["waiting", "in_flight", "retrying", "dead"];

/// The flags that the forms for creating and changing a queue share.
const CONFIGS: [&str; 4] = ["ordering", "max-deliveries", "lock-duration", "backoff"];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::load(&request, CommandLine::new("queue list")).await?;
    let rows = view.items().iter().map(|queue| {
        let id = queue.text("group");
        let topics = queue.items("partitions").iter().map(|it| it.text("topic"));
        let mut cells = vec![
            Cell::link(id, link("queue", &[("id", id)])),
            Cell::markup(view::topic_links(topics)),
            Cell::number(queue.items("members").len() as i64),
        ];
        cells.extend(counts(queue));
        cells.push(Trend::sample(&request, id, queue.int("lag")).cell());
        cells
    });
    let columns = [
        "Queue",
        "Topics",
        "#Workers",
        "#Waiting",
        "#In flight",
        "#Retrying",
        "#Dead",
        "#Oldest",
        "Trend",
    ];
    let empty = html! {
        p { "A queue is a share group: any number of workers take its records one by one." }
        (ui::command("synod queue create jobs"))
    };
    let table = Table::new(&request, &columns).empty(ui::empty("No queues", empty));
    let body = html! {
        (table.filter("Filter queues"))
        (ui::live("queues", html! { (view.warnings()) (table.rows(rows.collect())) }))
        (view.command())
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

fn counts(of: &Value) -> impl Iterator<Item = Cell> {
    COUNTS.map(|key| of.number_cell(key)).into_iter().chain([duration_cell(oldest_ms(of))])
}

fn oldest_ms(of: &Value) -> Option<i64> {
    view::milliseconds(of["oldest_seconds"].as_f64())
}

/// `blank` says what an empty field means.
fn config_fields(blank: &str) -> Markup {
    let orderings = [("", blank), ("none", "Any order"), ("key", "In order for each key")];
    html! {
        (Field::new("ordering", "Ordering").select(&orderings))
        (Field::new("max-deliveries", "Deliveries before a record is dead")
            .placeholder(blank)
            .number())
        (Field::new("lock-duration", "Lock duration").placeholder(blank).hint("Such as 30s").text())
        (Field::new("backoff", "Backoff before the first retry").placeholder(blank).text())
    }
}

/// The frame of a queue's two pages.
pub(super) fn page(id: &str, is_dead_letters: bool, body: Markup) -> Page {
    let tabs = ui::tabs(&[
        ("Overview", link("queue", &[("id", id)]), !is_dead_letters),
        ("Dead letters", link("dead-letters", &[("id", id)]), is_dead_letters),
    ]);
    Page::new("queues", id, html! { (tabs) (body) }).parent("Queues", "queues")
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("id")?;
    let view = View::load(&request, CommandLine::new("queue describe").arg(id)).await?;
    let queue = &view.json[0];
    let trend = Trend::sample(&request, id, queue.int("lag"));
    let configs = queue["configs"].as_object().into_iter().flatten();
    let configs = configs.map(|(name, value)| (&**name, ui::text(value.as_str().unwrap_or(""))));
    let state = [("State", groups::state(queue.text("state")))];
    let summary = html! {
        (ui::stats(&[
            ("Waiting", count(queue.int("waiting"))),
            ("In flight", count(queue.int("in_flight"))),
            ("Retrying", count(queue.int("retrying"))),
            ("Dead", count(queue.int("dead"))),
            ("Oldest record", duration(oldest_ms(queue))),
            ("Trend", trend.badge()),
        ]))
        .columns {
            (ui::card("Unfinished records", trend.chart("Unfinished")))
            (ui::card("Configuration", ui::facts(&Vec::from_iter(state.into_iter().chain(configs)))))
        }
    };
    let body = html! {
        (ui::live("summary", summary))
        (ui::live("partitions", ui::card("Partitions", partitions(&request, queue))))
        (ui::live("workers", ui::card("Workers", workers(&request, queue))))
        (view.command())
    };
    let to = |action| link(action, &[("id", id)]);
    let alter = ui::form(&request, to("queue-alter"), "Save", config_fields("Unchanged"));
    let tools = html! {
        (ui::dialog(&request, "Configure", alter))
        (reset::dialog(&request, to("queue-reset")))
        (ui::button(&request, to("queue-delete"), "Delete", Tone::Bad))
    };
    Ok(page(id, false, body).tools(tools).live(2).into())
}

fn partitions(request: &Request, queue: &Value) -> Markup {
    let partitions = queue.items("partitions");
    let rows = partitions.iter().map(|it| {
        let place = ["partition", "start_offset", "end_offset"].map(|key| it.number_cell(key));
        [topic_cell(it.text("topic"))].into_iter().chain(place).chain(counts(it)).collect()
    });
    let failed = partitions.iter().filter(|it| it["error"].is_string());
    let errors =
        failed.map(|it| format!("{}-{}: {}", it.text("topic"), it["partition"], it.text("error")));
    let columns = [
        "Topic",
        "#Partition",
        "#Start",
        "#End",
        "#Waiting",
        "#In flight",
        "#Retrying",
        "#Dead",
        "#Oldest",
    ];
    let empty = ui::empty("No partitions", html! { p { "They appear when a worker subscribes." } });
    html! {
        (view::warnings(&Vec::from_iter(errors)))
        (Table::new(request, &columns).named("partitions").empty(empty).rows(rows.collect()))
    }
}

fn workers(request: &Request, queue: &Value) -> Markup {
    let rows = queue.items("members").iter().map(|it| {
        let texts = ["client_id", "host", "id"].map(|key| it.text_cell(key));
        texts.into_iter().chain([it.number_cell("partitions")]).collect()
    });
    let topic = queue["partitions"][0]["topic"].as_str().unwrap_or("TOPIC");
    let work = CommandLine::new("queue work").arg(topic).option("group", queue.text("group"));
    let empty = html! {
        p { "Start a share consumer, or run a program for each record:" }
        (ui::command(&format!("{work} -- ./job.sh")))
    };
    let table = Table::new(request, &["Client id", "Host", "Member id", "#Partitions"]);
    table.named("workers").empty(ui::empty("No workers", empty)).rows(rows.collect())
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let (form, id) = (request.params(), request.params().required("id")?);
    let line =
        with_options(CommandLine::new("queue create").arg(id), form, &["topic", "partitions"]);
    let action = Action::new("Create queue", with_options(line, form, &CONFIGS));
    action.run(&request, link("queue", &[("id", id)])).await
}

pub(crate) async fn alter(request: Request) -> Result<Response, Problem> {
    let (form, id) = (request.params(), request.params().required("id")?);
    let line = with_options(CommandLine::new("queue alter").arg(id), form, &CONFIGS);
    Action::new("Configure queue", line).run(&request, link("queue", &[("id", id)])).await
}

pub(crate) async fn reset(request: Request) -> Result<Response, Problem> {
    reset::run(&request, "queue").await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("queue delete").arg(request.params().required("id")?);
    let action = Action::new("Delete queue", line)
        .destructive("The queue's progress and configs are deleted. Its topics are kept.");
    action.run(&request, link("queues", &[])).await
}
