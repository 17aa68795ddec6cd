//! Deleted topics that Synod can still restore. These types travel as JSON in OperateCluster.

use serde::{Deserialize, Serialize};

/// A request about deleted topics. Ids are in Kafka's text form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DeletedTopicsCommand {
    /// Lists those of one name, or all. The response is a list of [`DeletedTopic`].
    ListDeletedTopics(Option<String>),
    /// Restores one.
    UndeleteTopic {
        /// The topic's id.
        id: String,
        /// Whether to delete a topic that has taken its name.
        replace: bool,
    },
    /// Erases the one with this id.
    PurgeTopic(String),
}

/// A deleted topic that can be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DeletedTopic {
    /// The name that it had.
    pub name: String,
    /// Its id.
    pub id: String,
    /// The number of its partitions.
    pub partitions: usize,
    /// Bytes of the partitions that the responding broker leads.
    pub size: Option<u64>,
    /// When it was deleted, in Unix milliseconds.
    pub deleted_ms: i64,
    /// When it expires, in Unix milliseconds. A disk that is low on space purges it earlier.
    pub expires_ms: i64,
    /// Whether another topic has its name now.
    pub name_taken: bool,
}
