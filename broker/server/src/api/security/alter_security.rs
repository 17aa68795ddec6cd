//! Code shared by the APIs that change users, ACLs and quotas.

use synod_cluster::controller::ACL_LIMIT_MESSAGE;
use synod_cluster::controller::request::SecurityItem;
use synod_cluster::security::Change;
use synod_wire::{ErrorCode, Str};

use crate::api::error_codes::of_admin_error;
use crate::context::Context;
use crate::security::audit::{AUDIT, field};

/// Longest name that is kept, in bytes: every version of the protocol can tell it again.
const NAME_SIZE: usize = 4096;

/// An error's code and message.
pub(crate) type Refusal = (ErrorCode, Option<Str>);

pub(crate) fn invalid(message: impl Into<Str>) -> Refusal {
    (ErrorCode::INVALID_REQUEST, Some(message.into()))
}

pub(crate) fn check_cluster(context: &Context) -> Result<(), Refusal> {
    context.check_cluster().map_err(|code| (code, Some(code.message().into())))
}

/// A name that is to be kept.
pub(crate) fn checked_name<'a>(what: &str, name: &'a str) -> Result<&'a str, Refusal> {
    match name.len() {
        1..=NAME_SIZE => Ok(name),
        _ => Err(invalid(format!("The {what} must be 1 to {NAME_SIZE} bytes long."))),
    }
}

/// Has the items decided that are not refused, and tells of each what it has changed.
pub(crate) async fn alter(
    context: &Context,
    items: Vec<Result<SecurityItem, Refusal>>,
) -> Vec<Result<Vec<Change>, Refusal>> {
    let good: Vec<SecurityItem> = items.iter().flatten().cloned().collect();
    // A task of its own: a client that hangs up must not keep its changes out of the audit log.
    let decided = match good.is_empty() {
        true => Vec::new(),
        false => tokio::spawn(decide(context.clone(), good)).await.unwrap_or_default(),
    };
    let mut decided = decided.into_iter();
    let mut next = |_| decided.next().unwrap_or(Err((ErrorCode::REQUEST_TIMED_OUT, None)));
    items.into_iter().map(|item| item.and_then(&mut next)).collect()
}

async fn decide(context: Context, items: Vec<SecurityItem>) -> Vec<Result<Vec<Change>, Refusal>> {
    let (principal, host) = (field(context.principal()), context.peer().ip());
    let outcomes = context.controller().alter_security(items).await.into_iter();
    let outcomes = outcomes.map(|outcome| {
        let changes = outcome.map_err(|error| {
            if error.message == ACL_LIMIT_MESSAGE {
                context.broker().metrics().security.limit_rejections.add(1);
            }
            tracing::info!(target: AUDIT, principal, %host, reason = error.message, "change not confirmed");
            (of_admin_error(&error), Some(error.message.into()))
        })?;
        for change in changes.iter().map(Change::to_string) {
            tracing::info!(target: AUDIT, principal, %host, change, "changed");
        }
        Ok(changes)
    });
    outcomes.collect()
}
