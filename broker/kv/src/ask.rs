//! Requests to the KV store's leader, local or remote, and their responses.

use std::fmt;

use synod_cluster::reply::Reply;
use synod_cluster::state_log::{NotDone, Request, Unserved};
use synod_etcd::Error;
use synod_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Done, Empty, KeyValue,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseLeasesResponse,
    LeaseResponse, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, PutResponse,
    QuotaRequest, QuotaResponse, RangeRequest, RangeResponse, ResponseOp, RestoreRequest,
    RestoreResponse, SnapshotPart, SnapshotRequest, StatusResponse, TxnRequest, TxnResponse,
};

use super::changes::{Changes, ChangesRequest, event_size};
use super::effort::told_size;
use super::leases::LISTED_SIZE;
use super::pages::{Outline, OutlineRequest, Page, PageRequest};
use super::record::Record;

synod_etcd::one_of! {
    Ask {
        1 range: Range(RangeRequest),
        2 put: Put(PutRequest),
        3 delete_range: DeleteRange(DeleteRangeRequest),
        4 txn: Txn(TxnRequest),
        5 compact: Compact(CompactionRequest),
        6 grant: Grant(LeaseGrantRequest),
        7 revoke: Revoke(LeaseRevokeRequest),
        8 keep_alive: KeepAlive(LeaseKeepAliveRequest),
        9 time_to_live: TimeToLive(LeaseTimeToLiveRequest),
        10 leases: Leases(LeaseLeasesRequest),
        11 changes: Changes(ChangesRequest),
        12 quota: Quota(QuotaRequest),
        13 status: Status(Empty),
        14 outline: Outline(OutlineRequest),
        15 page: Page(PageRequest),
        16 snapshot: Snapshot(SnapshotRequest),
        17 restore: Restore(RestoreRequest),
    }
    Answer {
        1 refused: Refused(Error),
        2 done: Done(Done),
        3 range: Range(RangeResponse),
        4 put: Put(PutResponse),
        5 delete_range: DeleteRange(DeleteRangeResponse),
        6 txn: Txn(TxnResponse),
        7 lease: Lease(LeaseResponse),
        8 leases: Leases(LeaseLeasesResponse),
        9 changes: Changes(Changes),
        10 quota: Quota(QuotaResponse),
        11 status: Status(StatusResponse),
        12 outline: Outline(Outline),
        13 page: Page(Page),
        14 snapshot: Snapshot(SnapshotPart),
        15 restore: Restore(RestoreResponse),
    }
}

/// What a request that writes makes of a store.
pub(super) type Written = Result<(Vec<Record>, Answer), Error>;

impl Ask {
    pub fn is_read_only(&self) -> bool {
        match self {
            Ask::Txn(request) => request.is_read_only(),
            Ask::Quota(request) => request.set.is_none(),
            Ask::Range(_) | Ask::TimeToLive(_) | Ask::Leases(_) | Ask::Snapshot(_) => true,
            Ask::Changes(_) | Ask::Status(_) | Ask::Outline(_) | Ask::Page(_) => true,
            _ => false,
        }
    }

    /// Whether it may be asked again after this error without being done twice.
    pub fn may_repeat(&self, error: &Error) -> bool {
        let is_harmless =
            self.is_read_only() || matches!(self, Ask::KeepAlive(_) | Ask::Restore(_));
        [Error::NO_LEADER, Error::TOO_MANY_REQUESTS].contains(error)
            || (is_harmless && [Error::LEADER_CHANGED, Error::TIMED_OUT].contains(error))
    }
}

impl Answer {
    /// The response that is expected, or why there is none.
    pub fn into_result<R>(self) -> Result<R, Error>
    where
        Option<R>: From<Answer>,
    {
        match self {
            Answer::Refused(error) => Err(error),
            answer => Option::from(answer).ok_or(Error::UNKNOWN_METHOD),
        }
    }

    /// About how many bytes it has, where that may be much.
    pub fn size(&self) -> usize {
        match self {
            Answer::Range(response) => size_of_all(&response.kvs),
            Answer::Snapshot(part) => size_of_all(&part.kvs),
            Answer::Page(page) => size_of_all(&page.kvs),
            Answer::DeleteRange(response) => size_of_all(&response.prev_kvs),
            Answer::Txn(response) => size_of_txn(response),
            Answer::Lease(response) => response.keys.iter().map(|key| key.len()).sum(),
            Answer::Leases(response) => response.leases.len() * LISTED_SIZE,
            Answer::Changes(page) => page.events.iter().map(event_size).sum(),
            _ => 0,
        }
    }
}

fn size_of_all(versions: &[KeyValue]) -> usize {
    versions.iter().map(told_size).sum()
}

fn size_of_txn(response: &TxnResponse) -> usize {
    let size = |response: &ResponseOp| match response {
        ResponseOp::Range(response) => size_of_all(&response.kvs),
        ResponseOp::Put(response) => size_of_all(response.prev_kv.as_slice()),
        ResponseOp::DeleteRange(response) => size_of_all(&response.prev_kvs),
        ResponseOp::Txn(response) => size_of_txn(response),
        ResponseOp::Unknown => 0,
    };
    response.responses.iter().map(size).sum()
}

/// A request to the service.
#[derive(Debug)]
pub struct KvRequest {
    pub ask: Ask,
    pub reply: Reply<Outcome>,
}

impl Request for KvRequest {
    fn refuse(self: Box<Self>, _: Unserved) {
        self.reply.send(Error::NO_LEADER.into());
    }
}

/// What comes of a request.
pub enum Outcome {
    Ready(Answer),
    /// A long read of a snapshot, to be done where it holds up nobody.
    Long(Box<dyn FnOnce() -> Answer + Send>),
}

impl Outcome {
    /// May take long.
    pub fn into_answer(self) -> Answer {
        match self {
            Outcome::Ready(answer) => answer,
            Outcome::Long(read) => read(),
        }
    }
}

impl From<Error> for Outcome {
    fn from(error: Error) -> Outcome {
        Outcome::Ready(error.into())
    }
}

impl From<NotDone> for Outcome {
    fn from(reason: NotDone) -> Outcome {
        Outcome::from(match reason {
            NotDone::NotLeading | NotDone::Refused => Error::NO_LEADER,
            NotDone::Busy => Error::TOO_MANY_REQUESTS,
            NotDone::TooLarge => Error::REQUEST_TOO_LARGE,
            NotDone::Unknown => Error::LEADER_CHANGED,
            NotDone::DiskFull => Error::NO_SPACE,
        })
    }
}

impl fmt::Debug for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Ready(answer) => answer.fmt(f),
            Outcome::Long(_) => f.write_str("Long"),
        }
    }
}
