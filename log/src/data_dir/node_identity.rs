//! The node identity file: the directory's id and its cluster membership.
//!
//! ```text
//! # Synod data directory: its id and its cluster
//! format 1
//! directory EBESExQVFhcYGRobHB0eHw
//! node 1
//! starts 5
//! formatted yes
//! cluster AAECAwQFBgcICQoLDA0ODw
//! member 1 EBESExQVFhcYGRobHB0eHw
//! member 2 ICEiIyQlJicoKSorLC0uLw
//! crc32 1c291ca3
//! ```
//!
//! The lines from `cluster` on are there once a cluster of several brokers has formed. The checksum
//! covers everything before its line. The file is replaced by rename at each startup.
//!
//! Once brokers have joined or left, a line `roster …` before the checksum holds the newest list of
//! them, and the format is 4: a build that knows only the initial members must not vote.

use super::meta::MetaError;
use super::sheet::{self, field};
use crate::identity::{DirectoryId, InitialMembership, Member};

const TITLE: &str = "# Synod data directory: its id and its cluster";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeIdentity {
    pub(super) directory: DirectoryId,
    pub(super) node_id: u32,
    /// How often the directory has been started.
    pub(super) starts: u64,
    /// Formatting has completed, so any missing file has been lost.
    pub(super) is_formatted: bool,
    pub(super) initial_membership: Option<InitialMembership>,
    pub(super) current_membership: Option<String>,
}

impl NodeIdentity {
    pub(super) const FORMAT: u32 = 4;

    /// Maximum file size in bytes.
    pub(super) const MAX_SIZE: u64 = 4 << 20;

    pub(super) fn encode(&self) -> String {
        let Self {
            directory,
            node_id,
            starts,
            is_formatted,
            initial_membership,
            current_membership,
        } = self;
        let formatted = if *is_formatted { "yes" } else { "no" };
        let mut text = format!(
            "{TITLE}\nformat {}\ndirectory {directory}\nnode {node_id}\nstarts {starts}\n\
             formatted {formatted}\n",
            if current_membership.is_some() { Self::FORMAT } else { 1 }
        );
        if let Some(initial_membership) = initial_membership {
            text.push_str(&format!("cluster {}\n", initial_membership.cluster_id));
            for Member { node_id, directory } in &initial_membership.members {
                text.push_str(&format!("member {node_id} {directory}\n"));
            }
        }
        if let Some(current_membership) = current_membership {
            text.push_str(&format!("roster {current_membership}\n"));
        }
        sheet::seal(&text)
    }

    pub(super) fn decode(content: &[u8]) -> Result<Self, MetaError> {
        let corrupted = MetaError::Corrupt;
        let other = "not a node identity file";
        let (text, _, mut lines) = sheet::open(content, TITLE, other, Self::FORMAT)?;
        let directory = field(lines.next(), "directory").ok_or(corrupted("no directory id"))?;
        let node_id = field(lines.next(), "node").ok_or(corrupted("no node"))?;
        let starts = field(lines.next(), "starts").ok_or(corrupted("no starts"))?;
        let is_formatted = lines.next() == Some("formatted yes");
        let mut lines = lines.peekable();
        let initial_membership = match field(lines.peek().copied(), "cluster") {
            Some(cluster_id) => {
                lines.next();
                let mut members = Vec::new();
                while let Some(member) = lines.peek().and_then(|line| member(line)) {
                    members.push(member);
                    lines.next();
                }
                Some(InitialMembership { cluster_id, members })
            }
            None => None,
        };
        let current_membership = field(lines.next(), "roster");
        let node_identity = Self {
            directory,
            node_id,
            starts,
            is_formatted,
            initial_membership,
            current_membership,
        };
        // The encoding is canonical, so this verifies the checksum and everything else.
        if node_identity.encode() == text {
            Ok(node_identity)
        } else {
            Err(corrupted("the checksum does not match"))
        }
    }
}

fn member(line: &str) -> Option<Member> {
    let (node_id, directory) = line.strip_prefix("member ")?.split_once(' ')?;
    Some(Member { node_id: node_id.parse().ok()?, directory: directory.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::ClusterId;

    #[test]
    fn any_corruption_is_noticed() {
        let member = |node_id| Member { node_id, directory: DirectoryId([node_id as u8; 16]) };
        let alone = NodeIdentity {
            current_membership: None,
            directory: DirectoryId(*b"0123456789abcdef"),
            node_id: 17,
            starts: 3,
            is_formatted: false,
            initial_membership: None,
        };
        let formed = NodeIdentity {
            is_formatted: true,
            initial_membership: Some(InitialMembership {
                cluster_id: ClusterId([9; 16]),
                members: vec![member(3), member(17)],
            }),
            ..alone.clone()
        };
        for node_identity in [alone, formed] {
            let text = node_identity.encode();
            assert_eq!(NodeIdentity::decode(text.as_bytes()), Ok(node_identity));
            for position in 0..text.len() {
                let cut = &text.as_bytes()[..position];
                assert!(NodeIdentity::decode(cut).is_err(), "cut at {position}");
                for bit in 0..8 {
                    let mut bytes = text.clone().into_bytes();
                    bytes[position] ^= 1 << bit;
                    let found = NodeIdentity::decode(&bytes);
                    assert!(found.is_err(), "bit {bit} of byte {position}");
                }
            }
        }
    }
}
