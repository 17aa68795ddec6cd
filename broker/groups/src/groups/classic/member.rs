//! A member of a group, in memory.

use bytes::Bytes;
use synod_wire::Str;

use crate::groups::record::StoredMember;
use crate::groups::request::{DescribedMember, Join, JoinedMember, Protocol};

/// A member. Who waits for what is kept by its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: Str,
    pub(crate) instance: Option<Str>,
    pub(crate) client_id: Str,
    pub(crate) client_host: Str,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    /// What it knows, the protocol it likes best first; no name twice.
    pub(crate) protocols: Vec<Protocol>,
    pub(crate) assignment: Bytes,
    /// It has not been part of a generation yet.
    pub(crate) is_new: bool,
}

impl Member {
    /// The member that `join` asks for, under the id that it has or gets.
    pub(crate) fn new(id: Str, join: &Join) -> Member {
        let mut member = Member {
            id,
            instance: join.instance.clone(),
            client_id: join.client_id.clone(),
            client_host: join.client_host.clone(),
            is_new: true,
            ..Member::default()
        };
        member.update(join);
        member
    }

    /// Takes over what it says of itself when it joins again.
    pub(crate) fn update(&mut self, join: &Join) {
        self.session_timeout_ms = join.session_timeout_ms;
        self.rebalance_timeout_ms = join.rebalance_timeout_ms;
        self.protocols.clone_from(&join.protocols);
    }

    /// The member as the log has it.
    pub(crate) fn from_stored(stored: &StoredMember, protocol: Option<&Str>) -> Member {
        let name = protocol.cloned().unwrap_or_default();
        Member {
            id: stored.id.clone(),
            instance: stored.instance.clone(),
            client_id: stored.client_id.clone(),
            client_host: stored.client_host.clone(),
            session_timeout_ms: stored.session_timeout_ms,
            rebalance_timeout_ms: stored.rebalance_timeout_ms,
            protocols: vec![Protocol { name, metadata: stored.metadata.clone() }],
            assignment: stored.assignment.clone(),
            is_new: false,
        }
    }

    /// The member as the log keeps it.
    pub(crate) fn to_stored(&self, protocol: Option<&Str>, assignment: Bytes) -> StoredMember {
        StoredMember {
            id: self.id.clone(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            metadata: self.metadata(protocol),
            assignment,
        }
    }

    /// Its metadata for a protocol; empty for one that it does not know.
    pub(crate) fn metadata(&self, protocol: Option<&Str>) -> Bytes {
        let known = self.protocols.iter().find(|known| Some(&known.name) == protocol);
        known.map(|known| known.metadata.clone()).unwrap_or_default()
    }

    /// The member as told to the group's leader.
    pub(crate) fn to_joined(&self, protocol: Option<&Str>) -> JoinedMember {
        JoinedMember {
            id: self.id.clone(),
            instance: self.instance.clone(),
            metadata: self.metadata(protocol),
        }
    }

    /// The member as told to tools; with its metadata if a protocol is given.
    pub(crate) fn describe(&self, protocol: Option<&Str>) -> DescribedMember {
        DescribedMember {
            id: self.id.clone(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            metadata: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }
}
