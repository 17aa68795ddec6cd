//! The call that counts the pending records at a scheduled partition's leader.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Request, Unserved};
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};

/// Counts the pending records: all, or those with a schedule id. The response is `None` while the
/// leader's index is behind.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CountPending(pub Option<Bytes>);

impl Call for CountPending {
    const KIND: i16 = -37;
    type Response = Option<u64>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, Query { id: self.0, reply });
    }
}

#[derive(Debug)]
pub(super) struct Query {
    pub(super) id: Option<Bytes>,
    pub(super) reply: Reply<Option<u64>>,
}

impl Request for Query {
    fn refuse(self: Box<Self>, _: Unserved) {
        self.reply.send(None);
    }
}
