//! What the APIs share that create and delete partitions: the right to, and the quota.

use synod_node::security::QuotaKey::ControllerMutationRate;
use synod_wire::ErrorCode;
use synod_wire::security::ResourceType::Topic;

use super::internal_topics::check_open;
use crate::context::Context;

/// Judges the topics of one request. A client within its quota may make a request of any size.
/// One that is over it is refused if it `knows_refusal`, and else only has to wait afterwards.
pub(super) fn judge(
    context: &Context,
    knows_refusal: bool,
) -> impl Fn(&str) -> Result<(), ErrorCode> {
    let is_over = knows_refusal && context.allowance(ControllerMutationRate) == 0;
    let may_all = context.may_cluster();
    move |topic| {
        check_open(topic)?;
        if may_all { context.check_cluster() } else { context.check(Topic, topic) }?;
        if is_over { Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED) } else { Ok(()) }
    }
}

/// Counts partitions before the controller is asked: a client need not wait for its answer.
pub(super) fn charge(context: &Context, partitions: impl Iterator<Item = usize>) {
    if context.is_metered() {
        let possible = partitions.filter(|count| *count <= context.config().limits.partitions);
        context.charge(ControllerMutationRate, possible.sum());
    }
}

/// Parts the items that pass from those that do not.
pub(super) fn sift<T>(
    items: Vec<T>,
    check: impl Fn(&T) -> Result<(), ErrorCode>,
) -> (Vec<T>, Vec<(T, ErrorCode)>) {
    let (mut passed, mut refused) = (Vec::new(), Vec::new());
    for item in items {
        match check(&item) {
            Ok(()) => passed.push(item),
            Err(code) => refused.push((item, code)),
        }
    }
    (passed, refused)
}
