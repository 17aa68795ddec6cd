//! The record format of the registry's log, which is compacted by key.
//!
//! Numbers in keys are big-endian, and values are encoded with postcard. Each record has its key's
//! whole value and needs no other record, so every subset of the log can be replayed.
//!
//! | key | value |
//! |---|---|
//! | `i`, id (4 bytes) | [`Entry`] |
//! | `v`, version (4 bytes), subject | [`Slot`]; a tombstone is a permanent deletion |
//! | `s`, subject, which is empty for the whole registry | [`Settings`], or a tombstone |
//! | `n` | [`Cursor`] |

use std::sync::Arc;

use bytes::Buf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_cluster::state_log::{EncodedRecord, StateError};
use synod_schemas::api::{Config, Mode};

use crate::content::Entry;
use crate::ids::Cursor;

/// The mirror that has copied something, and so may change it. 0 is none.
pub(crate) type Owner = u32;

/// What a version of a subject is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) id: u32,
    pub(crate) is_deleted: bool,
    pub(crate) owner: Owner,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) config: Config,
    pub(crate) config_owner: Owner,
    pub(crate) mode: Option<Mode>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    Entry(Entry),
    Version(Arc<str>, u32, Option<Slot>),
    Settings(Arc<str>, Settings),
    Cursor(Cursor),
}

impl Record {
    pub(crate) fn encode(&self) -> EncodedRecord {
        let (key, value) = match self {
            Record::Entry(entry) => ([&b"i"[..], &entry.id.to_be_bytes()].concat(), encoded(entry)),
            Record::Version(subject, version, slot) => (
                [&b"v"[..], &version.to_be_bytes(), subject.as_bytes()].concat(),
                slot.as_ref().and_then(encoded),
            ),
            Record::Settings(subject, settings) => (
                [&b"s"[..], subject.as_bytes()].concat(),
                encoded(settings).filter(|_| *settings != Settings::default()),
            ),
            Record::Cursor(cursor) => (b"n".to_vec(), encoded(cursor)),
        };
        EncodedRecord { key: Some(key.into()), value: value.map(Into::into) }
    }

    pub(crate) fn decode(record: &EncodedRecord) -> Result<Record, StateError> {
        let mut key = record.key.as_deref().unwrap_or_default();
        Ok(match key.try_get_u8()? {
            b'i' => Record::Entry(value(record)?.ok_or("a schema record has no value")?),
            b'v' => {
                let version = key.try_get_u32()?;
                Record::Version(str::from_utf8(key)?.into(), version, value(record)?)
            }
            b's' => {
                Record::Settings(str::from_utf8(key)?.into(), value(record)?.unwrap_or_default())
            }
            b'n' => Record::Cursor(value(record)?.ok_or("the record of the next id has no value")?),
            kind => return Err(format!("unknown record kind {kind}").into()),
        })
    }
}

fn encoded(value: &impl Serialize) -> Option<Vec<u8>> {
    Some(postcard::to_vec(value).expect("these types have a known length, and memory suffices"))
}

fn value<T: DeserializeOwned>(record: &EncodedRecord) -> Result<Option<T>, StateError> {
    let value = record.value.as_deref().map(postcard::from_bytes).transpose();
    value.map_err(|error| format!("invalid value: {error}").into())
}
