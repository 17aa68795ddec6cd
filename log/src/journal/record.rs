//! Journal records and their encoding.
//!
//! ```text
//! kind 1  promise      key, promised (round, node), accepted (round, node)
//! kind 2  mark         key, durable end
//! kind 3  start        key, log start offset
//! kind 4  forget       key
//! kind 5  incarnation  number
//! kind 6  closed
//! kind 7  decided      key, decided end; from format 2 on
//! ```
//!
//! A kind is one byte; a key is 16 bytes of topic id and a `u32`; rounds and nodes are `u32`, the
//! rest `u64`; all little-endian.

use crate::key::PartitionKey;

/// A ballot as this package sees it: two numbers, ordered by round, then node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// The ballot's number.
    pub round: u32,
    /// The node that leads it.
    pub node: u32,
}

/// A replica's durable promise and acceptance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PersistedPromise {
    /// The highest ballot promised. Never goes back.
    pub promised: Ballot,
    /// The ballot under which the whole log was accepted; zero before the first. Never goes back,
    /// never above `promised`.
    pub accepted: Ballot,
}

/// A journal record. A later record overrides an earlier one of the same kind and partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JournalRecord {
    /// The partition's replica made a promise.
    Promise {
        /// The partition.
        key: PartitionKey,
        /// The promise.
        promise: PersistedPromise,
    },
    /// Durability mark: the log is synced up to this offset. It may decrease: a lower mark is
    /// persisted before synced batches are truncated, or recovery would report corruption.
    Mark {
        /// The partition.
        key: PartitionKey,
        /// First offset that is not known to be synced.
        durable_end: u64,
    },
    /// Everything before this offset of the partition is deleted. The greatest one counts.
    Start {
        /// The partition.
        key: PartitionKey,
        /// First offset that may still be read.
        offset: u64,
    },
    /// The replica knows that its synced log is decided up to this offset.
    Decided {
        /// The partition.
        key: PartitionKey,
        /// First offset that is not known to be decided.
        end: u64,
    },
    /// The partition was removed from this node. Discards all its earlier records.
    Forget {
        /// The partition.
        key: PartitionKey,
    },
    /// The journal was opened; each opening has a higher number.
    Incarnation(u64),
    /// The journal was closed cleanly, after all marks were written.
    Closed,
}

impl JournalRecord {
    /// The partition that the record belongs to, if any.
    #[must_use]
    pub fn key(&self) -> Option<PartitionKey> {
        match self {
            Self::Promise { key, .. }
            | Self::Mark { key, .. }
            | Self::Start { key, .. }
            | Self::Decided { key, .. }
            | Self::Forget { key } => Some(*key),
            Self::Incarnation(_) | Self::Closed => None,
        }
    }

    /// The oldest format of the journal that has this kind of record.
    pub(super) fn format(&self) -> u32 {
        if matches!(self, Self::Decided { .. }) { 2 } else { 1 }
    }

    /// Bytes that [`JournalRecord::encode`] appends.
    pub(super) fn encoded_size(&self) -> usize {
        match self {
            Self::Promise { .. } => 1 + 20 + 16,
            Self::Mark { .. } | Self::Start { .. } | Self::Decided { .. } => 1 + 20 + 8,
            Self::Forget { .. } => 1 + 20,
            Self::Incarnation(_) => 1 + 8,
            Self::Closed => 1,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let end = out.len() + self.encoded_size();
        let kind = match self {
            Self::Promise { .. } => 1,
            Self::Mark { .. } => 2,
            Self::Start { .. } => 3,
            Self::Forget { .. } => 4,
            Self::Incarnation(_) => 5,
            Self::Closed => 6,
            Self::Decided { .. } => 7,
        };
        out.push(kind);
        if let Some(key) = self.key() {
            out.extend_from_slice(&key.topic);
            out.extend_from_slice(&key.partition.to_le_bytes());
        }
        match self {
            Self::Promise { promise: PersistedPromise { promised, accepted }, .. } => {
                for number in [promised.round, promised.node, accepted.round, accepted.node] {
                    out.extend_from_slice(&number.to_le_bytes());
                }
            }
            Self::Mark { durable_end: number, .. }
            | Self::Start { offset: number, .. }
            | Self::Decided { end: number, .. }
            | Self::Incarnation(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::Forget { .. } | Self::Closed => {}
        }
        assert_eq!(out.len(), end, "encoded_size is wrong");
    }

    /// Takes one record off the front of `bytes`; `None` when there is none.
    pub(super) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let kind = take::<1>(bytes)?[0];
        Some(match kind {
            1 => Self::Promise {
                key: take_key(bytes)?,
                promise: PersistedPromise {
                    promised: take_ballot(bytes)?,
                    accepted: take_ballot(bytes)?,
                },
            },
            2 => Self::Mark { key: take_key(bytes)?, durable_end: take_u64(bytes)? },
            3 => Self::Start { key: take_key(bytes)?, offset: take_u64(bytes)? },
            4 => Self::Forget { key: take_key(bytes)? },
            5 => Self::Incarnation(take_u64(bytes)?),
            6 => Self::Closed,
            7 => Self::Decided { key: take_key(bytes)?, end: take_u64(bytes)? },
            _ => return None,
        })
    }
}

pub(crate) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*first)
}

pub(crate) fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    take(bytes).map(u32::from_le_bytes)
}

pub(crate) fn take_u64(bytes: &mut &[u8]) -> Option<u64> {
    take(bytes).map(u64::from_le_bytes)
}

pub(crate) fn take_key(bytes: &mut &[u8]) -> Option<PartitionKey> {
    Some(PartitionKey { topic: take(bytes)?, partition: take_u32(bytes)? })
}

fn take_ballot(bytes: &mut &[u8]) -> Option<Ballot> {
    Some(Ballot { round: take_u32(bytes)?, node: take_u32(bytes)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_record_kind_round_trips_and_truncation_is_detected() {
        let key = PartitionKey { topic: *b"0123456789abcdef", partition: 7 };
        let promise = PersistedPromise {
            promised: Ballot { round: 5, node: 2 },
            accepted: Ballot { round: 4, node: u32::MAX },
        };
        for record in [
            JournalRecord::Promise { key, promise },
            JournalRecord::Mark { key, durable_end: u64::MAX },
            JournalRecord::Start { key, offset: 1 << 40 },
            JournalRecord::Decided { key, end: 1 << 41 },
            JournalRecord::Forget { key },
            JournalRecord::Incarnation(3),
            JournalRecord::Closed,
        ] {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            assert_eq!(bytes.len(), record.encoded_size());
            let mut rest = &bytes[..];
            assert_eq!(JournalRecord::decode(&mut rest), Some(record));
            assert!(rest.is_empty());
            for cut in 0..bytes.len() {
                assert_eq!(JournalRecord::decode(&mut &bytes[..cut]), None);
            }
        }
        assert_eq!(JournalRecord::decode(&mut &[0u8; 64][..]), None);
        assert_eq!(JournalRecord::decode(&mut &[8u8; 64][..]), None);
    }
}
