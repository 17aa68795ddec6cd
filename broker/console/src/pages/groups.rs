//! Consumer groups: their list, and one group with its members and lag.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use maud::{Html, html};
use synod_cli::CommandLine;
use synod_client::admin::{Admin, GroupDescription, ListedGroup, PartitionLag, ReachableGroups};
use synod_client::cluster::TopicPartition;
use tokio::time::timeout;

use super::reset;
use super::trend::Trend;
use super::view::{self, count, duration, duration_cell, equivalent, topic_cell};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone};

/// Up to this many groups, the list has the lag of all and can be sorted by it.
const SORTABLE_GROUPS: usize = 100;

/// Partitions of a group whose lag in seconds is read, in the list and on the group's page.
const FETCHES: (usize, usize) = (3, 100);

/// How long the list waits for the lag of a group, since a partition may be offline.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);

type Lags = BTreeMap<TopicPartition, PartitionLag>;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let admin = request.admin().await?;
    let found = admin.reachable_groups().await;
    let warnings = missing(&found);
    let columns = ["Group", "State", "Topics", "#Time lag", "#Record lag", "Trend"];
    let table = Table::new(&request, &columns).empty(ui::empty(
        "No consumer groups",
        html! {
            p { "A group appears when a consumer joins it or commits an offset. For example:" }
            (ui::example(&request, "synod consume TOPIC --group billing"))
        },
    ));
    let is_shown = |it: &&ListedGroup| it.protocol_type != "share" && table.matches(&it.id);
    let groups: Vec<_> = found.groups.iter().filter(is_shown).collect();
    let is_sortable = groups.len() <= SORTABLE_GROUPS;
    let shown = if is_sortable { &groups[..] } else { &groups[table.range(groups.len())] };
    let rows = join_all(shown.iter().map(|group| row(&request, &admin, group))).await;
    let filter = table.filter("Filter groups");
    let table = if is_sortable { table.rows(rows) } else { table.page(rows, groups.len()) };
    let body = html! {
        (filter)
        (ui::live("groups", html! { (view::warnings(&warnings)) (table) }))
        (equivalent(&request, &CommandLine::new("group list")))
    };
    Ok(Page::new("groups", "Consumer groups", body).live(3).into())
}

/// Why the list may be incomplete.
pub(super) fn missing(found: &ReachableGroups) -> Vec<String> {
    let silent = found.silent.iter().map(|(broker, error)| {
        format!("Broker {broker} did not respond, so its groups are missing: {error}")
    });
    let mut warnings: Vec<String> = silent.collect();
    if !found.leaderless.is_empty() {
        warnings.push("Groups may be missing: __consumer_offsets has offline partitions.".into());
    }
    warnings
}

async fn row(request: &Request, admin: &Admin, group: &ListedGroup) -> Vec<Cell> {
    let lags = timeout(LAG_TIMEOUT, admin.group_lag(&group.id, BTreeSet::new(), FETCHES.0)).await;
    let lags = lags.ok().and_then(Result::ok).unwrap_or_default();
    let (records, ms) = totals(&lags);
    vec![
        Cell::link(&group.id, link("group", &[("id", &group.id)])),
        Cell::markup(state(&group.state, "No members")).sorted_as(&group.state),
        Cell::markup(view::topic_links(lags.keys().map(|it| &*it.topic))),
        duration_cell(ms),
        Cell::number(records),
        Trend::sample(request, &group.id, records).cell(),
    ]
}

/// The sum of the lags in records if all are known, and the largest lag in milliseconds.
pub(super) fn totals(lags: &Lags) -> (Option<i64>, Option<i64>) {
    let records = lags.values().map(|it| it.records).reduce(|a, b| Some(a?.saturating_add(b?)));
    let records = records.flatten();
    let seconds = lags.values().filter_map(|it| it.seconds).reduce(f64::max);
    // Without Read on the topic, only the partitions that have caught up report a time.
    let is_unread = lags.values().all(|it| it.records == Some(0) || it.seconds.is_none());
    (records, view::milliseconds(seconds.filter(|_| records == Some(0) || !is_unread)))
}

