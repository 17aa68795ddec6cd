//! How far compacted topics are compacted.

use serde::{Deserialize, Serialize};

use super::Admin;
use super::quorum::read;
use crate::Error;
use crate::cluster::TopicPartition;

/// How far one replica of a compacted topic has dropped outdated records.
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
    /// When that was last begun, in milliseconds since 1970; `None`: never.
    pub time_ms: Option<i64>,
    /// The share of what could be compacted that is not.
    pub dirty_percent: u8,
}

#[derive(Deserialize)]
struct Reported {
    #[serde(default)]
    compaction: Option<ReplicaCompaction>,
}

impl Admin {
    /// How far one broker's replicas of compacted topics are.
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
    /// What kept the broker from answering, or that it is not one of Synod's.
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
