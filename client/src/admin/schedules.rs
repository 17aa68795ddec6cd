//! The state of scheduled delivery.

use serde::{Deserialize, Serialize};

use super::Admin;
use super::quorum::read;
use crate::Error;
use crate::cluster::TopicPartition;

/// Scheduled delivery on one partition of a topic with `schedule.target`.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for (partition, status) in admin.schedules(1).await? {
///     println!("{partition}: {} pending", status.pending);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleStatus {
    /// Records that are neither delivered nor cancelled.
    pub pending: u64,
    /// When the next record is due, in Unix milliseconds; 0 for at once.
    pub next_due_ms: Option<i64>,
    /// For how long due records have been waiting.
    pub late_ms: u64,
    /// Why due records are not delivered.
    pub blocked: Option<String>,
}

#[derive(Deserialize)]
struct Reported {
    #[serde(default)]
    schedule: Option<ScheduleStatus>,
}

impl Admin {
    /// The scheduled partitions that a broker leads. It needs Describe on the cluster.
    ///
    /// # Errors
    /// The broker did not respond, or is not a Synod broker.
    pub async fn schedules(
        &self,
        broker: i32,
    ) -> Result<Vec<(TopicPartition, ScheduleStatus)>, Error> {
        let mut found = Vec::new();
        for (partition, text) in self.replica_reports(broker).await? {
            // A broker may have tens of thousands of other replicas.
            if text.starts_with('{') && !text.contains("\"schedule\"") {
                continue;
            }
            let reported: Reported = read(&text)?;
            found.extend(reported.schedule.map(|status| (partition, status)));
        }
        Ok(found)
    }
}
