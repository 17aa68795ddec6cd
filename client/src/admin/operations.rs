//! Synod's cluster operations: scaling, repair and upgrades.

use synod_wire::messages::operate_cluster::OperateClusterRequest;

use super::quorum::read;
use super::topics::moved;
use super::{Admin, ClusterOperation, Outlook, answered};
use crate::Error;

impl Admin {
    /// Submits an operation, or only plans it with `dry_run`, and returns the remaining work. The
    /// cluster does that work in the background; [`ClusterOperation::Look`] reports its progress.
    ///
    /// ```no_run
    /// # use synod_client::admin::{Admin, ClusterOperation};
    /// # async fn example(admin: Admin) -> Result<(), synod_client::Error> {
    /// let outlook = admin.operate(&ClusterOperation::Drain(3), true).await?;
    /// println!("{} bytes would be copied", outlook.bytes);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The controller rejected the operation; [`Error::Unsupported`] if it is not a Synod broker.
    pub async fn operate(
        &self,
        operation: &ClusterOperation,
        dry_run: bool,
    ) -> Result<Outlook, Error> {
        let of = |operation: &ClusterOperation| OperateClusterRequest {
            operation: serde_json::to_string(operation).unwrap_or_default().into(),
            dry_run: dry_run || *operation == ClusterOperation::Look,
        };
        let ask = |request: OperateClusterRequest| async move {
            self.ask(&request, |it| answered("cluster", it.error_code, &it.error_message)).await
        };
        let request = of(operation);
        let mut response = match request.dry_run {
            true => ask(request).await,
            false => self.change(&request, |it| moved(it.error_code, || "cluster".into())).await,
        };
        // The request may have gone to the broker being removed, which can exit before it responds.
        let is_unsure = response.as_ref().map_or_else(Error::is_retriable, |it| {
            it.error_code == synod_wire::ErrorCode::REQUEST_TIMED_OUT
        });
        if is_unsure && matches!(operation, ClusterOperation::Remove(_)) {
            response = match ask(of(operation)).await {
                Err(it) if it.code() == Some(synod_wire::ErrorCode::BROKER_ID_NOT_REGISTERED) => {
                    ask(of(&ClusterOperation::Look)).await
                }
                again => again,
            };
        }
        let response = response?;
        answered("cluster", response.error_code, &response.error_message)?;
        read(&String::from_utf8_lossy(&response.outlook))
    }
}
