//! Mirrors: copies of another cluster's topics with the same offsets.

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_wire::messages::operate_cluster::OperateClusterRequest;
use synod_wire::mirror::{
    MirrorCheck, MirrorCommand, MirrorOperation, MirrorSettings, MirrorStatus,
};
use synod_wire::security::ScramCredential;

use super::quorum::read;
use super::topics::moved;
use super::{Admin, answered};
use crate::Error;

impl Admin {
    /// All mirrors of a Synod cluster. It needs Describe on the cluster.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// for mirror in admin.mirrors().await? {
    ///     println!("{} is {} records behind", mirror.name, mirror.lag.records);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unsupported`] from other brokers than Synod's.
    pub async fn mirrors(&self) -> Result<Vec<MirrorStatus>, Error> {
        let request = request(&MirrorCommand::Mirrors);
        let asked = self.ask(&request, |it| answered("mirrors", it.error_code, &it.error_message));
        read(&String::from_utf8_lossy(&asked.await?.outlook))
    }

    /// What a mirror with these settings would copy, and what it would not.
    ///
    /// # Errors
    /// The broker cannot read from the source.
    pub async fn check_mirror(&self, settings: MirrorSettings) -> Result<MirrorCheck, Error> {
        let command = MirrorCommand::Mirror(String::new(), MirrorOperation::Check(settings));
        self.command("mirror", &command).await
    }

    /// Creates or changes a mirror. A promotion or a failover continues after this returns.
    ///
    /// # Errors
    /// The controller did not respond, or rejected the operation.
    pub async fn change_mirror(&self, name: &str, operation: MirrorOperation) -> Result<(), Error> {
        let command = MirrorCommand::Mirror(name.into(), operation);
        self.command::<serde::de::IgnoredAny>(&format!("mirror {name}"), &command).await.map(drop)
    }

    /// Sets all of these credentials or none. Users keep the passwords of the cluster that stored
    /// them.
    ///
    /// # Errors
    /// [`Error::Broker`] names the first user whose credential is not acceptable.
    pub async fn import_users(&self, users: Vec<(String, ScramCredential)>) -> Result<(), Error> {
        self.command("users", &MirrorCommand::ImportUsers(users)).await
    }

    /// Sends one of Synod's own commands to the controller.
    pub(super) async fn command<T: DeserializeOwned>(
        &self,
        context: &str,
        command: &(impl Serialize + Sync),
    ) -> Result<T, Error> {
        let request = request(command);
        let response = self.change(&request, |it| moved(it.error_code, || context.into())).await?;
        answered(context, response.error_code, &response.error_message)?;
        read(&String::from_utf8_lossy(&response.outlook))
    }
}

pub(super) fn request(command: &(impl Serialize + Sync)) -> OperateClusterRequest {
    let operation = serde_json::to_string(command).unwrap_or_default().into();
    OperateClusterRequest { operation, dry_run: false }
}
