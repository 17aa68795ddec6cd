//! Synod's own operations on queues and access keys. The command line is their stable interface.

use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_wire::backup::BackupCommand;
use synod_wire::jobs::{AccessKey, CLUSTER_VERSION, KeyCommand};
use synod_wire::messages::api_versions::ApiVersionsRequest;
use synod_wire::messages::operate_cluster::{OperateClusterRequest, VERSION_FEATURE};

use super::mirrors::request;
use super::quorum::read;
use super::{Admin, answered};
use crate::Error;

#[doc(hidden)]
impl Admin {
    /// Whether the cluster serves these operations.
    pub fn has_job_commands(&self) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(async {
            let request = ApiVersionsRequest {
                client_software_name: "synod".into(),
                client_software_version: env!("CARGO_PKG_VERSION").into(),
                ..Default::default()
            };
            let features = self.ask(&request, |_| Ok(())).await?.finalized_features;
            Ok(features
                .iter()
                .any(|it| it.name == VERSION_FEATURE && it.max_version_level >= CLUSTER_VERSION))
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

    pub fn key_command(&self, command: KeyCommand) -> BoxFuture<'_, Result<Vec<AccessKey>, Error>> {
        Box::pin(async move { self.command("access key", &command).await })
    }
}
