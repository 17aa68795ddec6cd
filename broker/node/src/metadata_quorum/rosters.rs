//! How the metadata group changes its own voters.
//!
//! Nobody appoints its leaders, so a candidate may count on voters that were replaced long ago.
//! Three rules make that harmless:
//!
//! 1. Voters change by decided rosters, from a plain set over a joint one to the next: quorums of
//!    two steps that follow each other meet.
//! 2. A broker keeps a roster durably before it acts on it, and promises only to candidates that
//!    stand with that very roster.
//! 3. A controller proposes the next step only while it serves in a ballot of the newest roster. A
//!    quorum has then promised it, and by (2) no ballot of the step before can supersede it.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;

use super::registering::is_noted;
use crate::messages::ControlMessage;
use crate::metadata::Roster;
use crate::partition::PartitionError;

type Keep = dyn Fn(&Arc<Roster>) -> io::Result<()> + Send;

/// Makes a roster durable, and known to whoever connects brokers. Blocks.
pub struct KeepRoster(pub Box<Keep>);

impl fmt::Debug for KeepRoster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeepRoster")
    }
}

/// The newest roster that is durable here.
#[derive(Debug)]
pub(super) struct Rosters {
    pub(super) kept: Arc<Roster>,
    /// The version that this broker last stood for election with.
    pub(super) stood_with: u64,
    encoded: Bytes,
    keep: KeepRoster,
}

impl Rosters {
    pub(super) fn new(kept: Arc<Roster>, keep: KeepRoster) -> Rosters {
        Rosters { stood_with: kept.version, encoded: kept.encode().into(), kept, keep }
    }

    /// Keeps a decided roster if it is newer and the disk has room. Tells whether it did.
    pub(super) fn keep(&mut self, roster: &Arc<Roster>) -> Result<bool, PartitionError> {
        let is_kept = roster.version > self.kept.version && is_noted((self.keep.0)(roster))?;
        if is_kept {
            (self.kept, self.encoded) = (roster.clone(), roster.encode().into());
        }
        Ok(is_kept)
    }

    /// Tells another broker, which takes it or answers with a newer one.
    pub(super) fn message(&self) -> ControlMessage {
        ControlMessage::Roster { version: self.kept.version, body: self.encoded.clone() }
    }
}
