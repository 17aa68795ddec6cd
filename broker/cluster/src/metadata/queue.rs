//! The definition of a queue: a share group with its settings and its topics.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_wire::queues::{QueueKind, Texts};

use super::image::ConfigMap;
use super::queue_configs::{DEAD_LETTER_TOPIC, SQS_ATTRIBUTES, SQS_TAGS};
use super::{TopicId, TopicImage};

/// A queue. Its name is the id of its share group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueImage {
    pub name: String,
    pub kind: QueueKind,
    /// The topics whose records are its jobs. They need not exist.
    pub topics: BTreeSet<String>,
    /// The topics that were created for its jobs and dead letters. It only uses the others.
    pub owned: BTreeSet<TopicId>,
    /// Its earlier dead-letter topics, which may still hold dead letters. Release 0.4 ignores them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_dead_letter_topics: BTreeSet<String>,
    /// Group configs, in the canonical form of their types.
    pub settings: ConfigMap,
    /// The attributes that only the SQS API uses.
    #[serde(default, skip_serializing_if = "Texts::is_empty")]
    pub attributes: Texts,
    #[serde(default, skip_serializing_if = "Texts::is_empty")]
    pub tags: Texts,
    /// The latest tasks that move its jobs to other queues, the newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<MoveTask>,
}

impl QueueImage {
    /// What Kafka's API shows as the group's configs. Attributes and tags are JSON objects there.
    #[must_use]
    pub fn group_configs(&self) -> ConfigMap {
        let mut configs = self.settings.clone();
        for (name, texts) in [(SQS_ATTRIBUTES, &self.attributes), (SQS_TAGS, &self.tags)] {
            if !texts.is_empty() {
                configs.insert(name.into(), serde_json::json!(texts).to_string());
            }
        }
        configs
    }

    /// The reverse of [`QueueImage::group_configs`]. Malformed JSON stands for an empty object.
    pub fn set_group_configs(&mut self, mut configs: ConfigMap) {
        let mut take = |name| serde_json::from_str(&configs.remove(name)?).ok();
        self.attributes = take(SQS_ATTRIBUTES).unwrap_or_default();
        self.tags = take(SQS_TAGS).unwrap_or_default();
        self.settings = configs;
    }

    #[must_use]
    pub fn dead_letter_topic(&self) -> Option<&String> {
        self.settings.get(DEAD_LETTER_TOPIC).filter(|it| !it.is_empty())
    }

    /// All topics that may hold its dead letters. The current one is the last.
    pub fn dead_letter_topics(&self) -> impl Iterator<Item = &String> {
        self.former_dead_letter_topics.iter().chain(self.dead_letter_topic())
    }

    #[must_use]
    pub fn owns(&self, topic: &TopicImage) -> bool {
        self.owned.contains(&topic.id)
    }

    /// An estimate of its memory.
    pub(super) fn size(&self) -> u64 {
        let pairs = [&self.settings, &self.attributes, &self.tags].into_iter().flatten();
        let texts = pairs.flat_map(|(name, value)| [name, value]).chain(&self.topics);
        let texts = texts.chain(&self.former_dead_letter_topics);
        let size: usize = texts.map(|text| 32 + text.len()).sum();
        (size + self.name.len() + 512 * (1 + self.moves.len())) as u64
    }
}

/// A deleted queue, which can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedQueue {
    pub queue: Arc<QueueImage>,
    pub deleted_ms: i64,
    /// The topics that were deleted with it. The coordinator keeps the group's states of these.
    pub topics: Vec<TopicId>,
    /// For each partition of its other topics.
    pub progress: BTreeMap<TopicId, Vec<Progress>>,
    /// DeleteGroups has left the group's configs, and no request has changed them since.
    pub has_left_configs: bool,
}

impl DeletedQueue {
    /// An estimate of its memory.
    #[must_use]
    pub fn size(&self) -> u64 {
        let sizes = self.progress.values().flatten().map(|it| 32 + 16 * it.finished.len() as u64);
        self.queue.size() + sizes.sum::<u64>()
    }
}

/// How far a queue had come in a partition when it was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Ascending. Later ranges may be missing if there were very many.
    pub finished: Vec<Range<u64>>,
    /// The high watermark.
    pub end: u64,
}

/// SQS's task that moves the messages of a dead-letter queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveTask {
    pub id: String,
    /// `None`: each message returns to the queue that it came from.
    pub destination: Option<String>,
    /// The most messages in a second.
    pub rate: Option<u64>,
    /// It has the permissions and the quotas of this client.
    pub user: String,
    pub host: IpAddr,
    pub started_ms: i64,
    /// It ends after so many messages, or when none is left.
    pub total_count: u64,
    pub moved_count: u64,
    pub status: MoveStatus,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveStatus {
    Running,
    Cancelling,
    Cancelled,
    Completed,
    Failed(String),
}

impl MoveStatus {
    #[must_use]
    pub fn is_active(&self) -> bool {
        matches!(self, MoveStatus::Running | MoveStatus::Cancelling)
    }
}
