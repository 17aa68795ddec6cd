//! The commands about backups in OperateCluster.

use std::time::Duration;

use bytes::Bytes;
use synod_archive::Fault;
use synod_cluster::controller::Ask;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_wire::ErrorCode;
use synod_wire::backup::BackupCommand;

use crate::api::error_codes::of_admin_error;
use crate::api::operations::{Request, Response};
use crate::api::security::alter_security::Refusal;
use crate::context::Context;
use crate::handles::response::answer;
use crate::security::audit::{AUDIT, field};

/// Less than the request timeout of clients.
const TIMEOUT: Duration = Duration::from_secs(25);

const HIDDEN_PROBLEM: &str =
    "the object store has a problem; `synod backup status` shows it with Alter on the cluster";

pub(crate) fn audit(request: Request<'_>) -> Result<(), Refusal> {
    let command: BackupCommand = request.parse()?;
    let principal = field(request.context.principal());
    let host = request.context.peer().ip();
    tracing::info!(target: AUDIT, principal, %host, ?command, "backup operation requested");
    Ok(())
}

fn status(context: &Context) -> Bytes {
    let mut status = synod_archive::status(&context.image(), context.config());
    if !context.may_cluster() {
        // These name topics.
        status.tiered.clear();
        status.jobs.clear();
        status.problems.fill(HIDDEN_PROBLEM.into());
        status.problems.dedup();
        status.paused_retention.iter_mut().for_each(Vec::clear);
    }
    serde_json::to_vec(&status).unwrap_or_default().into()
}

/// It needs no object store, because `synod log repair` pauses retention too.
async fn resume_retention(context: &Context) -> Response {
    let resumed = context.broker().controller().done(Ask::Archive(ArchiveRequest::ResumeRetention));
    resumed.await.map_err(|error| (of_admin_error(&error), Some(error.message.into())))?;
    Ok(Bytes::from_static(b"null"))
}

pub(crate) async fn handle(request: Request<'_>) -> Response {
    let context = request.context;
    let command: BackupCommand = request.parse()?;
    if command == BackupCommand::ArchiveStatus {
        return Ok(status(context));
    }
    if command == BackupCommand::ResumeRetention {
        return resume_retention(context).await;
    }
    let hides_topics = command == BackupCommand::ListBackups && !context.may_cluster();
    let (reply, response) = answer();
    context.broker().archive().command(command, reply);
    let (code, message) = match tokio::time::timeout(TIMEOUT, response).await {
        Ok(Ok(Ok(mut response))) => {
            if hides_topics {
                let backups = response.as_array_mut().into_iter().flatten();
                backups
                    .filter_map(|it| it.get_mut("lacks"))
                    .for_each(|it| *it = "some partitions".into());
            }
            return Ok(response.to_string().into());
        }
        Ok(Ok(Err(Fault::Rejected(message)))) => (ErrorCode::INVALID_REQUEST, message),
        Ok(Ok(Err(fault))) => (ErrorCode::KAFKA_STORAGE_ERROR, fault.to_string()),
        _ => (ErrorCode::REQUEST_TIMED_OUT, "the object store has not responded in time".into()),
    };
    Err((code, Some(message.into())))
}
