//! How the metadata group changes its own voters.
//!
//! Its leaders are elected, not assigned, so a candidate may rely on voters that were replaced long
//! ago. Three rules make that harmless:
//!
//! 1. Voters change by decided membership records, from a plain set via a joint one to the next:
//!    quorums of consecutive steps intersect.
//! 2. A broker persists a membership before it acts on it, and promises only to candidates
//!    that have exactly that membership.
//! 3. A controller proposes the next step only while it serves in a ballot of the newest
//!    membership. A quorum has then promised it, and by (2) no ballot of the step before can
//!    supersede it.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use synod_cluster::metadata::Membership;
use synod_paxos::NodeId;

use super::registering::is_noted;
use crate::messages::ControlMessage;
use crate::partition::PartitionError;

type Keep = dyn Fn(&Arc<Membership>) -> io::Result<()> + Send;

/// Makes a membership durable, and known to whoever connects brokers. Blocks.
pub struct KeepMembership(pub Box<Keep>);

impl fmt::Debug for KeepMembership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeepMembership")
    }
}

/// The newest membership that is durable here.
#[derive(Debug)]
pub(super) struct Memberships {
    pub(super) kept: Arc<Membership>,
    /// The version that this broker last stood for election with.
    pub(super) stood_with: u64,
    encoded: Bytes,
    keep: KeepMembership,
}

impl Memberships {
    pub(super) fn new(kept: Arc<Membership>, keep: KeepMembership) -> Memberships {
        Memberships { stood_with: kept.version, encoded: kept.encode().into(), kept, keep }
    }

    /// Keeps a decided membership if it is newer and the disk has space. Tells whether it did.
    pub(super) fn keep(&mut self, membership: &Arc<Membership>) -> Result<bool, PartitionError> {
        // The shard waits for the disk here, only when brokers or voters change.
        let _exception = synod_log::waiting::allow();
        let is_kept =
            membership.version > self.kept.version && is_noted((self.keep.0)(membership))?;
        if is_kept {
            (self.kept, self.encoded) = (membership.clone(), membership.encode().into());
        }
        Ok(is_kept)
    }

    /// This broker stands for election. Others promise only in its membership, so a new one is to
    /// be sent ahead of the `Prepare`: that saves them a round trip.
    pub(super) fn stand(&mut self, me: NodeId) -> Vec<(NodeId, ControlMessage)> {
        let version = self.kept.version;
        if std::mem::replace(&mut self.stood_with, version) == version {
            return Vec::new();
        }
        let others = self.kept.ids().map(|id| NodeId(id.0)).filter(|node| *node != me);
        others.map(|node| (node, self.message())).collect()
    }

    /// Tells another broker, which takes it or answers with a newer one.
    pub(super) fn message(&self) -> ControlMessage {
        ControlMessage::Membership { version: self.kept.version, body: self.encoded.clone() }
    }
}
