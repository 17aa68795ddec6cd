//! Finds a job by its id or its position.
//!
//! There is no index of ids. Most follow from a position, so those are found without reading any
//! record. The others are in a header.

use std::ops::{ControlFlow, Range};

use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::ConsumerRecord;
use synod_wire::job_id::JobId;
use synod_wire::jobs::delay_topic;
use synod_wire::{ErrorCode, partition_for_key};

use super::letter::{is_for_queue, origin};
use super::pending::PendingLetters;
use super::topics;
use crate::inspection::reading::{ranges, records_at, scan};
use crate::reports::JobPosition;
use crate::terminal::output::Failure;
use crate::terminal::progress::Progress;

/// Positions of one partition that are tried before the next partition has its turn.
const ROUND_COUNT: i64 = 1 << 14;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JobName {
    Id(JobId),
    /// The topic may be omitted if the queue has only one.
    Position {
        topic: Option<String>,
        partition: i32,
        offset: i64,
    },
}

impl JobName {
    pub(super) fn parse(text: &str) -> Result<JobName, &'static str> {
        let mut parts = text.trim().rsplitn(3, ':');
        let (last, partition, topic) =
            (parts.next().unwrap_or_default(), parts.next(), parts.next());
        let position = || {
            let (partition, offset) = (partition.unwrap_or("0").parse().ok()?, last.parse().ok()?);
            Some(JobName::Position { topic: topic.map(Into::into), partition, offset })
        };
        let id = || last.parse().ok().filter(|_| last.len() == 36 && partition.is_none());
        id().map(JobName::Id).or_else(position).ok_or(
            "expected the id that sending the job has returned, or a position such as 2:17 or mail:2:17",
        )
    }
}

/// Where a job's record is.
pub(super) enum Found {
    Queued(ConsumerRecord),
    /// In the topic for delayed jobs.
    Delayed(ConsumerRecord),
    /// Only its dead letter is left.
    Letter(ConsumerRecord),
}

pub(super) struct Search<'a> {
    admin: &'a Admin,
    group: &'a str,
    topics: Vec<String>,
    progress: Progress,
    count: u64,
}

