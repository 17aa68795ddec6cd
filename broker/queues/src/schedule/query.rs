//! The calls that count and find the pending records at a scheduled partition's leader.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Request, Unserved};
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};
use synod_wire::jobs::{Pending, Selection};

use super::ids::IdHash;
use super::index::Index;
use super::progress::Position;

/// Counts the pending records: all, or those with a schedule id. The response is `None` while the
/// leader's index is behind.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CountPending(pub Option<Bytes>);

impl Call for CountPending {
    const KIND: i16 = -37;
    type Response = Option<u64>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, Query::Count(self.0, reply));
    }
}

/// Finds pending records, and responds as [`CountPending`] does. It needs cluster version 10.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindPending(pub Selection);

impl Call for FindPending {
    const KIND: i16 = -74;
    type Response = Option<Vec<Pending>>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, Query::Find(self.0, key.partition, reply));
    }
}

#[derive(Debug)]
pub(super) enum Query {
    Count(Option<Bytes>, Reply<Option<u64>>),
    /// With the index of the partition.
    Find(Selection, u32, Reply<Option<Vec<Pending>>>),
}

impl Query {
    /// Without an index that is up to date, the response is `None`.
    pub(super) fn respond(self, index: Option<&Index>) {
        match self {
            Query::Count(None, reply) => reply.send(index.map(|index| index.count() as u64)),
            Query::Count(Some(id), reply) => {
                reply.send(index.map(|index| index.with_id(IdHash::of(&id)).is_some().into()));
            }
            Query::Find(selection, partition, reply) => {
                let pending = |Position { due_ms, offset }| Pending { due_ms, partition, offset };
                let found = index.map(|index| select(index, &selection));
                reply.send(found.map(|found| found.into_iter().map(pending).collect()));
            }
        }
    }
}

fn select(index: &Index, selection: &Selection) -> Vec<Position> {
    match selection {
        Selection::Earliest { count } => {
            index.due(u64::MAX).take((*count).into()).map(|(position, _)| position).collect()
        }
        Selection::Id(id) => Vec::from_iter(index.with_id(IdHash::of(id))),
        Selection::At { offset, .. } => Vec::from_iter(index.at(*offset)),
    }
}

impl Request for Query {
    fn refuse(self: Box<Self>, _: Unserved) {
        self.respond(None);
    }
}
