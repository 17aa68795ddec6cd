//! The commands about mirrors in OperateCluster.

use bytes::Bytes;
use synod_cluster::controller::mirrors::fingerprint;
use synod_cluster::controller::request::SecurityItem;
use synod_cluster::security::Change;
use synod_cluster::text::shown;
use synod_wire::ErrorCode;
use synod_wire::mirror::{MirrorCommand, MirrorOperation, MirrorStatus};
use synod_wire::security::ScramCredential;

use crate::api::error_codes::of_admin_error;
use crate::api::operations::{Request, Response, unsupported};
use crate::api::security::alter_security::{Refusal, invalid};
use crate::api::security::{alter_security, users};
use crate::api::topics::delete_topics;
use crate::context::Context;
use crate::handles::response::answer;
use crate::security::audit::{AUDIT, field};

pub(crate) async fn handle(request: Request<'_>) -> Response {
    let context = request.context;
    match request.parse()? {
        MirrorCommand::Mirrors => status(context).await,
        MirrorCommand::Mirror(name, operation) => operate(context, name, operation).await,
        MirrorCommand::ImportUsers(users) => import_users(context, users).await,
        _ => Err(unsupported()),
    }
}

pub(crate) fn audit(request: Request<'_>) -> Result<(), Refusal> {
    if let MirrorCommand::Mirror(name, operation) = request.parse()? {
        let principal = field(request.context.principal());
        let host = request.context.peer().ip();
        let mirror = field(&name);
        tracing::info!(target: AUDIT, principal, %host, mirror, ?operation, "mirror operation requested");
    }
    Ok(())
}

async fn status(context: &Context) -> Result<Bytes, Refusal> {
    let (broker, (reply, status)) = (context.broker(), answer());
    // It is read first, so that a promotion is never shown with the findings of an earlier scan.
    let image = broker.image();
    broker.mirrors().gather(broker.calls(), reply);
    let status = status.await.unwrap_or_default();
    let context = context.clone();
    let describe = move || {
        let all = image.mirrors().iter().map(|it| synod_mirror::describe(&image, it, &status));
        let mut all: Vec<_> = all.collect();
        // Alter on the cluster includes changing the mirrors and the ACLs.
        if !context.may_cluster() {
            all.iter_mut().for_each(|mirror| hide_topics(&context, mirror));
        }
        serde_json::to_vec(&all).unwrap_or_default().into()
    };
    tokio::task::spawn_blocking(describe).await.map_err(|_| (ErrorCode::UNKNOWN_SERVER_ERROR, None))
}

/// Removes the names of topics that the client may not describe. Their lag and the existence of
/// their problems remain, so that the mirror does not look healthier than it is.
fn hide_topics(context: &Context, mirror: &mut MirrorStatus) {
    const HIDDEN: &str = "details are shown only with Describe on the topic";
    let hidden = mirror.topics.iter_mut().filter(|it| !context.may_describe(&it.name));
    for (number, topic) in (1..).zip(hidden) {
        (topic.name, topic.source_topic_id) = (format!("(hidden {number})"), String::new());
        let problems = topic.partitions.iter_mut().filter_map(|it| it.problem.as_mut());
        problems.for_each(|problem| *problem = HIDDEN.into());
    }
    for note in mirror.problems.iter_mut().chain(&mut mirror.warnings) {
        let subject = note.strip_prefix("topic ").and_then(|it| it.split_once(": "));
        // A long name is abbreviated, and then matches no ACL of its own.
        if subject.is_some_and(|(name, _)| name.ends_with('…') || !context.may_describe(name)) {
            *note = format!("topic (hidden): {HIDDEN}");
        }
    }
    // The pattern is often a list of names.
    mirror.settings.topics = mirror.settings.topics.take().map(|_| "(hidden)".into());
}

async fn operate(
    context: &Context,
    name: String,
    operation: MirrorOperation,
) -> Result<Bytes, Refusal> {
    if matches!(operation, MirrorOperation::Delete(true) | MirrorOperation::Rewind(_))
        && !context.may_delete_topics()
    {
        return Err((ErrorCode::TOPIC_DELETION_DISABLED, Some(delete_topics::DISABLED.into())));
    }
    if matches!(operation, MirrorOperation::Failover(_)) && has_ineffective_acls(context, &name) {
        return Err(invalid(
            "This cluster does not enforce the ACLs that the mirror has copied. Restart a broker \
             with acl.super_users, or decline them with `synod mirror alter --skip-acls`.",
        ));
    }
    let (reply, outcome) = answer();
    if let Some(operator) = context.broker().mirrors().operator.get() {
        operator.operate(name, operation, reply);
    } else {
        return Err(invalid("This broker does not support mirrors."));
    }
    let outcome = outcome.await.map_err(|_| (ErrorCode::REQUEST_TIMED_OUT, None))?;
    outcome.map_err(|error| (of_admin_error(&error), Some(error.message.into())))
}

/// A failover does not ask the source, so the copied ACLs are the only sign that it enforced them.
fn has_ineffective_acls(context: &Context, name: &str) -> bool {
    if context.enforces_acls() {
        return false;
    }
    let image = context.image();
    let mirror = image.mirrors().iter().find(|it| it.name == name && !it.settings.skip_acls);
    let acls = image.security().acls.iter();
    let mut fingerprints = acls.map(|acl| fingerprint(&Change::AclAdded(acl.clone())));
    mirror.is_some_and(|mirror| fingerprints.any(|acl| mirror.copied.contains(&acl)))
}

/// Imports all users or none.
async fn import_users(
    context: &Context,
    users: Vec<(String, ScramCredential)>,
) -> Result<Bytes, Refusal> {
    let changes = users.into_iter().map(|(name, credential)| {
        users::imported(&name, credential).map_err(|(code, message)| {
            (code, Some(format!("User {}: {}", shown(&name), message.unwrap_or_default()).into()))
        })
    });
    let item = changes.collect::<Result<_, _>>().map(SecurityItem::Make);
    let outcomes = alter_security::alter(context, vec![item]).await;
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop)).map(|()| "null".into())
}
