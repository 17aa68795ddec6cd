//! The record format of the store's log.
//!
//! Numbers in keys are big-endian, values are protocol buffers, and a tombstone deletes its entry:
//!
//! | key | value |
//! |---|---|
//! | `v`, revision (8 bytes), index in it (4) | a version of a key: etcd's `KeyValue` |
//! | `l`, id (8) | [`Lease`] |
//! | `q`, prefix | [`Number`]: its quota in bytes |
//! | `c` | [`Number`]: the revision up to which history is compacted |
//! | `r` | [`Restore`] |

use std::sync::Arc;

use bytes::{Buf, Bytes};
use synod_cluster::state_log::{EncodedRecord, StateError};
use synod_etcd::messages::KeyValue;
use synod_etcd::protobuf::{Budget, Message};

/// Where a version stands among all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub revision: i64,
    pub index: u32,
}

impl Place {
    /// Set in the index of a restored version, which may follow later revisions in the log.
    const RESTORED: u32 = 1 << 31;

    /// The offset makes it differ from the places that the restore has removed. With the same
    /// record key, compaction could drop the tombstone of a version that a replay has applied.
    pub(super) fn restored(revision: i64, offset: u64) -> Place {
        Place { revision, index: Place::RESTORED | offset as u32 }
    }

    pub(super) fn is_restored(self) -> bool {
        self.index & Place::RESTORED != 0
    }
}

synod_etcd::messages! {
    /// Times are in seconds.
    Lease {
        1 ttl: i64,
        /// What a new leader gives it.
        2 left: i64,
        /// The offset of its grant, which tells it from an earlier lease of the same id.
        3 granted: u64,
    }

    Number { 1 value: u64 }

    /// The progress of the last restore.
    Restore {
        1 id: u64,
        /// Where the removal of old versions continues.
        2 next_revision: i64,
        /// The same for old leases.
        3 next_lease: i64,
        4 is_cleared: bool,
        5 is_finished: bool,
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    Version(Place, Option<Arc<KeyValue>>),
    Lease(i64, Option<Lease>),
    Quota(Bytes, Option<u64>),
    Compacted(i64),
    Restore(Restore),
}

impl Record {
    pub(super) fn encode(&self) -> EncodedRecord {
        let number = |value| Number { value }.encode();
        let (key, value) = match self {
            Record::Version(Place { revision, index }, version) => (
                [&b"v"[..], &revision.to_be_bytes(), &index.to_be_bytes()].concat(),
                version.as_deref().map(Message::encode),
            ),
            Record::Lease(id, lease) => {
                ([&b"l"[..], &id.to_be_bytes()].concat(), lease.as_ref().map(Message::encode))
            }
            Record::Quota(prefix, limit) => ([&b"q"[..], prefix].concat(), limit.map(number)),
            Record::Compacted(revision) => (b"c".to_vec(), Some(number(revision.cast_unsigned()))),
            Record::Restore(restore) => (b"r".to_vec(), Some(restore.encode())),
        };
        EncodedRecord { key: Some(key.into()), value: value.map(Bytes::from) }
    }

    pub(super) fn decode(record: &EncodedRecord) -> Result<Record, StateError> {
        let mut key = record.key.as_deref().unwrap_or_default();
        let number = || value(record).map(|it| it.map(|Number { value }| value));
        Ok(match key.try_get_u8()? {
            b'v' => {
                let place = Place { revision: key.try_get_i64()?, index: key.try_get_u32()? };
                Record::Version(place, value(record)?.map(Arc::new))
            }
            b'l' => Record::Lease(key.try_get_i64()?, value(record)?),
            b'q' => Record::Quota(Bytes::copy_from_slice(key), number()?),
            b'c' => Record::Compacted(
                number()?.ok_or("a compaction record has no revision")?.cast_signed(),
            ),
            b'r' => Record::Restore(value(record)?.ok_or("a restore record has no value")?),
            kind => return Err(format!("unknown record kind {kind}").into()),
        })
    }
}

fn value<M: Message>(record: &EncodedRecord) -> Result<Option<M>, StateError> {
    Ok(record.value.as_ref().map(|it| M::decode(it, Budget::ANSWER)).transpose()?)
}
