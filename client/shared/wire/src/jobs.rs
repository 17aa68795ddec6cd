//! Queue operations that need no share session. Synod's packages share these types; they are not a
//! stable interface.

#![allow(missing_docs, reason = "internal types: what names and types say is not repeated")]

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::batch::Record;
use crate::{ErrorCode, Str};

/// The cluster version from which brokers serve these operations.
pub const CLUSTER_VERSION: i16 = 8;

/// The delivery limit that stands for no limit. Delivery counts stop rising at it.
pub const UNLIMITED_DELIVERIES: u16 = i16::MAX as u16;

/// The longest lock, and the longest delay of a released job: 12 hours.
pub const MAX_LOCK_MS: u64 = 43_200_000;

/// Synod's acknowledge type for a record that no worker has begun. The delivery is not counted.
pub const ACKNOWLEDGE_UNUSED: i8 = 100;

/// The header by which a repeated job is recognized.
pub const DEDUPLICATION_ID: &str = "synod-deduplication-id";

/// The header of a job that is for only one of its topic's queues. See [`Queue::address`].
pub const ADDRESS: &str = "synod-queue";

/// The prefix of the headers that the broker adds to a dead letter.
pub const DEAD_LETTER_PREFIX: &str = "__dlq.errors.";

/// The scheduled topic that holds the delayed jobs of a queue's topic.
pub fn delay_topic(topic: &str) -> String {
    format!("{topic}.delayed")
}

/// A share group, and one of its topics.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Queue {
    pub group: String,
    pub topic: String,
}

impl Queue {
    /// The queue whose group and topic have the same name.
    pub fn named(name: &str) -> Queue {
        Queue { group: name.into(), topic: name.into() }
    }

    /// The value of the header [`ADDRESS`]. It names the topic, so that it has no effect on a copy
    /// of the record in another topic, such as a dead letter.
    pub fn address(&self) -> String {
        format!("{}/{}", self.topic, self.group)
    }

    /// Whether a record of this topic with this address is for another queue.
    pub fn skips(&self, address: &[u8]) -> bool {
        let group =
            address.strip_prefix(self.topic.as_bytes()).and_then(|it| it.strip_prefix(b"/"));
        group.is_some_and(|group| group != self.group.as_bytes())
    }
}

#[derive(Clone, Debug, Default)]
pub struct NewJob {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Str, Option<Bytes>)>,
    pub delay_ms: u64,
    /// The job is dropped if its partition got one with this id in the last five minutes.
    pub deduplication_id: Option<String>,
}

/// A stored job. For a repeated deduplication id, it is the first one.
#[derive(Clone, Debug)]
pub struct Sent {
    /// A UUID.
    pub id: String,
    pub offset: u64,
}

#[derive(Clone, Debug, Default)]
pub struct ReceiveOptions {
    pub max_count: u16,
    /// `None`: the group's lock duration.
    pub lock_ms: Option<u64>,
    pub wait_ms: u64,
    /// A receive with the id of a recent one gets the jobs that this still holds.
    pub attempt_id: Option<u64>,
    /// In an ordered queue, a job may come with its successors. The worker keeps their order.
    pub takes_runs: bool,
    /// Keys and values that name a schema become JSON.
    pub decodes: bool,
}

/// A locked job.
#[derive(Clone, Debug)]
pub struct Job {
    /// A UUID that stays the same through a delay and in the dead-letter topic.
    pub id: String,
    pub receipt: String,
    pub delivery_count: u16,
    pub partition: u32,
    pub record: Record,
}

/// What a worker does with a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Accept,
    /// Without a delay, the group's backoff applies.
    Release {
        delay_ms: Option<u64>,
        error: Option<String>,
    },
    Reject {
        error: Option<String>,
    },
    /// The lock lasts this long from now; `None`: the group's lock duration.
    Extend {
        lock_ms: Option<u64>,
    },
    /// As `Accept`. In an unordered queue it also applies after a later delivery.
    Delete,
    /// The job has not reached the worker, so its delivery is not counted.
    Unused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReceiptError {
    #[error("the receipt is malformed, or this queue has not issued it")]
    Invalid,
    #[error("the receipt is out of date: the job was delivered again")]
    Superseded,
    #[error("the job's lock has expired")]
    Expired,
    #[error("the job is finished, or is a dead letter")]
    Finished,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JobError {
    #[error("queue {0} does not exist; create it with `synod queue create`")]
    NoQueue(String),
    /// The text names the missing permission.
    #[error("{1}")]
    Denied(ErrorCode, String),
    #[error("{0}")]
    Invalid(String),
    /// A request for which Kafka has a more exact code than `INVALID_REQUEST`.
    #[error("{1}")]
    Rejected(ErrorCode, String),
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// A quota or a memory limit is reached.
    #[error("{0}")]
    Throttled(String),
    /// The operation may have been carried out.
    #[error("{0}")]
    Unavailable(String),
}

impl JobError {
    /// The nearest of Kafka's error codes.
    pub fn code(&self) -> ErrorCode {
        match self {
            JobError::NoQueue(_) => ErrorCode::GROUP_ID_NOT_FOUND,
            JobError::Denied(code, _) | JobError::Rejected(code, _) => *code,
            JobError::Invalid(_) => ErrorCode::INVALID_REQUEST,
            JobError::Receipt(_) => ErrorCode::INVALID_RECORD_STATE,
            JobError::Throttled(_) => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            JobError::Unavailable(_) => ErrorCode::REQUEST_TIMED_OUT,
        }
    }
}

pub type JobFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, JobError>> + 'a>>;

/// One result for each entry of a request.
pub type Each<T> = Vec<Result<T, JobError>>;

/// The queues of a cluster, as one user may access them.
pub trait Jobs {
    /// Appends each job exactly once, also across a failover. Jobs with one key keep their order.
    fn send<'a>(&'a self, queue: &'a Queue, jobs: Vec<NewJob>) -> JobFuture<'a, Each<Sent>>;

    /// Locks jobs. While it waits for one, the future may be dropped without any effect.
    fn receive<'a>(&'a self, queue: &'a Queue, options: ReceiveOptions) -> JobFuture<'a, Vec<Job>>;

    /// Applies an outcome to the job of each receipt.
    fn settle<'a>(
        &'a self,
        queue: &'a Queue,
        outcomes: Vec<(String, Outcome)>,
    ) -> JobFuture<'a, Each<()>>;
}

