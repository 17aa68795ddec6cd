//! Scheduled delivery in `synod produce` and `synod topic describe`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use clap::Args;
use jiff::Timestamp;
use synod_client::Cluster;
use synod_client::admin::{Admin, ConfigEntry, ConfigResource, ScheduleStatus};
use synod_client::cluster::Topic;
use synod_wire::ErrorCode;
use synod_wire::jobs::{Command, delay_topic};
use synod_wire::schedule::{
    DELAY, DELIVER_AT, SCHEDULE_ID, TARGET, parse_any_delay, parse_any_time, parse_delay,
};

use super::time;
use crate::terminal::output::{Failure, complain, print, print_table, shown};

/// The options of `produce` for a queue, or a topic with `schedule.target`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Scheduled delivery")]
pub struct ScheduleArgs {
    /// Deliver the records to the queue or the schedule.target after this time, such as 1h30m
    #[arg(long, value_name = "DURATION", value_parser = delay, conflicts_with = "at")]
    #[arg(allow_hyphen_values = true)]
    pub delay: Option<String>,
    /// Deliver them at this time, such as 2030-01-31T12:00:00+01:00 (UTC without a zone)
    #[arg(long, value_name = "TIME", value_parser = at)]
    pub at: Option<i64>,
    /// Replace the pending record with this id, in whichever partition it is
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub schedule_id: Option<String>,
    /// Cancel the pending record with the --schedule-id, and read no input
    #[arg(long, requires = "schedule_id", conflicts_with_all = ["delay", "at", "file"])]
    pub cancel: bool,
}

pub(crate) fn delay(text: &str) -> Result<String, &'static str> {
    let expected = "expected a duration such as 30s or 1h30m (units: ms, s, m, h, d, w)";
    // Brokers of every release read milliseconds.
    let converted = || Some(format!("{}ms", parse_any_delay(text)?));
    parse_delay(text).map(|_| text.to_owned()).or_else(converted).ok_or(expected)
}

fn at(text: &str) -> Result<i64, String> {
    // Thirteen digits are Unix milliseconds, as in the header.
    parse_any_time(text).filter(|_| text.len() >= 13).map_or_else(|| time::parse(text), Ok)
}

impl ScheduleArgs {
    pub(crate) fn headers(&self) -> impl Iterator<Item = (String, Option<Bytes>)> + use<> {
        let headers = [
            (DELAY, self.delay.clone()),
            (DELIVER_AT, self.at.map(|at| at.to_string())),
            (SCHEDULE_ID, self.schedule_id.clone()),
        ];
        headers.into_iter().filter_map(|(name, value)| Some((name.into(), Some(value?.into()))))
    }

    /// The topic that schedules records for `topic`: itself, or the one for its delayed jobs. Fails
    /// if there is none, because consumers would get the records at once.
    pub(crate) async fn topic(&self, cluster: &Cluster, topic: &str) -> Result<String, Failure> {
        if self.headers().next().is_none() {
            return Ok(topic.into());
        }
        super::topic_names::find(cluster, topic).await?;
        let (admin, delays) = (Admin::new(cluster.clone()), delay_topic(topic));
        let configs =
            async |name: &str| admin.describe_config(&ConfigResource::Topic(name.into())).await;
        let is_scheduled = match configs(topic).await {
            Ok(configs) => is_scheduled(&configs),
            // A producer may lack the permission to describe configs.
            Err(_) if admin.has_job_commands().await? => {
                let find = Command::FindScheduled { topic: topic.into(), id: Vec::new() };
                let found = admin.job_command::<Vec<i32>>(topic, &find).await;
                !found.is_err_and(|it| it.code() == Some(ErrorCode::INVALID_REQUEST))
            }
            Err(_) => true,
        };
        if is_scheduled {
            return Ok(topic.into());
        }
        let is_target = |it: &ConfigEntry| it.name == TARGET && it.value.as_deref() == Some(topic);
        if admin.topic(&delays).await.is_ok()
            && configs(&delays).await.ok().is_none_or(|it| it.iter().any(is_target))
        {
            return Ok(delays);
        }
        Err(Failure::failed(format!(
            "topic {topic} does not schedule records, and you have no access to a topic {delays} that \
             does; run `synod topic create {delays} --config {TARGET}={topic}`, and repeat this command"
        )))
    }

    /// Says what a record with the schedule id has done.
    pub(crate) fn report(&self, has_matched: Option<bool>) {
        let id = self.schedule_id.as_deref().unwrap_or_default();
        complain(&match (has_matched, self.cancel) {
            (Some(true), true) => format!("cancelled the pending record {id}"),
            (Some(true), false) => format!("replaced the pending record {id}"),
            (Some(false), true) => format!("nothing was cancelled: no record {id} is pending"),
            (Some(false), false) => format!("scheduled {id}; no record with this id was pending"),
            (None, _) => format!("below cluster version 8, {id} applies to only one partition"),
        });
    }
}

pub(crate) fn is_scheduled(configs: &[ConfigEntry]) -> bool {
    configs.iter().any(|it| it.name == TARGET && it.value.as_ref().is_some_and(|it| !it.is_empty()))
}

/// What the leaders of a topic's partitions report, by partition.
pub(crate) async fn statuses(admin: &Admin, topic: &Topic) -> BTreeMap<i32, ScheduleStatus> {
    let mut found = BTreeMap::new();
    for leader in topic.partitions.iter().filter_map(|it| it.leader).collect::<BTreeSet<_>>() {
        let reported = admin.schedules(leader).await.unwrap_or_default().into_iter();
        let own = reported.filter(|(place, _)| place.topic == topic.name);
        found.extend(own.map(|(place, status)| (place.partition, status)));
    }
    found
}

pub(crate) fn print_statuses(statuses: &[(i32, &ScheduleStatus)]) -> Result<(), Failure> {
    if statuses.is_empty() {
        return Ok(());
    }
    let due = |ms| match Timestamp::from_millisecond(ms) {
        Ok(time) if time > Timestamp::now() => format!("{time:.0}"),
        Ok(_) => "now".to_owned(),
        Err(_) => format!("@{ms}"),
    };
    let row = |(partition, status): &(i32, &ScheduleStatus)| {
        let late = format!("{:.1} s", status.late_ms as f64 / 1000.0);
        [
            partition.to_string(),
            status.pending.to_string(),
            shown(status.next_due_ms.map(due)),
            late,
        ]
    };
    print("\n")?;
    let rows: Vec<_> = statuses.iter().map(row).collect();
    print_table(["PARTITION", "PENDING", "NEXT-DUE", "LATE"], &rows)?;
    for (partition, status) in statuses {
        if let Some(reason) = &status.blocked {
            complain(&format!("delivery from partition {partition} is blocked: {reason}"));
        }
    }
    Ok(())
}
