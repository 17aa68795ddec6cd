//! The commands about backups in OperateCluster.

use std::time::Duration;

use bytes::Bytes;
use synod_archive::Fault;
use synod_wire::ErrorCode;
use synod_wire::backup::BackupCommand;

use crate::api::security::alter_security::{Refusal, check_cluster};
use crate::context::Context;
use crate::handles::response::answer;
use crate::security::audit::{AUDIT, field};

/// Less than the request timeout of clients.
const TIMEOUT: Duration = Duration::from_secs(25);

/// `looking` needs Describe on the cluster, and `context` Alter. That includes changing the ACLs,
/// so a restore gives nobody access to more records.
pub(crate) async fn handle(
    context: &Context,
    looking: &Context,
    command: BackupCommand,
) -> Result<Bytes, Refusal> {
    match &command {
        BackupCommand::ArchiveStatus => {
            check_cluster(looking)?;
            let mut status = synod_archive::status(&context.image(), context.config());
            if !context.may_cluster() {
                // They name topics.
                (status.tiered, status.jobs) = Default::default();
            }
            return Ok(serde_json::to_vec(&status).unwrap_or_default().into());
        }
        BackupCommand::ListBackups | BackupCommand::CheckObjectStore => check_cluster(looking)?,
        BackupCommand::VerifyBackup { .. } => check_cluster(context)?,
        _ => {
            check_cluster(context)?;
            let (principal, host) = (field(context.principal()), context.peer().ip());
            tracing::info!(target: AUDIT, principal, %host, ?command, "backup operation requested");
        }
    }
    let (reply, response) = answer();
    context.broker().archive().command(command, reply);
    let (code, message) = match tokio::time::timeout(TIMEOUT, response).await {
        Ok(Ok(Ok(response))) => return Ok(response.to_string().into()),
        Ok(Ok(Err(Fault::Rejected(message)))) => (ErrorCode::INVALID_REQUEST, message),
        Ok(Ok(Err(fault))) => (ErrorCode::KAFKA_STORAGE_ERROR, fault.to_string()),
        _ => (ErrorCode::REQUEST_TIMED_OUT, "the object store has not responded in time".into()),
    };
    Err((code, Some(message.into())))
}
