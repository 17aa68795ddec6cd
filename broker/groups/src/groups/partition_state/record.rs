//! The record of `__consumer_offsets` that holds the state of one partition.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use synod_cluster::state_log::{EncodedRecord, StateError};
use synod_log::key::PartitionKey;
use synod_wire::Str;

/// Version of the value.
const VALUE_VERSION: i16 = 0;

/// What a service has stored for a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionState {
    /// The first offset that is not finished.
    pub start_offset: u64,
    /// The service's own encoding of the rest; empty after a reset.
    pub data: Bytes,
    pub counts: StateCounts,
}

/// Numbers of records, for tools and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateCounts {
    /// Offsets from the start offset on that are finished.
    pub finished: u64,
    pub in_flight: u64,
    /// Records that were delivered and wait for another delivery.
    pub retrying: u64,
    /// Dead letters that are not in the dead-letter topic yet.
    pub archiving: u64,
    /// All records that were ever rejected or reached the delivery limit.
    pub dead: u64,
    /// Kafka's code for the reason why dead letters cannot be written; 0: none.
    pub dead_letter_error: i16,
}

impl PartitionState {
    /// The number of unfinished records in a partition that has these offsets.
    #[must_use]
    pub fn lag(&self, log: Range<u64>) -> u64 {
        let unfinished = log.end.saturating_sub(self.start_offset);
        unfinished.saturating_sub(self.counts.finished).min(log.end.saturating_sub(log.start))
    }
}

/// A partition's state with the numbers that fence its writers. The order of the fields, also of
/// the nested ones, is the format on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredState {
    /// The latest round in which a leader of the partition has read it.
    pub round: u32,
    pub epoch: u64,
    /// The sequence number of that round's latest write; 0: none.
    pub sequence: u64,
    /// `None` before the first write.
    pub state: Option<PartitionState>,
}

impl StoredState {
    /// Whether it only records that the partition existed when the group began to use the topic.
    #[must_use]
    pub fn is_placeholder(&self) -> bool {
        *self == StoredState::default()
    }
}

/// A group's state of a partition from now on.
#[derive(Clone, Debug, PartialEq)]
pub struct StateRecord {
    pub group: Str,
    pub partition: PartitionKey,
    /// `None` deletes it.
    pub stored: Option<Arc<StoredState>>,
}

impl StateRecord {
    /// Version of the key. Kafka's tools skip versions that they do not know.
    pub(in crate::groups) const KEY: i16 = 21338;

    /// The key is its version, the topic id, the partition and the group.
    pub(in crate::groups) fn encode(&self) -> EncodedRecord {
        let mut key = Vec::with_capacity(22 + self.group.len());
        key.put_i16(Self::KEY);
        key.put_slice(&self.partition.topic);
        key.put_u32(self.partition.partition);
        key.put_slice(self.group.as_bytes());
        let value = self.stored.as_deref().map(|stored| {
            let size = 64 + stored.state.as_ref().map_or(0, |it| it.data.len());
            let mut value = Vec::with_capacity(size);
            value.put_i16(VALUE_VERSION);
            postcard::to_extend(stored, &mut value).expect("a state has a known length");
            value.into()
        });
        EncodedRecord { key: Some(key.into()), value }
    }

    /// The inverse of [`StateRecord::encode`]. The result shares no memory with the bytes.
    pub(in crate::groups) fn decode(record: &EncodedRecord) -> Result<Self, StateError> {
        let mut key = record.key.as_deref().unwrap_or_default();
        let mut topic = [0; 16];
        key.try_get_i16()?;
        key.try_copy_to_slice(&mut topic)?;
        let partition = PartitionKey { topic, partition: key.try_get_u32()? };
        let group = std::str::from_utf8(key)?.to_owned().into();
        let Some(mut value) = record.value.as_deref() else {
            return Ok(Self { group, partition, stored: None });
        };
        if value.try_get_i16()? != VALUE_VERSION {
            return Err("a partition state has a newer format; upgrade the broker".into());
        }
        let stored = postcard::from_bytes(value).map_err(|error| error.to_string())?;
        Ok(Self { group, partition, stored: Some(Arc::new(stored)) })
    }
}
