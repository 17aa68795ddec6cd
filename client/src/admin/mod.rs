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
#[cfg(feature = "cli")]
mod broker_settings;
mod cluster;
mod compaction;
mod configs;
mod deleted_topics;
mod group_configs;
mod groups;
mod hanging;
#[cfg(feature = "cli")]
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

use synod_wire::{ErrorCode, Request, Str};
use tokio::time::sleep;

use crate::{Cluster, Error};

#[cfg(feature = "cli")]
pub(crate) use broker_settings::BrokerSetting;
pub use cluster::{ClusterDescription, LogDir, ReplicaSize};
pub use compaction::ReplicaCompaction;
pub use configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
pub use group_configs::GroupConfigEntry;
pub use groups::{GroupDescription, GroupMember, ListedGroup, ReachableGroups};
pub use hanging::HangingTransaction;
pub use lag::PartitionLag;
#[cfg(feature = "cli")]
pub(crate) use quorum::BrokerStatus;
/// The former name of [`ReplicaFault`].
pub use quorum::ReplicaFault as ReplicaTrouble;
/// The former name of [`ReplicaStatus`].
pub use quorum::ReplicaStatus as ReplicaStanding;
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
pub use topics::{CreatedTopic, NewTopic};
pub use transactions::{ListedTransaction, TransactionDescription};
pub use users::User;

/// Administers a cluster. Cheap to clone.
///
/// Operations that only read are retried for the whole operation time-out. Those that change
/// something are retried only while it is certain that they did nothing: after an
/// [`Error::Timeout`] or [`Error::Disconnected`] look first what happened. Reads that follow a
/// change go to the broker that acknowledged it, so they show the change.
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
    /// Administers this cluster.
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
        // The broker gives up a little before us, so that its answer says why.
        i32::try_from((timeout - timeout / 10).as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends a change to the controller; `check` finds errors in the answer that concern the whole.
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
                // It may have been carried out: not to be repeated blindly.
                Err(error) => Ok(Err(error)),
            }
        };
        self.cluster.retry(attempt).await?
    }

    /// Returns once the cluster no longer counts `controller` among its live brokers. Asks only
    /// when an answer has been long in coming. That another broker is named as controller says
    /// nothing: Apache Kafka names any.
    async fn lost(&self, controller: Option<i32>) {
        let mut pause = self.cluster.config().suspect_after;
        loop {
            sleep(pause).await;
            // If nobody answers now, the request in flight is all there is.
            let known = self.cluster.refresh_metadata().await;
            if let (Ok(known), Some(id)) = (known, controller)
                && known.broker(id).is_none()
            {
                return;
            }
            pause = pause.saturating_mul(2);
        }
    }

    /// Sends a question to any broker.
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

/// The only item of an answer about one thing.
fn only<T>(items: Vec<T>, what: &str) -> Result<T, Error> {
    items.into_iter().next().ok_or_else(|| {
        let code = ErrorCode::UNKNOWN_SERVER_ERROR;
        Error::broker(code, what, Some("the broker's response is empty"))
    })
}

/// What the code and the message of an answer say.
fn answered(what: &str, code: ErrorCode, message: &Option<Str>) -> Result<(), Error> {
    // With this refusal Kafka quotes the whole request.
    let message = message.as_deref().filter(|_| code != ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    Error::check(code, || what.to_owned(), message)
}
