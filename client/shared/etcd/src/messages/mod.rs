//! Requests and responses, a file for each of etcd's services.

mod cluster;
mod keys;
mod leases;
mod locks;
mod snapshots;
mod watches;

pub use cluster::*;
pub use keys::*;
pub use leases::*;
pub use locks::*;
pub use snapshots::*;
pub use watches::*;

use crate::json::Json;
use crate::protobuf::Message;

pub type Text = std::borrow::Cow<'static, str>;

crate::messages! {
    Header { 1 cluster_id: u64, 2 member_id: u64, 3 revision: i64, 4 raft_term: u64 }

    /// A message without fields that matter here.
    Empty {}

    /// A response that says nothing else.
    Done { 1 header: Header }
}

impl Header {
    /// The broker that answers adds the rest.
    pub fn at(revision: i64) -> Header {
        Header { revision, ..Header::default() }
    }
}

/// What a client is answered.
pub trait Response: Message + Json {
    fn header_mut(&mut self) -> Option<&mut Header>;
}

impl Response for Empty {
    fn header_mut(&mut self) -> Option<&mut Header> {
        None
    }
}

macro_rules! responses {
    ($($name:ident)+) => {$(
        impl Response for $name {
            fn header_mut(&mut self) -> Option<&mut Header> {
                Some(&mut self.header)
            }
        }
    )+};
}

responses! {
    Done RangeResponse PutResponse DeleteRangeResponse TxnResponse QuotaResponse WatchResponse
    LeaseResponse LeaseLeasesResponse LockResponse CampaignResponse LeaderResponse
    MemberListResponse StatusResponse AuthenticateResponse SnapshotPart RestoreResponse
}
