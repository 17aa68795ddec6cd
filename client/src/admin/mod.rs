//! Administration: topics, settings, records, the cluster itself.
//!
//! ```no_run
//! use synod_client::{ClientConfig, Cluster};
//! use synod_client::admin::{Admin, NewTopic};
//!
//! # async fn example() -> Result<(), synod_client::Error> {
//! let admin = Admin::new(Cluster::connect(ClientConfig::new(["127.0.0.1:9092"])).await?);
//! admin.create_topic(NewTopic::new("orders").partitions(3)).await?;
//! for topic in admin.topics().await? {
//!     println!("{} has {} partitions", topic.name, topic.partitions.len());
//! }
//! # Ok(())
//! # }
//! ```

mod acls;
mod broker_settings;
mod cluster;
mod compaction;
mod configs;
mod deleted_topics;
mod group_configs;
mod groups;
mod hanging;
mod jobs;
mod kv;
mod lag;
mod leaders;
mod mirrors;
mod operations;
mod quorum;
mod quotas;
mod reassignments;
mod records;
mod schedules;
mod share_groups;
mod topics;
mod transactions;
mod users;

pub use broker_settings::BrokerSetting;
pub use cluster::{ClusterDescription, LogDir, ReplicaSize};
pub use compaction::ReplicaCompaction;
pub use configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use group_configs::GroupConfigEntry;
pub use groups::{GroupDescription, GroupMember, ListedGroup, ReachableGroups};
pub use hanging::HangingTransaction;
pub use lag::PartitionLag;
pub use quorum::{Ballot, RegisteredBroker, ReplicaFault, ReplicaRole, ReplicaStatus};
pub use quotas::QuotaEntity;
pub use reassignments::Reassignment;
pub use schedules::ScheduleStatus;
pub use share_groups::{ShareCounts, ShareOffset};
pub use synod_wire::deleted_topics::DeletedTopic;
pub use synod_wire::health::{MajorityLost, MetadataFault};
pub use synod_wire::messages::operate_cluster::{
    ClusterOperation, Loss, Outlook, PlannedMove, Remains,
};
use synod_wire::{ErrorCode, Request, Str};
use tokio::time::sleep;
pub use topics::{CreatedTopic, NewTopic};
pub use transactions::{ListedTransaction, TransactionDescription};
pub use users::User;

use crate::{Cluster, Error};

/// Administers a cluster. Cheap to clone.
///
/// Read operations are retried until the operation timeout. Changes are retried only if they
/// certainly had no effect: after an [`Error::Timeout`] or [`Error::Disconnected`], check whether
/// the change was applied before repeating it. Reads that follow a change go to the broker that
/// acknowledged it, so they show the change.
///
/// ```no_run
/// use synod_client::admin::{Admin, NewTopic};
/// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
/// let admin = Admin::new(cluster);
/// admin.create_topic(NewTopic::new("orders").partitions(6)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Admin {
    cluster: Cluster,
}

impl Admin {
    /// Creates an admin client for this cluster.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster }
    }

    /// The cluster that is administered.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Milliseconds that a broker may take to carry out a change.
    fn timeout_ms(&self) -> i32 {
        let timeout = self.cluster.config().request_timeout;
        // The broker times out slightly before the client, so its response can give the reason.
        i32::try_from((timeout - timeout / 10).as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends a change to the controller. `check` extracts request-level errors from the response.
    async fn change<R: Request>(
        &self,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        let attempt = || async {
            let connection = self.cluster.controller().await?;
            let controller = self.cluster.metadata().controller();
            let answer = tokio::select! {
                answer = connection.send(request) => answer,
                () = self.lost(controller) => Err(Error::Disconnected {
                    address: connection.address().into(),
                    reason: "the broker is not responding and has left the cluster".into(),
                }),
            };
            self.cluster.prefer_controller();
            match answer {
                Ok(response) => {
                    check(&response)?;
                    Ok(Ok(response))
                }
                // The change may have been applied, so it must not be retried automatically.
                Err(error) => Ok(Err(error)),
            }
        };
        self.cluster.retry(attempt).await?
    }

    /// Returns once the metadata no longer lists `controller` as a live broker. Polls only after
    /// the response is overdue. A different controller id in the metadata proves nothing, because
    /// Apache Kafka reports an arbitrary broker as the controller.
    async fn lost(&self, controller: Option<i32>) {
        let mut pause = self.cluster.config().suspect_after;
        loop {
            sleep(pause).await;
            // If the refresh fails, keep waiting for the request in flight.
            let known = self.cluster.refresh_metadata().await;
            if let (Ok(known), Some(id)) = (known, controller)
                && known.broker(id).is_none()
            {
                return;
            }
            pause = pause.saturating_mul(2);
        }
    }

    /// Sends a read-only request to any broker, with retries.
    async fn ask<R: Request>(
        &self,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        let attempt = || async {
            let response = self.cluster.ask_any(request).await?;
            check(&response)?;
            Ok(response)
        };
        self.cluster.retry(attempt).await
    }
}

/// Extracts the result from the response to a single-item request.
fn only<T>(items: Vec<T>, what: &str) -> Result<T, Error> {
    items.into_iter().next().ok_or_else(|| {
        let code = ErrorCode::UNKNOWN_SERVER_ERROR;
        Error::broker(code, what, Some("the broker's response is empty"))
    })
}

/// Converts a response's error code and message to a `Result`.
fn answered(what: &str, code: ErrorCode, message: &Option<Str>) -> Result<(), Error> {
    // Kafka quotes the whole request in the message of this error.
    let is_quote = |text: &str| {
        code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED && !text.contains("lacks the permission")
    };
    let message = message.as_deref().filter(|text| !is_quote(text));
    Error::check(code, || what.to_owned(), message)
}
