//! The `meta` file: the data directory's format, cluster id and node id.
//!
//! ```text
//! # Synod data directory
//! format 2
//! cluster AAECAwQFBgcICQoLDA0ODw
//! node 1
//! crc32 1c291ca3
//! ```
//!
//! The checksum covers everything before its line. Format 1 had no node identity file beside it.
//! Format 3 is format 2 while WALs may hold appends that the partitions' own files lack: a build
//! that does not know them would miss acknowledged records.

use super::sheet::{self, field};
use crate::identity::{ClusterId, Identity};

const TITLE: &str = "# Synod data directory";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Meta {
    pub(super) identity: Identity,
    format: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetaError {
    Newer(u32),
    Corrupt(&'static str),
}

impl Meta {
    /// The newest format of the whole directory that this build knows.
    pub(super) const FORMAT: u32 = 3;

    /// The format of a directory without a WAL.
    const PLAIN: u32 = 2;

    /// Maximum file size in bytes.
    pub(super) const MAX_SIZE: u64 = 4096;

    /// The metadata of a new directory.
    pub(super) fn new(identity: Identity) -> Self {
        Self { identity, format: Self::PLAIN }
    }

    /// Whether WALs may hold appends.
    pub(super) fn uses_wal(&self) -> bool {
        self.format >= 3
    }

    /// Returns a copy with the format that corresponds to `uses_wal`.
    pub(super) fn with_wal(self, uses_wal: bool) -> Self {
        Self { format: if uses_wal { Self::FORMAT } else { Self::PLAIN }, ..self }
    }

    /// Whether this format requires a node identity file.
    pub(super) fn has_node_identity(&self) -> bool {
        self.format >= 2
    }

    pub(super) fn encode(&self) -> String {
        let Identity { cluster_id, node_id } = self.identity;
        let format = self.format;
        let text = format!("{TITLE}\nformat {format}\ncluster {cluster_id}\nnode {node_id}\n");
        sheet::seal(&text)
    }

    pub(super) fn decode(content: &[u8]) -> Result<Self, MetaError> {
        let corrupted = MetaError::Corrupt;
        let other = "not a data directory's meta file";
        let (text, format, mut lines) = sheet::open(content, TITLE, other, Self::FORMAT)?;
        let cluster_id: ClusterId =
            field(lines.next(), "cluster").ok_or(corrupted("no cluster"))?;
        let node_id = field(lines.next(), "node").ok_or(corrupted("no node"))?;
        let meta = Self { identity: Identity { cluster_id, node_id }, format };
        // The encoding is canonical, so this verifies the checksum and everything else.
        if meta.encode() == text { Ok(meta) } else { Err(corrupted("the checksum does not match")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_still_read() {
        let identity = Identity { cluster_id: ClusterId(*b"0123456789abcdef"), node_id: 17 };
        let old = Meta { identity, format: 1 };
        assert_eq!(Meta::decode(old.encode().as_bytes()), Ok(old));
        assert!(!old.has_node_identity() && Meta::new(identity).has_node_identity());
    }

    #[test]
    fn only_a_directory_that_uses_a_wal_is_of_format_3() {
        let identity = Identity { cluster_id: ClusterId(*b"0123456789abcdef"), node_id: 17 };
        let plain = Meta::new(identity);
        assert!(!plain.uses_wal() && plain.encode().contains("\nformat 2\n"));
        let with_wal = plain.with_wal(true);
        assert!(with_wal.uses_wal() && with_wal.encode().contains("\nformat 3\n"));
        assert_eq!(Meta::decode(with_wal.encode().as_bytes()), Ok(with_wal));
        assert_eq!(with_wal.with_wal(false), plain);
    }

    #[test]
    fn any_corruption_is_noticed() {
        let identity = Identity { cluster_id: ClusterId(*b"0123456789abcdef"), node_id: 17 };
        let text = Meta::new(identity).encode();
        assert_eq!(Meta::decode(text.as_bytes()), Ok(Meta::new(identity)));
        for position in 0..text.len() {
            assert!(Meta::decode(&text.as_bytes()[..position]).is_err(), "cut at {position}");
            for bit in 0..8 {
                let mut bytes = text.clone().into_bytes();
                bytes[position] ^= 1 << bit;
                assert!(Meta::decode(&bytes).is_err(), "bit {bit} of byte {position}");
            }
        }
    }
}
