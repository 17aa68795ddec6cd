//! The pages of a large state. Each is a record of its own, so a write replaces only some of them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use synod_cluster::state_log::{EncodedRecord, StateError};
use synod_log::key::PartitionKey;
use synod_wire::Str;

use super::record::PartitionState;
use super::request::WriteState;
use crate::groups::record::GroupRecord;
use crate::groups::state::GroupFacts;

/// The pages of one group, by their partition and their first offset.
pub(in crate::groups) type Pages = rpds::RedBlackTreeMapSync<(PartitionKey, u64), Arc<Bytes>>;

/// Replaces a state's own data and some of its pages, all in one batch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WritePages {
    pub write: WriteState,
    /// The sequence numbers of the state that the writer has read, and of its first write after
    /// that. Any other write in between has left pages that this writer does not know.
    pub read_sequence: u64,
    pub first_sequence: u64,
    /// The pages that begin within these offsets are deleted, unless `pages` has them.
    pub replaced: Vec<Range<u64>>,
    /// By their first offsets.
    pub pages: Vec<(u64, Bytes)>,
}

/// A state without pages depends on no earlier one.
impl From<WriteState> for WritePages {
    fn from(write: WriteState) -> WritePages {
        let replaced = Vec::from_iter(Some(0..u64::MAX));
        WritePages { write, read_sequence: 0, first_sequence: 0, replaced, pages: Vec::new() }
    }
}

impl WritePages {
    /// The records that change the pages.
    pub(super) fn records(&self, facts: &GroupFacts) -> Vec<GroupRecord> {
        let group = &self.write.key.group;
        let partition = self.write.key.partition_key();
        let new = BTreeSet::from_iter(self.pages.iter().map(|(offset, _)| *offset));
        let old = self.replaced.iter().flat_map(|offsets| facts.pages_within(partition, offsets));
        let deleted = old.filter(|(offset, _)| !new.contains(offset));
        let deleted = deleted.map(|(offset, _)| PageRecord::of(group, partition, offset, None));
        let put = |(offset, data): &(u64, Bytes)| {
            PageRecord::of(group, partition, *offset, Some(data.clone()))
        };
        deleted.chain(self.pages.iter().map(put)).collect()
    }
}

impl GroupFacts {
    /// A partition's state, with all its pages after its own data.
    #[must_use]
    pub fn whole_state(&self, partition: PartitionKey) -> Option<PartitionState> {
        let mut state = self.partitions.get(&partition)?.state.clone()?;
        let mut pages = self.pages_within(partition, &(0..u64::MAX)).peekable();
        if pages.peek().is_some() {
            let mut data = state.data.to_vec();
            pages.for_each(|(_, page)| data.extend_from_slice(page));
            state.data = data.into();
        }
        Some(state)
    }

    /// The records that delete all pages of a partition.
    pub(super) fn page_deletions(
        &self,
        group: &Str,
        partition: PartitionKey,
    ) -> impl Iterator<Item = GroupRecord> {
        let pages = self.pages_within(partition, &(0..u64::MAX));
        pages.map(move |(offset, _)| PageRecord::of(group, partition, offset, None))
    }

    fn pages_within<'a>(
        &'a self,
        partition: PartitionKey,
        offsets: &Range<u64>,
    ) -> impl Iterator<Item = (u64, &'a Bytes)> + use<'a> {
        let keys = (partition, offsets.start)..(partition, offsets.end.max(offsets.start));
        self.pages.range(keys).map(|((_, offset), page)| (*offset, &**page))
    }
}

/// One page from now on.
#[derive(Clone, Debug, PartialEq)]
pub struct PageRecord {
    pub group: Str,
    pub partition: PartitionKey,
    pub offset: u64,
    /// `None` deletes it.
    pub data: Option<Arc<Bytes>>,
}

impl PageRecord {
    /// Version of the key. Kafka's tools skip versions that they do not know.
    pub(in crate::groups) const KEY: i16 = 21339;

    fn of(group: &Str, partition: PartitionKey, offset: u64, data: Option<Bytes>) -> GroupRecord {
        let data = data.map(Arc::new);
        GroupRecord::Page(PageRecord { group: group.clone(), partition, offset, data })
    }

    /// The key is its version, the topic id, the partition, the first offset and the group. The
    /// value is the page.
    pub(in crate::groups) fn encode(&self) -> EncodedRecord {
        let mut key = Vec::with_capacity(30 + self.group.len());
        key.put_i16(Self::KEY);
        key.put_slice(&self.partition.topic);
        key.put_u32(self.partition.partition);
        key.put_u64(self.offset);
        key.put_slice(self.group.as_bytes());
        EncodedRecord { key: Some(key.into()), value: self.data.as_deref().cloned() }
    }

    /// The inverse of [`PageRecord::encode`]. The result shares no memory with the bytes.
    pub(in crate::groups) fn decode(record: &EncodedRecord) -> Result<Self, StateError> {
        let mut key = record.key.as_deref().unwrap_or_default();
        let mut topic = [0; 16];
        key.try_get_i16()?;
        key.try_copy_to_slice(&mut topic)?;
        let partition = PartitionKey { topic, partition: key.try_get_u32()? };
        let offset = key.try_get_u64()?;
        let group = std::str::from_utf8(key)?.to_owned().into();
        let data = record.value.as_deref().map(|page| Arc::new(Bytes::copy_from_slice(page)));
        Ok(PageRecord { group, partition, offset, data })
    }
}
