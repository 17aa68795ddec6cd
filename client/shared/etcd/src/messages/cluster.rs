//! Cluster membership, status and authentication.

use super::{Header, Text};
use crate::schema::enums;

enums! {
    AlarmAction { 0 Get "GET", 1 Activate "ACTIVATE", 2 Deactivate "DEACTIVATE" }
    AlarmType { 0 None "NONE", 1 NoSpace "NOSPACE", 2 Corrupt "CORRUPT" }
}

crate::messages! {
    Member {
        1 id: u64 = "ID",
        2 name: Text,
        3 peer_urls: Vec<Text> = "peerURLs",
        4 client_urls: Vec<Text> = "clientURLs",
    }
    MemberListResponse { 1 header: Header, 2 members: Vec<Member> }

    StatusResponse {
        1 header: Header,
        2 version: Text,
        3 db_size: u64 = "dbSize",
        4 leader: u64,
        5 raft_index: u64 = "raftIndex",
        6 raft_term: u64 = "raftTerm",
        7 raft_applied_index: u64 = "raftAppliedIndex",
        9 db_size_in_use: u64 = "dbSizeInUse",
        11 storage_version: Text = "storageVersion",
        12 db_size_quota: u64 = "dbSizeQuota",
    }

    AlarmRequest { 1 action: AlarmAction, 3 alarm: AlarmType }

    AuthenticateRequest { 1 name: Text, 2 password: Text }
    AuthenticateResponse { 1 header: Header, 2 token: Text }
}
