//! Connects `synod_registry` to the server: its API for a client of this broker, whichever port it
//! has come to, the registry's own `port`, and the `validation` of produced records.

mod port;
pub(super) mod validation;

pub(crate) use port::Port;
use synod_registry::rest::{self, Response, User};
use synod_registry::{ApiError, Command};
use synod_wire::ErrorCode;
use synod_wire::security::Operation::{self, Alter, AlterConfigs, Delete, Describe, Write};
use synod_wire::security::{CLUSTER_NAME, ResourceType};

use super::operations::{self, Request};
use crate::context::{Context, Rights};
use crate::security::audit::{AUDIT, field};

/// The largest import, with each of its bytes escaped.
const REQUEST_SIZE: usize = 16 << 20;

async fn respond(context: &Context, method: &str, target: &str, body: String) -> Response {
    rest::respond(context.broker().registry(), context, method, target, body).await
}

/// The operation with which Synod's own tools use the API.
pub(super) async fn handle(request: Request<'_>) -> operations::Response {
    if request.json.len() > REQUEST_SIZE {
        return Err((ErrorCode::MESSAGE_TOO_LARGE, Some("The request exceeds 16 MiB.".into())));
    }
    let json = request.json.clone();
    let command = tokio::task::spawn_blocking(move || serde_json::from_str(&json).ok()).await;
    let Command::SchemaRequest { method, target, body } =
        command.ok().flatten().ok_or_else(operations::unsupported)?;
    let response = respond(request.context, &method, &target, body).await;
    if response.0 == 403 {
        let message =
            serde_json::from_str(&response.1).map(|denial: ApiError| denial.message.into());
        return Err((ErrorCode::TOPIC_AUTHORIZATION_FAILED, message.ok()));
    }
    let encoded =
        tokio::task::spawn_blocking(move || serde_json::to_vec(&response).unwrap_or_default());
    encoded.await.map(Into::into).or(Err((ErrorCode::UNKNOWN_SERVER_ERROR, None)))
}

impl User for Context {
    fn is_allowed(&self, operation: Operation, topic: Option<&str>) -> bool {
        use ResourceType::{Cluster, Topic};
        let rights: Rights = match operation {
            Describe => &[(Describe, Topic), (Describe, Cluster)],
            Write => &[(Write, Topic)],
            Delete => &[(Delete, Topic)],
            AlterConfigs => &[(AlterConfigs, Topic), (AlterConfigs, Cluster)],
            Alter => &[(Alter, Cluster)],
            _ => &[],
        };
        let context = self.with_rights(rights);
        topic.map_or_else(|| context.check_cluster(), |topic| context.check(Topic, topic)).is_ok()
    }

    fn may_describe(&self, topic: Option<&str>) -> bool {
        match topic {
            Some(topic) => Context::may_describe(self, topic),
            None => self.may_also(Describe, ResourceType::Cluster, CLUSTER_NAME),
        }
    }

    fn note_change(&self, change: &str) {
        let principal = field(self.principal());
        let host = self.peer().ip();
        tracing::info!(target: AUDIT, principal, %host, change, "changed the schema registry");
    }
}
