//! Code shared by the APIs that create and delete partitions: authorization, the mutation quota,
//! and the splitting of large requests.

use futures_util::future::join_all;
use synod_cluster::controller::request::Outcomes;
use synod_cluster::limits::TOPICS_PER_CHANGE;
use synod_cluster::metadata::AdminError;
use synod_cluster::security::QuotaKey::ControllerMutationRate;
use synod_wire::ErrorCode;
use synod_wire::security::ResourceType::Topic;

use super::internal_topics::check_open;
use crate::context::Context;

/// Most requests to the controller for one of a client: few enough to fit its inbox at once.
const MOST_PARTS: usize = 25;

/// Judges the topics of one request. A client within its quota may make a request of any size.
/// One that is over it is refused if it `knows_refusal`, and else only has to wait afterwards.
pub(crate) fn judge(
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
pub(crate) fn charge(context: &Context, partitions: impl Iterator<Item = usize>) {
    if context.is_metered() {
        let possible = partitions.filter(|count| *count <= context.config().limits.partitions);
        context.charge(ControllerMutationRate, possible.sum());
    }
}

/// Parts the items that pass from those that do not.
pub(crate) fn sift<T>(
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

/// Changes many topics with several requests to the controller, so that the shards serve clients in
/// between. Outcomes stand in the order of `topics`, and a failed request fails only its own.
///
/// All requests are sent at once. Otherwise they could overtake what a client sends after a
/// timeout, or never be sent if it does not wait.
pub(crate) async fn in_parts<T, U, F>(topics: Vec<T>, ask: impl Fn(Vec<T>) -> F) -> Outcomes<U>
where
    F: Future<Output = Result<Outcomes<U>, AdminError>>,
{
    let size = topics.len().div_ceil(MOST_PARTS).max(TOPICS_PER_CHANGE);
    let (mut topics, mut sizes, mut asked) = (topics.into_iter(), Vec::new(), Vec::new());
    while topics.len() > 0 {
        sizes.push(topics.len().min(size));
        asked.push(ask(topics.by_ref().take(size).collect()));
    }
    let failed = |error: AdminError, size| (0..size).map(|_| Err(error.clone())).collect();
    let parts = join_all(asked).await.into_iter().zip(sizes);
    parts.flat_map(|(part, size)| part.unwrap_or_else(|error| failed(error, size))).collect()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures_util::FutureExt;
    use synod_cluster::state_log::NotDone;

    use super::*;

    #[test]
    fn failed_part_fails_only_its_own_topics() {
        let ask = async |part: Vec<usize>| match part[0] {
            TOPICS_PER_CHANGE => Err(NotDone::NotLeading.into()),
            _ => Ok(part.into_iter().map(Ok).collect()),
        };
        let topics: Vec<_> = (0..=2 * TOPICS_PER_CHANGE).collect();
        let outcomes = in_parts(topics.clone(), ask).now_or_never().unwrap();
        let expected = topics.into_iter().map(|it| (it / TOPICS_PER_CHANGE != 1).then_some(it));
        assert!(outcomes.into_iter().map(Result::ok).eq(expected));
    }

    #[test]
    fn all_parts_are_sent_in_order_before_the_first_response() {
        for (count, part_count) in [(1, 1), (TOPICS_PER_CHANGE + 1, 2), (100_001, MOST_PARTS)] {
            let sent = RefCell::new(Vec::new());
            let ask = async |part: Vec<usize>| -> Result<Outcomes<()>, AdminError> {
                sent.borrow_mut().push(part);
                std::future::pending().await
            };
            assert!(in_parts((0..count).collect(), ask).now_or_never().is_none());
            assert_eq!(sent.borrow().len(), part_count);
            assert!(sent.take().concat().into_iter().eq(0..count));
        }
    }
}
