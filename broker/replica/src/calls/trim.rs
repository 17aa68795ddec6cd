//! The call that deletes the start of a user partition, as DeleteRecords does.

use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;

use super::{Call, Calls, Job};

/// Deletes the records before an offset. The response is the new start, once it is durable.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Trim(pub u64);

impl Call for Trim {
    const KIND: i16 = -32;

    type Response = Option<u64>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.submit(calls.shard_of(key), Job::Delete(key, self.0, Some(reply.map(Result::ok))));
    }
}