/// `idle` replaces Kafka's "Empty", which is about members and not about records.
pub(super) fn state(state: &str, idle: &str) -> Html {
    let tone = match state {
        "Stable" => Tone::Good,
        "Empty" | "" => Tone::Neutral,
        _ => Tone::Warning,
    };
    ui::badge(tone, if state == "Empty" { idle } else { state })
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    // The empty string is a valid group id.
    let id = request.params().raw("id").unwrap_or_default();
    let admin = request.admin().await?;
    let group = admin.group(id).await;
    let is_consumer_group =
        group.as_ref().is_ok_and(|it| it.state != "Dead" && it.protocol_type != "share");
    if !is_consumer_group && admin.share_group(id).await.is_ok() {
        return Ok(Response::redirect(link("queue", &[("id", id)])));
    }
    let group = group?;
    if group.state == "Dead" {
        return Err(Problem::not_found(format!("there is no consumer group {id}")));
    }
    let assigned = group.members.iter().flat_map(|it| &it.assignment).cloned().collect();
    let lags = admin.group_lag(id, assigned, FETCHES.1).await?;
    let (records, ms) = totals(&lags);
    let trend = Trend::sample(&request, id, records);
    let summary = html! {
        (ui::stats(&[
            ("Time lag", duration(ms)),
            ("Record lag", count(records)),
            ("Trend", trend.badge()),
            ("State", state(&group.state, "No members")),
            ("Members", html! { (group.members.len()) }),
            ("Coordinator", html! { "Broker " (group.coordinator) }),
        ]))
        (ui::card("Lag in records", trend.chart("Lag")))
    };
    let body = html! {
        (ui::live("summary", summary))
        (ui::live("partitions", ui::card("Partitions", partitions(&request, &group, &lags))))
        (ui::live("members", ui::card("Members", members(&request, &group))))
        (equivalent(&request, &CommandLine::new("group describe").arg(id)))
    };
    let tools = html! {
        (reset::dialog(&request, link("group-reset", &[("id", id)])))
        (ui::button(&request, link("group-delete", &[("id", id)]), "Delete", Tone::Bad))
    };
    let page = Page::new("groups", id, body).parent("Consumer groups", "groups");
    Ok(page.tools(tools).live(2).into())
}

fn partitions(request: &Request, group: &GroupDescription, lags: &Lags) -> Html {
    let owners = group.members.iter().flat_map(|it| it.assignment.iter().map(move |at| (at, it)));
    let owners = BTreeMap::from_iter(owners);
    let row = |(at, lag): (&TopicPartition, &PartitionLag)| {
        vec![
            topic_cell(&at.topic),
            Cell::number(i64::from(at.partition)),
            duration_cell(view::milliseconds(lag.seconds)),
            Cell::number(lag.records),
            Cell::number(lag.committed),
            Cell::number(lag.end),
            match &lag.error {
                Some(error) => Cell::markup(ui::badge(Tone::Bad, error)),
                None => Cell::text(owners.get(at).map_or("", |it| &it.client_id)),
            },
        ]
    };
    let columns =
        ["Topic", "#Partition", "#Time lag", "#Record lag", "#Committed", "#End", "Consumer"];
    let empty = html! { p { "Offsets appear here when a member commits them." } };
    let table = Table::new(request, &columns).named("partitions");
    let losses = lags.iter().filter(|(_, lag)| lag.deleted > 0).map(|(at, lag)| {
        format!("{at}: {} records were deleted before the group consumed them.", lag.deleted)
    });
    html! {
        (view::warnings(&Vec::from_iter(losses)))
        (table.empty(ui::empty("No committed offsets", empty)).rows(lags.iter().map(row).collect()))
    }
}

fn members(request: &Request, group: &GroupDescription) -> Html {
    let rows = group.members.iter().map(|member| {
        vec![
            Cell::text(&member.client_id),
            Cell::text(&member.host),
            Cell::text(&member.id),
            Cell::text(member.instance_id.as_deref().unwrap_or_default()),
            Cell::number(member.assignment.len() as i64),
        ]
    });
    let columns = ["Client id", "Host", "Member id", "Instance id", "#Partitions"];
    let empty = html! { p { "No consumer is running, so the group's offsets can be reset." } };
    let table = Table::new(request, &columns).named("members");
    table.empty(ui::empty("No members", empty)).rows(rows.collect())
}

pub(crate) async fn reset(request: Request) -> Result<Response, Problem> {
    reset::run(&request, "group").await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("group delete").arg(request.params().raw("id").unwrap_or_default());
    let action = Action::new("Delete consumer group", line).destructive(
        "The group's committed offsets are deleted. Consumers that join it later start where \
         their auto.offset.reset says.",
    );
    action.run(&request, link("groups", &[])).await
}
