//! Ordering of the batches that a shard appends in one turn.

use super::idle::Driven;
use super::*;
use crate::partition::lone::plain;
use crate::partition::{Acks, AppendError, AppendItem, AppendReply, AppendRequest};

#[test]
fn interleaved_batches_keep_their_order_in_each_partition() {
    let mut driven = Driven::of(shard(), 3);
    // The shard has no replica of the fourth partition.
    let order = [2, 3, 0, 1];
    let mut send = || {
        let keys = order.map(|index| PartitionKey { partition: KEY.partition + index, ..KEY });
        let items = keys.map(|key| AppendItem::new(key, plain(&["a"]))).into();
        let (reply, outcomes) = Reply::channel();
        let (reply, share) = (AppendReply::Outcomes(reply), Arc::new(()));
        let request = ShardRequest::Append(AppendRequest { items, acks: Acks::All, reply, share });
        driven.shard.handle_request(request, Now::default()).expect("handled");
        outcomes
    };
    let responses: Vec<_> = (0..50).map(|_| send()).collect();
    driven.settle();
    for (offset, response) in (0..).zip(responses) {
        let outcomes = response.try_recv().expect("a response").into_iter();
        let offsets: Vec<_> = outcomes.map(|it| it.map(|it| it.base_offset)).collect();
        assert_eq!(offsets, [Ok(offset), Err(AppendError::NotHosted), Ok(offset), Ok(offset)]);
    }
}
