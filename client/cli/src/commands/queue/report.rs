//! Acknowledges a job that has ended, and reports what becomes of it.

use std::cell::Cell;

use serde::Serialize;
use synod_client::admin::Admin;
use synod_client::consumer::{Acknowledgement, ShareConsumer, ShareRecord};
use synod_wire::ErrorCode;
use synod_wire::jobs::{Command, Queue, UNLIMITED_DELIVERIES};

use super::job::Ended;
use super::settings::DEAD_LETTER_TOPIC;
use crate::terminal::output::{Failure, complain, print};

/// What `--json` prints for each job.
#[derive(Serialize)]
struct Report {
    topic: String,
    partition: i32,
    offset: i64,
    delivery_count: i16,
    outcome: &'static str,
    /// For a job that has failed, if the worker may read the group's configs.
    next: Option<Next>,
    exit_code: Option<i32>,
    signal: Option<i32>,
    duration_ms: u128,
    /// Why the broker did not confirm the outcome.
    error: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Next {
    Retry,
    DeadLetter,
    Dropped,
}

#[derive(Clone, Copy)]
pub(super) struct Reporter<'a> {
    pub(super) admin: &'a Admin,
    pub(super) consumer: &'a ShareConsumer,
    pub(super) group: &'a str,
    /// Whether the cluster keeps a job's error.
    pub(super) notes_errors: bool,
    /// Cleared by a denial, so that the audit log does not get one for each failed job.
    pub(super) reads_configs: &'a Cell<bool>,
    pub(super) is_json: bool,
}

impl Reporter<'_> {
    pub(super) async fn finish(self, record: ShareRecord, ended: Ended) -> Result<(), Failure> {
        let kind = ended.acknowledgement();
        let (outcome, next) = match kind {
            Acknowledgement::Accept => ("accepted", None),
            Acknowledgement::Reject => ("rejected", self.prepare(&record, &ended).await),
            _ => ("released", self.prepare(&record, &ended).await),
        };
        let error = self.consumer.acknowledge(&record, kind).await.err().map(|it| it.to_string());
        if self.is_json {
            let report = Report {
                topic: record.topic.to_string(),
                partition: record.partition,
                offset: record.offset,
                delivery_count: record.delivery_count,
                outcome,
                next,
                exit_code: ended.exit_code,
                signal: ended.signal,
                duration_ms: ended.duration.as_millis(),
                error,
            };
            return print(&(serde_json::to_string(&report).map_err(Failure::failed)? + "\n"));
        }
        let cause = if kind == Acknowledgement::Reject { outcome } else { "no delivery is left" };
        let result = match (error, next) {
            (Some(error), _) => {
                format!("the acknowledgement failed, so the job may run again: {error}")
            }
            _ if kind == Acknowledgement::Accept => return Ok(()),
            (_, Some(Next::Retry)) => "released for another delivery".into(),
            (_, Some(Next::DeadLetter)) => format!("{cause}, so it is now a dead letter"),
            (_, Some(Next::Dropped)) => {
                format!("{cause}; dropped, as the queue has no dead-letter topic")
            }
            _ if kind == Acknowledgement::Reject => outcome.into(),
            _ => "released, unless this was its last delivery".into(),
        };
        complain(&format!("{}: {ended}; {result}", name(&record)));
        Ok(())
    }

    /// Finds out what becomes of a failed job, and passes its error on.
    async fn prepare(self, record: &ShareRecord, ended: &Ended) -> Option<Next> {
        let next = self.next(record, ended.acknowledgement()).await;
        if self.notes_errors && next != Some(Next::Dropped) {
            let note = Command::NoteJobError {
                queue: Queue { group: self.group.into(), topic: record.topic.to_string() },
                partition: record.partition.cast_unsigned(),
                offset: record.offset.cast_unsigned(),
                error: format!("{ended}: {}", ended.stderr).trim_end_matches([':', ' ']).into(),
            };
            // The acknowledgement then fails too, and that is reported.
            let _ = self.admin.job_command::<u64>(&record.topic, &note).await;
        }
        next
    }

    async fn next(self, record: &ShareRecord, kind: Acknowledgement) -> Option<Next> {
        self.reads_configs.get().then_some(())?;
        let configs = self.admin.group_configs(self.group).await;
        let code = configs.as_ref().err().and_then(|error| error.code());
        self.reads_configs.set(code != Some(ErrorCode::GROUP_AUTHORIZATION_FAILED));
        let configs = configs.ok()?;
        let config = |name| configs.iter().find(|it| it.name == name)?.value.as_ref();
        let limit: u16 = config("share.delivery.count.limit")?.parse().ok()?;
        let is_last =
            limit != UNLIMITED_DELIVERIES && record.delivery_count.cast_unsigned() >= limit;
        Some(match config(DEAD_LETTER_TOPIC) {
            _ if kind != Acknowledgement::Reject && !is_last => Next::Retry,
            Some(topic) if !topic.is_empty() => Next::DeadLetter,
            _ => Next::Dropped,
        })
    }
}

pub(super) fn name(record: &ShareRecord) -> String {
    let ShareRecord { record, delivery_count, .. } = record;
    let (topic, partition, offset) = (&record.topic, record.partition, record.offset);
    format!("{topic}-{partition}, offset {offset}, delivery {delivery_count}")
}
