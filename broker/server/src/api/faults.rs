//! Carries out the [injected] faults of Kafka's requests.

use futures_util::{FutureExt, TryFutureExt};
use synod_groups::groups::request::{Claim, ModernHeartbeat};
use synod_groups::groups::{GroupRequest, GroupType};

use super::groups::coordinator::ask;
use super::{Answer, ApiError, Pending};
use crate::context::Context;
use crate::injected::{self, Effect, Kind};

pub(super) fn drop_response(context: &Context, pending: Pending) -> Pending {
    let Some((kind, _)) = context.fault_kind() else { return pending };
    let replace = move |answer| async move {
        match answer {
            Answer::Frame(_) if injected::take(kind, "", Effect::DropResponse) => {
                Err(ApiError::ResponseDropped)
            }
            answer => Ok(answer),
        }
    };
    pending.and_then(replace).boxed_local()
}

/// A classic member rejoins after a commit with another generation. With the consumer protocol a
/// member would go on, so it is removed from its group as well.
pub(super) async fn reject_commit(context: &Context, claim: &mut Claim) {
    if context.fault_kind().is_none()
        || !injected::take(Kind::Commit, &claim.group, Effect::RejectCommit)
    {
        return;
    }
    claim.generation = i32::MAX;
    let leave = Box::new(ModernHeartbeat {
        group: claim.group.clone(),
        group_type: GroupType::Consumer,
        member: claim.member.clone(),
        instance: claim.instance.clone(),
        epoch: ModernHeartbeat::LEAVE,
        ..ModernHeartbeat::default()
    });
    // This fails, without an effect, for a classic group.
    let _ = ask(context, &claim.group, |reply| GroupRequest::ModernHeartbeat(leave, reply)).await;
}
