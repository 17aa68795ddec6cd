//! A version of a key as the store holds it. A checkpoint leaves a large value in the log, and
//! notes the offset of its record.

use bytes::{Buf, BufMut, Bytes};
use synod_cluster::state_log::small_log_size;
use synod_etcd::messages::KeyValue;

use super::limits::{ENTRY_SIZE, NUMBERS_SIZE};
use super::record::Place;

/// Bytes of the numbers that stand before the key and the value.
const HEADER_SIZE: usize = 6 * 8 + 3 * 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) key: Bytes,
    pub(super) place: Place,
    pub(super) create_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
    /// The revision that replaced or deleted it. Known only among the past values.
    pub(super) ended: i64,
    /// Of its record.
    pub(super) offset: u64,
    pub(super) value_size: usize,
    /// `None`: only the record has it.
    pub(super) value: Option<Bytes>,
}

impl Version {
    pub(super) fn new(place: Place, offset: u64, it: &KeyValue) -> Version {
        let KeyValue { create_revision, version, lease, .. } = *it;
        let (key, value_size, value) = (it.key.clone(), it.value.len(), Some(it.value.clone()));
        Version { key, place, create_revision, version, lease, ended: 0, offset, value_size, value }
    }

    pub(super) fn mod_revision(&self) -> i64 {
        self.place.revision
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.version == 0
    }

    /// What it counts for in limits and quotas.
    pub(super) fn size(&self) -> u64 {
        ENTRY_SIZE + (self.key.len() + self.value_size) as u64
    }

    /// Its bytes in an answer, at most.
    pub(super) fn told_size(&self) -> usize {
        NUMBERS_SIZE + self.key.len() + self.value_size
    }

    pub(super) fn without_value(self) -> Version {
        Version { value_size: 0, value: Some(Bytes::new()), ..self }
    }

    /// As clients are told of it.
    pub(super) fn with(&self, value: Bytes) -> KeyValue {
        let Version { create_revision, version, lease, .. } = *self;
        let (key, mod_revision) = (self.key.clone(), self.mod_revision());
        KeyValue { key, create_revision, mod_revision, version, value, lease }
    }

    pub(super) fn encode(&self) -> Bytes {
        let value = self.value.as_deref().unwrap_or_default();
        let mut out = Vec::with_capacity(HEADER_SIZE + self.key.len() + value.len());
        out.put_u32(self.key.len() as u32);
        out.put_u32(self.value_size as u32);
        out.put_u32(self.place.index);
        for number in [self.place.revision, self.create_revision, self.version, self.lease] {
            out.put_i64(number);
        }
        out.put_i64(self.ended);
        out.put_u64(self.offset);
        out.put_slice(&self.key);
        out.put_slice(value);
        out.into()
    }

    /// The inverse of [`Version::encode`], without a copy.
    pub(super) fn decode(mut bytes: Bytes) -> Version {
        let (key_size, value_size) = (bytes.get_u32() as usize, bytes.get_u32() as usize);
        Version {
            place: Place { index: bytes.get_u32(), revision: bytes.get_i64() },
            create_revision: bytes.get_i64(),
            version: bytes.get_i64(),
            lease: bytes.get_i64(),
            ended: bytes.get_i64(),
            offset: bytes.get_u64(),
            key: bytes.split_to(key_size),
            value_size,
            value: (bytes.len() == value_size).then_some(bytes),
        }
    }

    /// What a checkpoint keeps of an encoded version: values of up to 128 bytes, and of small logs
    /// none.
    pub(super) fn kept(mut bytes: Bytes) -> Bytes {
        let mut header = &bytes[..];
        let (key_size, value_size) = (header.get_u32() as usize, header.get_u32());
        if u64::from(value_size) > small_log_size() >> 16 {
            bytes.truncate(HEADER_SIZE + key_size);
        }
        bytes
    }
}
