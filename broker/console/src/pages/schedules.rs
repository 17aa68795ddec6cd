//! Topics with `schedule.target`, and their pending records.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::{DescribedTopic, QueueJob, ScheduledRecord};
use synod_client::admin::{Admin, ConfigResource, ScheduleStatus};
use synod_client::consumer::ConsumerRecord;
use synod_client::wire::jobs::{Command, Schedule, Selection};
use synod_client::wire::schedule::TARGET;

use super::cells::{excerpt, record_link};
use super::view::{self, View, count, duration_cell, now_ms, signed, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

/// Most pending records that are listed.
const SHOWN_COUNT: usize = 100;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let admin = request.admin().await?;
    let brokers = admin.describe_cluster().await?.brokers;
    let (mut topics, mut warnings) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for reported in join_all(brokers.iter().map(|broker| admin.schedules(broker.id))).await {
        match reported {
            Ok(all) => {
                all.into_iter().for_each(|(at, it)| topics.entry(at.topic).or_default().push(it))
            }
            Err(error) if error.is_retriable() => warnings.push(error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    let empty = html! {
        p { "A scheduled topic holds each record until it is due, and then appends it to its target." }
        (ui::example(&request, "synod topic create reminders-later --config schedule.target=reminders"))
    };
    let table =
        Table::new(&request, &["Topic", "Target", "#Pending", "Next due", "#Late by", "State"])
            .empty(ui::empty("No scheduled topics", empty));
    let topics: Vec<_> = topics.iter().filter(|(name, _)| table.matches(name)).collect();
    let shown = topics[table.range(topics.len())].iter();
    let rows = join_all(shown.map(|(name, statuses)| topic_row(&admin, name, statuses))).await;
    let body = html! {
        (table.filter("Filter topics"))
        (ui::live("schedules", html! { (view::warnings(&warnings)) (table.page(rows, topics.len())) }))
    };
    let fields = html! {
        (Field::new("name", "Name").required().text())
        (Field::new("target", "Target topic").hint("It receives the due records").required().text())
    };
    let form = ui::form(&request, link("schedule-create", &[]), "Create", fields);
    let tools = ui::dialog(&request, "Create scheduled topic", form);
    Ok(Page::new("schedules", "Scheduled records", body).tools(tools).live(5).into())
}

async fn topic_row(admin: &Admin, name: &str, statuses: &[ScheduleStatus]) -> Vec<Cell> {
    let configs = admin.describe_config(&ConfigResource::Topic(name.into())).await;
    let target = configs.into_iter().flatten().find(|it| it.name == TARGET).and_then(|it| it.value);
    let state = match statuses.iter().find_map(|it| it.blocked.as_ref()) {
        Some(reason) => html! { (ui::badge(Tone::Bad, "Blocked")) " " (ui::text(reason)) },
        None => ui::badge(Tone::Good, "Delivering"),
    };
    vec![
        Cell::link(name, link("schedule", &[("name", name)])),
        target.map_or_else(|| Cell::text(""), |target| view::topic_cell(&target)),
        Cell::number(statuses.iter().map(|it| it.pending.cast_signed()).sum::<i64>()),
        Cell::markup(due(statuses.iter().filter_map(|it| it.next_due_ms).min())),
        duration_cell(statuses.iter().map(|it| it.late_ms.cast_signed()).max()),
        Cell::markup(state),
    ]
}

fn due(at_ms: Option<i64>) -> Html {
    match at_ms.map(|at_ms| (at_ms, at_ms.saturating_sub(now_ms()))) {
        None => html! { "–" },
        Some((_, ..=0)) => html! { "Now" },
        Some((at_ms, left_ms)) => html! {
            span title={ (format::time(at_ms)) " UTC" } { "In " (format::duration(left_ms)) }
        },
    }
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let view =
        View::<Vec<DescribedTopic>>::load(&request, CommandLine::new("topic describe").arg(name))
            .await?;
    let topic = view.report.first();
    let topic = topic.ok_or_else(|| Problem::not_found(format!("there is no topic {name}")))?;
    let target = topic.configs.iter().find(|it| it.name == TARGET);
    let target = target.and_then(|it| it.value.as_deref()).filter(|target| !target.is_empty());
    let target =
        target.ok_or_else(|| Problem::not_found(format!("topic {name} has no {TARGET}")))?;
    let statuses = || topic.partitions.iter().filter_map(|it| it.schedule.as_ref());
    let blocked = statuses().filter_map(|it| it.blocked.as_deref());
    let blocked: Vec<_> = blocked.map(|reason| format!("Delivery is blocked: {reason}")).collect();
    let line = CommandLine::new("topic pending").arg(name).option("count", SHOWN_COUNT);
    let line = with_options(line, request.params(), &["id"]);
    let listed = View::<Vec<ScheduledRecord>>::load(&request, line).await;
    let empty = html! {
        p { "Produce a record with the header synod-delay or synod-deliver-at:" }
        (ui::example(&request, &format!("echo hello | synod produce {name} --delay 10m")))
    };
    let table = Table::new(&request, &["Due", "Due at (UTC)", "Schedule id", "Key", "Value", ""])
        .empty(ui::empty("No pending records", empty));
    let body = html! {
        (view::warnings(&blocked))
        (ui::stats(&[
            ("Target", view::topic_links([target].into_iter())),
            ("Pending", count(statuses().filter_map(|it| signed(it.pending)).reduce(i64::saturating_add))),
            ("Next due", due(statuses().filter_map(|it| it.next_due_ms).min())),
            ("Late by", view::duration(statuses().filter_map(|it| signed(it.late_ms)).max())),
        ]))
        form .fields role="search" {
            (ui::hidden("name", name))
            (Field::new("id", "Schedule id").value(request.params().get("id").unwrap_or_default()).text())
        }
        @match &listed {
            Ok(listed) => {
                @if listed.report.len() == SHOWN_COUNT {
                    p .muted {
                        "Only the " (SHOWN_COUNT) " records that are due first are listed. Find any "
                        "other by its id or in the topic, and cancel it on its own page."
                    }
                }
                (table.rows(listed.report.iter().map(|it| record_row(&request, it)).collect()))
                (listed.command(&request))
            }
            Err(problem) => (ui::problem(problem)),
        }
    };
    let drop = link("schedule-drop", &[("name", name)]);
    let tools = html! {
        a .button href=(link("topic", &[("name", name)])) { "Browse the topic" }
        (ui::button(&request, drop, "Drop all pending", Tone::Bad))
    };
    let page = Page::new("schedules", name, body).parent("Scheduled records", "schedules");
    Ok(page.tools(tools).into())
}

fn record_row(request: &Request, scheduled: &ScheduledRecord) -> Vec<Cell> {
    let ScheduledRecord { due_ms, schedule_id, record: QueueJob(record) } = scheduled;
    let own = record_link(&record.topic, record.partition, record.offset);
    vec![
        Cell::markup(due(Some(*due_ms))).sorted_by(*due_ms),
        Cell::link(format::time(*due_ms), own),
        Cell::text(schedule_id.as_deref().unwrap_or_default()),
        excerpt(record.key.as_ref()),
        excerpt(record.value.as_ref()),
        Cell::markup(html! { .actions { (cancel_button(request, record, "Cancel")) } }),
    ]
}

fn cancel_button(request: &Request, record: &ConsumerRecord, label: &str) -> Html {
    let position = format!("{}:{}", record.partition, record.offset);
    let action = link("schedule-cancel", &[("name", &record.topic), ("position", &position)]);
    ui::button(request, action, label, Tone::Bad)
}

/// A button for the page of a record, if that is pending in a scheduled topic.
pub(super) async fn cancel_if_pending(request: &Request, record: &ConsumerRecord) -> Option<Html> {
    let (partition, offset) = (record.partition.cast_unsigned(), record.offset.cast_unsigned());
    let selection = Selection::At { partition, offset };
    let list = Command::ListScheduled { topic: record.topic.to_string(), selection };
    let found: Schedule =
        request.admin().await.ok()?.job_command(&record.topic, &list).await.ok()?;
    found.records.first().map(|_| cancel_button(request, record, "Cancel its delivery"))
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let (name, target) = (request.params().required("name")?, request.params().required("target")?);
    let line = CommandLine::new("topic create").arg(name);
    let line = line.option("config", format!("{TARGET}={target}"));
    Action::new("Create scheduled topic", line).run(&request, link("schedules", &[])).await
}

pub(crate) async fn cancel(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let line =
        CommandLine::new("topic cancel").arg(name).arg(request.params().required("position")?);
    let action = Action::new("Cancel scheduled record", line)
        .destructive("The record is not delivered, unless it becomes due first.");
    action.run(&request, link("schedule", &[("name", name)])).await
}

pub(crate) async fn drop_all(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let line = CommandLine::new("topic trim").arg(name).option("offset", "end");
    let action = Action::new("Drop all pending records", line);
    action.run(&request, link("schedule", &[("name", name)])).await
}