impl<'a> Search<'a> {
    pub(super) async fn new(admin: &'a Admin, group: &'a str) -> Result<Search<'a>, Failure> {
        let topics = Vec::from_iter(topics::of(admin, group).await?);
        let progress = Progress::new_if(true, "records searched", None);
        Ok(Search { admin, group, topics, progress, count: 0 })
    }

    pub(super) async fn find(&mut self, name: &JobName) -> Result<Found, Failure> {
        let group = self.group;
        let found = match name {
            JobName::Id(id) => self.by_id(*id).await?,
            JobName::Position { topic, partition, offset } => {
                let sole = self.topics.first().filter(|_| self.topics.len() == 1);
                let topic = topic.as_ref().or(sole).cloned().ok_or_else(|| {
                    Failure::usage(format!(
                        "queue {group} has several topics: write TOPIC:PARTITION:OFFSET"
                    ))
                })?;
                self.by_position(JobPosition { topic, partition: *partition, offset: *offset })
                    .await?
            }
        };
        found.ok_or_else(|| {
            Failure::failed(format!(
                "there is no such job in queue {group}; its record may have been deleted after it \
                 was finished"
            ))
        })
    }

    async fn by_position(&mut self, at: JobPosition) -> Result<Option<Found>, Failure> {
        if self.topics.contains(&at.topic) {
            return Ok(self.record_at(&at, &at.topic).await?.map(Found::Queued));
        }
        let target = self.topics.iter().find(|topic| delay_topic(topic) == at.topic);
        let Some(target) = target else { return Ok(None) };
        let Some(record) = self.record_at(&at, target).await? else { return Ok(None) };
        match JobId::in_headers(&record.headers) {
            // It may have become due.
            Some(id) => self.by_header(id).await,
            None => Ok(Some(Found::Delayed(record))),
        }
    }

    async fn record_at(
        &self,
        at: &JobPosition,
        target: &str,
    ) -> Result<Option<ConsumerRecord>, Failure> {
        let partition = TopicPartition::new(&*at.topic, at.partition);
        let all = ranges(self.admin, &at.topic).await?;
        if !all.iter().any(|(known, offsets)| *known == partition && offsets.contains(&at.offset)) {
            return Ok(None);
        }
        let record = records_at(self.admin, &partition, &[at.offset].into()).await?.pop();
        Ok(record.filter(|record| is_for_queue(record, self.group, target)))
    }

    async fn by_id(&mut self, id: JobId) -> Result<Option<Found>, Failure> {
        for topic in self.topics.clone() {
            if let Some(at) = self.position_of(id, &topic).await?
                && let Some(record) = self.record_at(&at, &topic).await?
            {
                return Ok(Some(Found::Queued(record)));
            }
        }
        self.by_header(id).await
    }

    /// Tries the newest positions of all partitions first.
    async fn position_of(
        &mut self,
        id: JobId,
        topic: &str,
    ) -> Result<Option<JobPosition>, Failure> {
        let topic_id = self.admin.topic(topic).await?.id;
        let mut untried = ranges(self.admin, topic).await?;
        while !untried.is_empty() {
            for (at, Range { start, end }) in &mut untried {
                let (partition, tried) = (at.partition, (*end - ROUND_COUNT).max(*start)..*end);
                *end = tried.start;
                self.count += (tried.end - tried.start).unsigned_abs();
                let has_id = |offset: &i64| {
                    JobId::at(topic_id, partition.cast_unsigned(), offset.cast_unsigned()) == id
                };
                if let Some(offset) = tried.rev().find(has_id) {
                    return Ok(Some(JobPosition { topic: topic.into(), partition, offset }));
                }
                self.progress.show(self.count);
                tokio::task::yield_now().await;
            }
            untried.retain(|(_, offsets)| !offsets.is_empty());
        }
        Ok(None)
    }

    /// The job's latest form. The order is that in which a job moves, so none is missed.
    async fn by_header(&mut self, id: JobId) -> Result<Option<Found>, Failure> {
        let group = self.group;
        let has_id = |record: &ConsumerRecord| JobId::in_headers(&record.headers) == Some(id);
        let mut delayed = None;
        for topic in self.topics.clone() {
            let is_it =
                |record: &ConsumerRecord| has_id(record) && is_for_queue(record, group, &topic);
            delayed = self.last_in(&delay_topic(&topic), &is_it).await?.or(delayed);
            if let Some(record) = self.last_in(&topic, &is_it).await? {
                return Ok(Some(Found::Queued(record)));
            }
        }
        let letter = self.pending_letter(&has_id).await?;
        Ok(letter.map(Found::Letter).or(delayed.map(Found::Delayed)))
    }

    async fn last_in(
        &mut self,
        topic: &str,
        is_wanted: &dyn Fn(&ConsumerRecord) -> bool,
    ) -> Result<Option<ConsumerRecord>, Failure> {
        let code = self.admin.topic(topic).await.err().and_then(|error| error.code());
        if code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            return Ok(None);
        }
        self.last_among(ranges(self.admin, topic).await?, is_wanted).await
    }

    /// The latest copy that a retry or a redrive has made of a job.
    pub(super) async fn redriven(
        &mut self,
        job: &ConsumerRecord,
        id: JobId,
    ) -> Result<Option<ConsumerRecord>, Failure> {
        let mut later = ranges(self.admin, &job.topic).await?;
        let moved = job.key.as_ref().map(|key| partition_for_key(key, later.len() as u32));
        later.retain_mut(|(at, offsets)| {
            if at.partition == job.partition {
                offsets.start = offsets.start.max(job.offset + 1);
            }
            at.partition == job.partition || moved == Some(at.partition.cast_unsigned())
        });
        // A key only ever moves away from its first partition.
        later.sort_by_key(|(at, _)| at.partition != job.partition);
        let group = self.group;
        let is_copy = |record: &ConsumerRecord| {
            JobId::in_headers(&record.headers) == Some(id)
                && is_for_queue(record, group, &job.topic)
        };
        self.last_among(later, &is_copy).await
    }

    async fn last_among(
        &mut self,
        ranges: Vec<(TopicPartition, Range<i64>)>,
        is_wanted: &dyn Fn(&ConsumerRecord) -> bool,
    ) -> Result<Option<ConsumerRecord>, Failure> {
        let mut last = None;
        for (at, offsets) in ranges {
            let mut visit = |record| {
                self.count += 1;
                self.progress.show(self.count);
                if is_wanted(&record) {
                    last = Some(record);
                }
                ControlFlow::Continue(())
            };
            scan(self.admin, &at, offsets, &mut visit).await?;
        }
        Ok(last)
    }

    /// A dead letter of the queue that is neither retried nor discarded.
    pub(super) async fn pending_letter(
        &mut self,
        is_wanted: &dyn Fn(&ConsumerRecord) -> bool,
    ) -> Result<Option<ConsumerRecord>, Failure> {
        let group = self.group;
        for topic in PendingLetters::topics(self.admin, group).await? {
            let pending = PendingLetters::load(self.admin, group, &topic).await?;
            let is_it = |letter: &ConsumerRecord| {
                origin(letter, group).is_some()
                    && is_wanted(letter)
                    && pending.get(&letter.partition).is_none_or(|it| it.contains(letter))
            };
            if let Some(letter) = self.last_in(&topic, &is_it).await? {
                return Ok(Some(letter));
            }
        }
        Ok(None)
    }
}

#[test]
fn job_is_named_by_a_uuid_or_a_position() {
    let at = |topic: Option<&str>, partition, offset| {
        Some(JobName::Position { topic: topic.map(Into::into), partition, offset })
    };
    let id = JobId::new(17);
    for (text, expected) in [
        ("17", at(None, 0, 17)),
        (" 2:17 ", at(None, 2, 17)),
        ("mail.delayed:2:17", at(Some("mail.delayed"), 2, 17)),
        (&id.to_string(), Some(JobName::Id(id))),
        ("abc", None),
        ("mail:17", None),
        ("", None),
    ] {
        assert_eq!(JobName::parse(text).ok(), expected, "{text}");
    }
}
