//! Transaction markers: control batches with one record, which tell how a transaction ended.

use bytes::Bytes;

use crate::{
    Batch, BatchHeader, CONTROL_BIT, HEADER_SIZE, LENGTH_PREFIX_SIZE, MAGIC, TRANSACTIONAL_BIT,
    field,
};

/// Bytes of a marker's record.
const RECORD_SIZE: usize = 32;

/// Template of the record, with zeros for the type, coordinator epoch and transaction number.
/// Lengths are zigzag varints, so each is encoded as twice its value.
const RECORD: [u8; RECORD_SIZE] = *b"\x3e\0\0\0\
    \x08\0\0\0\0\
    \x0c\0\0\0\0\0\0\
    \x02\x0asynod\x10\0\0\0\0\0\0\0\0";
const TYPE: usize = 7;
const COORDINATOR_EPOCH: usize = 12;
const NUMBER: usize = 24;

const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// How a transaction of a producer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch from now on.
    pub producer_epoch: i16,
    /// True for a commit, false for an abort.
    pub is_commit: bool,
    /// Epoch (round) of the coordinator that ended the transaction.
    pub coordinator_epoch: i32,
    /// Transaction number, increasing for each producer; 0 if unknown. It is stored in a record
    /// header, which Kafka's clients ignore.
    pub number: u64,
}

impl Marker {
    /// The marker in a batch, if it is one: `body` follows the header.
    #[must_use]
    pub fn parse(header: &BatchHeader, body: &[u8]) -> Option<Self> {
        let record: &[u8; RECORD_SIZE] = body.try_into().ok().filter(|_| header.is_control())?;
        let is_commit = match i16::from_be_bytes([record[TYPE], record[TYPE + 1]]) {
            ABORT => false,
            COMMIT => true,
            _ => return None,
        };
        let epoch = record[COORDINATOR_EPOCH..].first_chunk::<4>()?;
        let number = record[NUMBER..].first_chunk::<8>()?;
        Some(Self {
            producer_id: header.producer_id()?,
            producer_epoch: header.producer_epoch(),
            is_commit,
            coordinator_epoch: i32::from_be_bytes(*epoch),
            number: u64::from_be_bytes(*number),
        })
    }

    /// Size of a marker's batch.
    pub const BATCH_SIZE: usize = HEADER_SIZE + RECORD_SIZE;

    /// Encodes the marker as a control batch. The leader sets its offset and leader epoch.
    #[must_use]
    pub fn batch(&self, timestamp_ms: i64) -> Batch {
        let mut record = RECORD;
        let kind = if self.is_commit { COMMIT } else { ABORT };
        record[TYPE..TYPE + 2].copy_from_slice(&kind.to_be_bytes());
        record[COORDINATOR_EPOCH..COORDINATOR_EPOCH + 4]
            .copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        record[NUMBER..].copy_from_slice(&self.number.to_be_bytes());
        let mut header = [0; HEADER_SIZE];
        let length = (Self::BATCH_SIZE - LENGTH_PREFIX_SIZE) as i32;
        field::BATCH_LENGTH.put(&mut header, length);
        field::MAGIC.put(&mut header, MAGIC);
        field::ATTRIBUTES.put(&mut header, TRANSACTIONAL_BIT | CONTROL_BIT);
        field::BASE_TIMESTAMP.put(&mut header, timestamp_ms);
        field::MAX_TIMESTAMP.put(&mut header, timestamp_ms);
        field::PRODUCER_ID.put(&mut header, self.producer_id);
        field::PRODUCER_EPOCH.put(&mut header, self.producer_epoch);
        field::BASE_SEQUENCE.put(&mut header, -1);
        field::RECORD_COUNT.put(&mut header, 1);
        let mut batch =
            Batch { header: BatchHeader(header), body: Bytes::copy_from_slice(&record) };
        let crc = batch.computed_crc();
        field::CRC.put(&mut batch.header.0, crc);
        batch
    }
}
