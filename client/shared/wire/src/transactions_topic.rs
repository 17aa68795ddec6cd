//! The record formats of `__transaction_state`, in which transaction coordinators store their
//! state.
//!
//! The key is a transactional id, and the value is the state of its transaction. A record without a
//! value is a tombstone that deletes the id.

use bytes::Bytes;

use crate::Str;
use crate::error::{DecodeError, EncodeError};
use crate::field::Field;
use crate::reader::Reader;
use crate::schema::structs;
use crate::versioned::{self, classic};

/// Version of the value that every reader knows.
pub const TRANSACTION_VALUE_VERSION: i16 = 0;

/// Version of the value that tells of a change of the producer's id or epoch, too.
pub const RENEWED_VALUE_VERSION: i16 = 1;

/// The highest version of values that can be read, and the first with tagged fields.
const VALUE_VERSION_MAX: i16 = 1;

/// Version of the keys.
const KEY: i16 = 0;

structs! {
    /// Names a transaction.
    struct TransactionKey {
        /// The transactional id.
        transactional_id: Str => 0..;
    }

    /// How a transaction stands.
    struct TransactionValue {
        /// The producer's id.
        producer_id: i64 => 0..;
        /// The id before the last change of ids; -1: none.
        previous_producer_id: i64 => 1.., default -1, tag 0;
        /// The id after the next one; -1: none.
        next_producer_id: i64 => 1.., default -1, tag 1;
        /// The producer's epoch.
        producer_epoch: i16 => 0..;
        /// How long the transaction may stay open, in ms.
        transaction_timeout_ms: i32 => 0..;
        /// The state, by Kafka's number.
        transaction_status: i8 => 0..;
        /// The partitions that it wrote to; null for a transaction that is not begun.
        transaction_partitions: Option<Vec<TransactionPartitions>> => 0..;
        /// When the state changed last, in ms since 1970.
        transaction_last_update_timestamp_ms: i64 => 0..;
        /// When the transaction began, in ms since 1970; -1: it did not.
        transaction_start_timestamp_ms: i64 => 0..;
        /// Level of the feature `transaction.version` that the client has.
        client_transaction_version: i16 => 1.., tag 2;
        /// Our own: the producer was given its epoch because it said which one it had.
        synod_renewed: bool => 1.., tag 21337;
    }

    /// Partitions of one topic.
    struct TransactionPartitions {
        /// The topic's name.
        topic: Str => 0..;
        /// Indexes of the partitions.
        partition_ids: Vec<i32> => 0..;
    }
}

impl TransactionKey {
    /// Reads a record's key; `None` for one of a kind that this crate does not know.
    ///
    /// # Errors
    /// When the bytes are no key.
    pub fn decode(key: Bytes) -> Result<Option<Self>, DecodeError> {
        let mut r = Reader::new(key);
        r.set_context("key version");
        let version = i16::read(&mut r, classic(0))?;
        if version != KEY {
            return Ok(None);
        }
        let key = Self::read(&mut r, classic(version))?;
        r.finish()?;
        Ok(Some(key))
    }

    /// The record's key.
    ///
    /// # Errors
    /// When the id is too long.
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        versioned::encode(KEY, self, classic(KEY))
    }
}

versioned::value!(TransactionValue, highest VALUE_VERSION_MAX, flexible VALUE_VERSION_MAX);

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;
    use crate::field::Version;
    use crate::tests::sample::Sample;

    #[test]
    fn record_encoding_matches_kafka() {
        let key = TransactionKey { transactional_id: "tx".into() };
        let bytes = key.encode().unwrap();
        assert_eq!(bytes, &b"\0\0\0\x02tx"[..]);
        assert_eq!(TransactionKey::decode(bytes).unwrap(), Some(key));
        let value = TransactionValue {
            producer_id: 7,
            producer_epoch: 2,
            transaction_timeout_ms: 60_000,
            transaction_status: 1,
            transaction_partitions: Some(vec![TransactionPartitions {
                topic: "t".into(),
                partition_ids: vec![3],
            }]),
            transaction_last_update_timestamp_ms: 9,
            transaction_start_timestamp_ms: 8,
            ..TransactionValue::default()
        };
        let bytes = value.encode(TRANSACTION_VALUE_VERSION).unwrap();
        let expected = b"\0\0\0\0\0\0\0\0\0\x07\0\x02\0\0\xea\x60\x01\0\0\0\x01\0\x01t\
            \0\0\0\x01\0\0\0\x03\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x08";
        assert_eq!(bytes, &expected[..]);
    }

    #[test]
    fn every_value_version_round_trips() {
        let mut random = Random::new(1);
        for number in 0..=VALUE_VERSION_MAX {
            for _ in 0..50 {
                let version = Version { number, flexible: number >= VALUE_VERSION_MAX };
                let value = TransactionValue::sample(&mut random, version);
                let bytes = value.encode(number).unwrap();
                assert_eq!(TransactionValue::decode(bytes).unwrap(), value);
            }
        }
    }

    #[test]
    fn malformed_records_are_errors() {
        assert!(TransactionKey::decode(Bytes::from_static(b"\0")).is_err());
        assert!(TransactionKey::decode(Bytes::from_static(b"\0\0\0\x05t")).is_err());
        assert_eq!(TransactionKey::decode(Bytes::from_static(b"\0\x09any")).unwrap(), None);
        assert!(TransactionValue::decode(Bytes::from_static(b"\0\x02")).is_err(), "newer");
        assert!(TransactionValue::default().encode(2).is_err());
    }
}