/// The queues for an authenticated user with their groups, or for an anonymous client, at an
/// address.
pub type JobsOf = Arc<dyn Fn(Option<&str>, &[String], IpAddr) -> Box<dyn Jobs> + Send + Sync>;

/// An operation of OperateCluster. Any broker serves it, and responds with JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Drops all jobs, and responds with [`Purged`].
    PurgeQueue { queue: Queue },
    /// Responds with the [`PurgePlan`] for the present jobs.
    PlanPurge { queue: Queue },
    /// Drops the jobs of a plan and no later ones, and responds with [`Purged`].
    ApplyPurge { queue: Queue, ends: TopicEnds },
    /// Responds with the ranges of offsets that are not finished.
    ListUnfinished { queue: Queue, partition: u32 },
    /// Responds with a [`JobProgress`] for each offset.
    DescribeJobs { queue: Queue, partition: u32, offsets: Vec<u64> },
    /// Finishes a job unless a worker holds it. Responds whether it has done that.
    CancelJob { queue: Queue, partition: u32, offset: u64 },
    /// Ends a job's backoff.
    RunJob { queue: Queue, partition: u32, offset: u64 },
    /// Makes all locks expire, and ends all backoffs.
    EndTimers { queue: Queue, partition: u32 },
    /// Finishes records without a delivery, and responds with their number.
    FinishJobs { queue: Queue, partition: u32, offsets: Range<u64> },
    /// Acknowledges for a member whose session has ended. A batch has its first offset, its last
    /// offset and its type.
    AcknowledgeJobs { queue: Queue, partition: u32, member: String, batches: Vec<(i64, i64, i8)> },
    /// Notes why a locked job has failed.
    NoteJobError { queue: Queue, partition: u32, offset: u64, error: String },
    /// Responds with the partitions in which a schedule id is pending.
    FindScheduled { topic: String, id: Vec<u8> },
    /// Responds with a [`Schedule`].
    ListScheduled { topic: String, selection: Selection },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    Delayed,
    Waiting,
    Running,
    Retrying,
    Dead,
    /// Accepted, cancelled or expired, or a dead letter that is no longer pending.
    #[default]
    Finished,
}

impl JobState {
    pub fn name(self) -> &'static str {
        ["delayed", "waiting", "running", "retrying", "dead", "finished"][self as usize]
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobProgress {
    pub state: JobState,
    /// Its deliveries so far. Unknown once it is finished.
    pub attempts: Option<u16>,
    /// When its delay, its lock or its backoff ends.
    pub until_ms: Option<i64>,
    /// The member that holds it. A worker without a session has no name.
    pub worker: Option<String>,
    /// The last one that a worker has reported.
    pub error: Option<String>,
}

/// Pending records of a scheduled topic. The encoding is part of the protocol between brokers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Selection {
    /// Those that are due first.
    Earliest {
        count: u16,
    },
    Id(Vec<u8>),
    At {
        partition: u32,
        offset: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Pending {
    pub due_ms: u64,
    pub partition: u32,
    pub offset: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Schedule {
    /// In the order of their due times.
    pub records: Vec<Pending>,
    /// The broker's clock after it has found them.
    pub now_ms: u64,
    pub is_paused: bool,
}

/// The numbers of jobs that a purge has dropped.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Purged {
    pub jobs: u64,
    pub delayed: u64,
}

/// The end offset of each partition, by the id of its topic.
pub type TopicEnds = BTreeMap<String, Vec<u64>>;

/// What a purge would drop.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PurgePlan {
    pub counts: Purged,
    /// Of the queue's topic, and of that with its delayed jobs.
    pub ends: TopicEnds,
}

/// An operation of OperateCluster. The response lists the [`AccessKey`]s that it concerns.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyCommand {
    CreateAccessKey { user: String },
    ListAccessKeys,
    DeleteAccessKey { id: String },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AccessKey {
    pub id: String,
    pub user: String,
    pub created_ms: i64,
    /// Only when the key is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}
