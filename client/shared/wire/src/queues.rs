//! The operations on the definitions of queues. Synod's packages share these types; they are not a
//! stable interface.

#![allow(missing_docs, reason = "internal types: what names and types say is not repeated")]

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The cluster version from which a queue is a record of the metadata.
pub const CLUSTER_VERSION: i16 = 9;

/// The topic setting that deletes the records which all groups have finished.
pub const FINISHED_RETENTION: &str = "retention.finished.ms";

pub type Texts = BTreeMap<String, String>;

/// New values by name. `None` removes the value.
pub type Edits = BTreeMap<String, Option<String>>;

/// The dead-letter topic of a queue whose creator names none.
pub fn default_dead_letter_topic(queue: &str) -> String {
    format!("dlq.{queue}")
}

/// As in SQS, the name tells that a queue orders its jobs.
pub fn is_fifo(queue: &str) -> bool {
    queue.ends_with(".fifo")
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueKind {
    /// Created by `synod queue create`.
    #[default]
    Jobs,
    /// Created through the SQS API.
    Standard,
    /// Always ordered by key.
    Fifo,
}

impl QueueKind {
    pub fn name(self) -> &'static str {
        match self {
            QueueKind::Jobs => "jobs",
            QueueKind::Standard => "standard",
            QueueKind::Fifo => "fifo",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicRole {
    Jobs,
    Delayed,
    DeadLetters,
}

impl TopicRole {
    pub fn name(self) -> &'static str {
        match self {
            TopicRole::Jobs => "jobs",
            TopicRole::Delayed => "delayed jobs",
            TopicRole::DeadLetters => "dead letters",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueTopic {
    pub name: String,
    pub role: TopicRole,
    /// It was created for the queue, and can be deleted with it.
    pub owned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDescription {
    pub name: String,
    pub kind: QueueKind,
    /// Those that the client may describe.
    pub topics: Vec<QueueTopic>,
    /// Empty without DescribeConfigs on the group.
    pub tags: Texts,
    #[serde(default)]
    pub is_paused: bool,
}

impl QueueDescription {
    /// The topics whose records are its jobs.
    pub fn job_topics(&self) -> impl Iterator<Item = &String> {
        self.topics.iter().filter(|it| it.role == TopicRole::Jobs).map(|it| &it.name)
    }
}

/// Creates or changes a queue and its topics, all or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueChange {
    pub name: String,
    /// `None`: the queue must exist.
    pub creation: Option<Creation>,
    /// Group configs.
    pub settings: Edits,
    /// The attributes that only the SQS API uses.
    pub attributes: Edits,
    pub tags: Edits,
    /// For the `retention.ms` of its topics. That of a topic which others use is only raised.
    pub retention_ms: Option<u64>,
    pub validate_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Creation {
    /// Added to the queue's topics. Those that are missing are created.
    pub topics: BTreeSet<String>,
    /// The partition count and the settings of such topics.
    pub partitions: Option<i32>,
    pub topic_configs: Texts,
    /// Also creates the topics for delayed jobs.
    pub with_delays: bool,
    /// The queue must not exist, and gets none of the jobs of a deleted queue with its name.
    /// Otherwise it gets the unfinished ones.
    pub is_exclusive: bool,
}

/// Which of its own topics are deleted with a queue. None that another queue reads is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeletionScope {
    NoTopics,
    /// Those of its jobs and its delayed jobs.
    JobTopics,
    AllTopics,
}

/// An operation of OperateCluster. Any broker serves it, and responds with JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueCommand {
    /// Responds with the [`QueueDescription`]s of all queues, or of the one with this name.
    DescribeQueues(Option<String>),
    /// Responds with the [`RecentWorker`]s of the broker that gets the command.
    ListQueueWorkers,
    /// Responds whether the queue continues where a deleted one has stopped.
    ChangeQueue(Box<QueueChange>),
    /// Responds with the names of the deleted topics.
    DeleteQueue {
        name: String,
        scope: DeletionScope,
    },
    UndeleteQueue {
        name: String,
    },
}

/// A client without a share session that has recently received or settled jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentWorker {
    pub queue: String,
    pub protocol: String,
    pub user: String,
    pub host: String,
    pub idle_ms: u64,
}
