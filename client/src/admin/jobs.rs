//! Synod's own operations on queues and access keys. The command line is their stable interface.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_wire::backup::BackupCommand;
use synod_wire::jobs::{AccessKey, CLUSTER_VERSION, KeyCommand};
use synod_wire::messages::api_versions::ApiVersionsRequest;
use synod_wire::messages::operate_cluster::{OperateClusterRequest, VERSION_FEATURE};
use synod_wire::queues::{self, QueueCommand, QueueDescription, RecentWorker};
use tokio::time::timeout;

use super::mirrors::request;
use super::quorum::read;
use super::{Admin, answered};
use crate::Error;

const WORKERS_TIMEOUT: Duration = Duration::from_secs(2);

impl Admin {
    /// Whether the cluster serves these operations.
    pub fn has_job_commands(&self) -> BoxFuture<'_, Result<bool, Error>> {
        self.has_version(CLUSTER_VERSION)
    }

    /// Whether the cluster serves [`QueueCommand`]s.
    pub fn has_queue_commands(&self) -> BoxFuture<'_, Result<bool, Error>> {
        self.has_version(queues::CLUSTER_VERSION)
    }

    /// All queues that have a definition, or only the one with this name. A plain share group has
    /// none, nor has any in a cluster without [`QueueCommand`]s.
    pub fn queue_definitions(
        &self,
        name: Option<&str>,
    ) -> BoxFuture<'_, Result<BTreeMap<String, QueueDescription>, Error>> {
        let command = QueueCommand::DescribeQueues(name.map(Into::into));
        Box::pin(async move {
            if !self.has_queue_commands().await? {
                return Ok(BTreeMap::new());
            }
            let all: Vec<QueueDescription> = self.job_command("queues", &command).await?;
            Ok(all.into_iter().map(|it| (it.name.clone(), it)).collect())
        })
    }

    /// The HTTP and SQS workers of all brokers that respond in time. One that uses several brokers
    /// is listed for each.
    pub fn recent_workers(&self) -> BoxFuture<'_, Vec<RecentWorker>> {
        let of_broker = move |broker| async move {
            let connection = self.cluster.broker(broker).await.ok()?;
            let response = connection.send(&request(&QueueCommand::ListQueueWorkers)).await.ok()?;
            serde_json::from_slice::<Vec<RecentWorker>>(&response.outlook).ok()
        };
        Box::pin(async move {
            let brokers = Vec::from_iter(self.cluster.metadata().brokers().map(|it| it.id));
            let all =
                join_all(brokers.into_iter().map(|id| timeout(WORKERS_TIMEOUT, of_broker(id))))
                    .await;
            all.into_iter().flat_map(|it| it.ok().flatten().unwrap_or_default()).collect()
        })
    }

    fn has_version(&self, version: i16) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(async move {
            let request = ApiVersionsRequest {
                client_software_name: "synod".into(),
                client_software_version: env!("CARGO_PKG_VERSION").into(),
                ..Default::default()
            };
            let features = self.ask(&request, |_| Ok(())).await?.finalized_features;
            Ok(features
                .iter()
                .any(|it| it.name == VERSION_FEATURE && it.max_version_level >= version))
        })
    }

    /// Sends a command to any broker, and repeats it after a retriable error.
    pub async fn job_command<T: DeserializeOwned>(
        &self,
        context: &str,
        command: &(impl Serialize + Sync),
    ) -> Result<T, Error> {
        read(&self.job_response(context, request(command)).await?)
    }

    fn job_response<'a>(
        &'a self,
        context: &'a str,
        request: OperateClusterRequest,
    ) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async move {
            let response =
                self.ask(&request, |it| answered(context, it.error_code, &it.error_message));
            Ok(String::from_utf8_lossy(&response.await?.outlook).into())
        })
    }

    /// Returns the JSON of the response.
    pub fn backup_command(&self, command: BackupCommand) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move {
            Ok(self.command::<serde_json::Value>("backup", &command).await?.to_string())
        })
    }

    /// Creates, lists or deletes access keys of the SQS API.
    pub fn key_command(&self, command: KeyCommand) -> BoxFuture<'_, Result<Vec<AccessKey>, Error>> {
        Box::pin(async move { self.command("access key", &command).await })
    }
}
