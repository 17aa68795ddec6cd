//! What the store's log is made of.
//!
//! Numbers in keys are big-endian, values are protocol buffers, and a tombstone removes:
//!
//! | key | value |
//! |---|---|
//! | `v`, revision (8 bytes), index in it (4) | a version of a key: etcd's `KeyValue` |
//! | `l`, id (8) | [`Lease`] |
//! | `q`, prefix | [`Number`]: its quota in bytes |
//! | `c` | [`Number`]: the revision up to which history is compacted |

use std::sync::Arc;

use bytes::{Buf, Bytes};
use synod_etcd::messages::KeyValue;
use synod_etcd::protobuf::{Budget, Message};

use crate::state_log::{EncodedRecord, StateError};

/// Where a version stands among all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub revision: i64,
    pub index: u32,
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
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    Version(Place, Option<Arc<KeyValue>>),
    Lease(i64, Option<Lease>),
    Quota(Bytes, Option<u64>),
    Compacted(i64),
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
            b'c' => Record::Compacted(number()?.ok_or("no revision")?.cast_signed()),
            kind => return Err(format!("a record of the unknown kind {kind}").into()),
        })
    }
}

fn value<M: Message>(record: &EncodedRecord) -> Result<Option<M>, StateError> {
    Ok(record.value.as_ref().map(|it| M::decode(it, Budget::ANSWER)).transpose()?)
}
