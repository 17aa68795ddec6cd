//! Compaction progress of compacted topics.

use serde::{Deserialize, Serialize};

use super::Admin;
use super::quorum::read;
use crate::Error;
use crate::cluster::TopicPartition;

/// Compaction progress of one replica of a compacted topic.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for (partition, compaction) in admin.compactions(1).await? {
///     println!("{partition}: {} % to be gone over", compaction.dirty_percent);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaCompaction {
    /// Before this offset only the last record of each key is left.
    pub end: u64,
    /// When the last compaction started, in Unix milliseconds; `None` if there has been none.
    pub time_ms: Option<i64>,
    /// Percentage of the compactable data that has not been compacted yet.
    pub dirty_percent: u8,
}

#[derive(Deserialize)]
struct Reported {
    #[serde(default)]
    compaction: Option<ReplicaCompaction>,
}

impl Admin {
    /// Returns the compaction progress of one broker's replicas of compacted topics.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let compacted = admin.compactions(2).await?;
    /// println!("broker 2 has {} compacted replicas", compacted.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The broker did not respond, rejected the request, or is not a Synod broker.
    pub async fn compactions(
        &self,
        broker: i32,
    ) -> Result<Vec<(TopicPartition, ReplicaCompaction)>, Error> {
        let told = self.replica_reports(broker).await?;
        let mut found = Vec::new();
        for (partition, text) in told {
            let reported: Reported = read(&text)?;
            found.extend(reported.compaction.map(|compaction| (partition, compaction)));
        }
        Ok(found)
    }
}
