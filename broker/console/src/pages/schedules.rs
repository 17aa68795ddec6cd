//! Topics with `schedule.target`, and their pending records.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use futures_util::future::join_all;
use maud::{Markup, html};
use synod_cli::reports::DescribedTopic;
use synod_cli::{CommandLine, CommandOutput};
use synod_client::admin::{Admin, ConfigResource, ScheduleStatus};
use synod_client::consumer::ConsumerRecord;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::wire::schedule::{
    DELAY, DELIVER_AT, SCHEDULE_ID, TARGET, parse_delay, parse_time,
};

use super::newest::{self, excerpt, header, record_link, text_header};
use super::view::{self, View, count, duration_cell, now_ms, signed};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

/// Longest id of a record that can be cancelled here, since it is part of a link.
const ID_BYTES: usize = 1024;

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

fn due(at_ms: Option<i64>) -> Markup {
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
    let mut pending = Pending::default();
    let is_all = newest::read(&request, name, &mut |record| pending.add(&request, record)).await?;
    let empty = html! {
        p { "Produce a record with the header synod-delay or synod-deliver-at:" }
        (ui::example(&request, &format!("echo hello | synod produce {name} --delay 10m")))
    };
    let table = Table::new(&request, &["Due", "Due at (UTC)", "Schedule id", "Key", "Value", ""])
        .empty(ui::empty("No records with a future due time", empty));
    let body = html! {
        (view::warnings(&blocked))
        (ui::stats(&[
            ("Target", view::topic_links([target].into_iter())),
            ("Pending", count(statuses().filter_map(|it| signed(it.pending)).reduce(i64::saturating_add))),
            ("Next due", due(statuses().filter_map(|it| it.next_due_ms).min())),
            ("Late by", view::duration(statuses().filter_map(|it| signed(it.late_ms)).max())),
        ]))
        @if !is_all {
            (ui::notice(Tone::Neutral, html! { "Only the most recently scheduled records are listed." }))
        }
        (table.rows(pending.rows()))
        (view.command(&request))
    };
    let drop = link("schedule-drop", &[("name", name)]);
    let tools = html! {
        a .button href=(link("topic", &[("name", name)])) { "Browse the topic" }
        (ui::button(&request, drop, "Drop all pending", Tone::Bad))
    };
    let page = Page::new("schedules", name, body).parent("Scheduled records", "schedules");
    Ok(page.tools(tools).into())
}

/// The rows of the records that are not yet due, with their due times.
#[derive(Default)]
struct Pending(BTreeMap<(i32, Identity), (i64, Vec<Cell>)>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    /// A hash of the id, which may be large. A later record with that id replaces this one.
    Id(u64),
    Offset(i64),
}

impl Pending {
    fn add(&mut self, request: &Request, record: &ConsumerRecord) {
        let id = header(record, SCHEDULE_ID);
        let hash = |id| Identity::Id(BuildHasherDefault::<DefaultHasher>::new().hash_one(id));
        let key = (record.partition, id.map_or(Identity::Offset(record.offset), hash));
        let delay = text_header(record, DELAY).and_then(parse_delay);
        let at = text_header(record, DELIVER_AT).and_then(parse_time);
        let due_ms = at.max(delay.map(|delay| record.timestamp.saturating_add(delay)));
        let is_cancellation = id.is_some() && record.value.is_none();
        match due_ms.filter(|due_ms| *due_ms > now_ms() && !is_cancellation) {
            Some(due_ms) => self.0.insert(key, (due_ms, record_row(request, record, due_ms))),
            None => self.0.remove(&key),
        };
    }

    fn rows(self) -> Vec<Vec<Cell>> {
        let mut rows = Vec::from_iter(self.0.into_values());
        rows.sort_by_key(|row| row.0);
        rows.into_iter().map(|row| row.1).collect()
    }
}

fn record_row(request: &Request, record: &ConsumerRecord, due_ms: i64) -> Vec<Cell> {
    let id = text_header(record, SCHEDULE_ID).filter(|id| (1..=ID_BYTES).contains(&id.len()));
    let cancel = id.map(|id| {
        let partition = record.partition.to_string();
        let action = [("name", &*record.topic), ("partition", &partition), ("id", id)];
        html! { .actions { (ui::button(request, link("schedule-cancel", &action), "Cancel", Tone::Bad)) } }
    });
    vec![
        Cell::markup(due(Some(due_ms))).sorted_by(due_ms),
        Cell::link(
            format::time(due_ms),
            record_link(&record.topic, record.partition, record.offset),
        ),
        excerpt(header(record, SCHEDULE_ID)),
        excerpt(record.key.as_ref()),
        excerpt(record.value.as_ref()),
        Cell::markup(cancel.unwrap_or_default()),
    ]
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let (name, target) = (request.params().required("name")?, request.params().required("target")?);
    let line = CommandLine::new("topic create").arg(name);
    let line = line.option("config", format!("{TARGET}={target}"));
    Action::new("Create scheduled topic", line).run(&request, link("schedules", &[])).await
}

pub(crate) async fn cancel(request: Request) -> Result<Response, Problem> {
    let form = request.params();
    let (name, id) = (form.required("name")?, form.required("id")?);
    let partition = form.number("partition")?.unwrap_or(0);
    let line = CommandLine::new("produce").arg(name).option("partition", partition);
    let action =
        Action::new("Cancel scheduled record", line.option("schedule-id", id).flag("cancel"))
            .destructive("The record is not delivered, unless it becomes due first.");
    let produce = async {
        let admin = request.admin().await?;
        // A producer would wait for a topic that does not exist.
        admin.topic(name).await?;
        let producer = Producer::new(admin.cluster().clone(), ProducerConfig::default())?;
        let record = ProducerRecord::new(name).partition(partition);
        producer.write(record.header(SCHEDULE_ID, Some(Bytes::from(id.to_owned())))).await?;
        Ok(CommandOutput::default())
    };
    action.run_with(&request, link("schedule", &[("name", name)]), Box::pin(produce)).await
}

pub(crate) async fn drop_all(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let line = CommandLine::new("topic trim").arg(name).option("offset", "end");
    let action = Action::new("Drop all pending records", line);
    action.run(&request, link("schedule", &[("name", name)])).await
}
