//! The fixed-size header of a record batch.

use bytes::Bytes;
use synod_batch::{
    CODEC_MASK, CONTROL_BIT, DELETE_HORIZON_BIT, HEADER_SIZE, LENGTH_PREFIX_SIZE,
    LOG_APPEND_TIME_BIT, TRANSACTIONAL_BIT, field,
};

use super::{BatchError, Compression, RecordIter};

/// Who set the timestamps of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer; each record has its own.
    CreateTime,
    /// The leader, on append; every record has the batch's max timestamp.
    LogAppendTime,
}

/// The 61 bytes in front of a batch's records, decoded. All fields as on the wire: parsing checks
/// their form only, since what else is legal depends on who sent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record. Zero in a produce request; stamped by the leader.
    pub base_offset: i64,
    /// Bytes after this field; the whole batch is 12 larger.
    pub batch_length: i32,
    /// Round in which the batch was first proposed; -1 in a produce request.
    pub partition_leader_epoch: i32,
    /// Record format; always 2.
    pub magic: i8,
    /// CRC-32C of everything from the attributes on.
    pub crc: u32,
    /// Bit field; see the accessors.
    pub attributes: i16,
    /// Offset of the last record minus the base offset (records may have been compacted away).
    pub last_offset_delta: i32,
    /// Milliseconds since 1970 that the records' timestamp deltas count from.
    pub base_timestamp: i64,
    /// Greatest timestamp in the batch, or the append time.
    pub max_timestamp: i64,
    /// Producer that made the batch; -1: not idempotent.
    pub producer_id: i64,
    /// Incarnation of that producer id.
    pub producer_epoch: i16,
    /// Sequence number of the first record; -1: not idempotent.
    pub base_sequence: i32,
    /// How many records follow.
    pub record_count: i32,
}

impl BatchHeader {
    /// Decodes the first 61 bytes of `bytes`; what follows is not looked at.
    ///
    /// # Errors
    /// [`BatchError::Truncated`] when there are fewer than 61 bytes, [`BatchError::Magic`] for an
    /// older or unknown format, [`BatchError::Length`] when the length field is shorter than a
    /// header, [`BatchError::Negative`] for what only counts up.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        Ok(Self::from(&synod_batch::BatchHeader::parse(bytes)?))
    }

    /// The header's 61 bytes.
    pub fn to_bytes(&self) -> [u8; HEADER_SIZE] {
        let mut out = [0; HEADER_SIZE];
        field::BASE_OFFSET.put(&mut out, self.base_offset);
        field::BATCH_LENGTH.put(&mut out, self.batch_length);
        field::LEADER_EPOCH.put(&mut out, self.partition_leader_epoch);
        field::MAGIC.put(&mut out, self.magic);
        field::CRC.put(&mut out, self.crc);
        field::ATTRIBUTES.put(&mut out, self.attributes);
        field::LAST_OFFSET_DELTA.put(&mut out, self.last_offset_delta);
        field::BASE_TIMESTAMP.put(&mut out, self.base_timestamp);
        field::MAX_TIMESTAMP.put(&mut out, self.max_timestamp);
        field::PRODUCER_ID.put(&mut out, self.producer_id);
        field::PRODUCER_EPOCH.put(&mut out, self.producer_epoch);
        field::BASE_SEQUENCE.put(&mut out, self.base_sequence);
        field::RECORD_COUNT.put(&mut out, self.record_count);
        out
    }

    /// Size of the whole batch in bytes, header included. At least 61 for a parsed header.
    pub fn size(&self) -> usize {
        LENGTH_PREFIX_SIZE + usize::try_from(self.batch_length).unwrap_or(0)
    }

    /// The codec of the records.
    ///
    /// # Errors
    /// [`BatchError::Codec`] for an id without a codec.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        let id = (self.attributes & CODEC_MASK) as u8;
        Compression::from_id(id).ok_or(BatchError::Codec { id })
    }

    /// Who set the timestamps.
    pub fn timestamp_type(&self) -> TimestampType {
        match self.attributes & LOG_APPEND_TIME_BIT {
            0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        }
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether the batch holds a control record (a transaction marker) and no user data.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Whether the base timestamp is a delete horizon, set by compaction.
    pub fn has_delete_horizon(&self) -> bool {
        self.attributes & DELETE_HORIZON_BIT != 0
    }

    /// Whether an idempotent producer made the batch.
    pub fn is_idempotent(&self) -> bool {
        self.producer_id >= 0
    }

    /// Whether the count and the last offset delta agree and there is at least one record: what a
    /// leader demands of a produced batch. Compacted batches have gaps and are not dense.
    pub fn is_dense(&self) -> bool {
        self.record_count > 0 && self.last_offset_delta == self.record_count - 1
    }

    /// Offset of the last record (or of the one compaction removed); saturates on hostile input.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// The offset after the last one; saturates on hostile input.
    pub fn end_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// The records in `body`, the record section of the batch with this header, decompressed if
    /// need be into at most `max_size` bytes. What is not compressed is not copied, and `max_size`
    /// does not apply to it.
    ///
    /// # Errors
    /// [`BatchError::Codec`], [`BatchError::Compressed`], [`BatchError::TooLarge`] from
    /// decompression; [`BatchError::Count`] when the record count cannot be true. Errors inside
    /// single records come from the iterator.
    pub fn records(&self, body: Bytes, max_size: usize) -> Result<RecordIter, BatchError> {
        RecordIter::new(self, self.compression()?.decompress(body, max_size)?, max_size)
    }

    /// The attributes for a batch of these properties.
    pub(super) fn attributes_of(codec: Compression, transactional: bool, control: bool) -> i16 {
        let mut attributes = i16::from(codec.id());
        if transactional {
            attributes |= TRANSACTIONAL_BIT;
        }
        if control {
            attributes |= CONTROL_BIT;
        }
        attributes
    }
}

impl From<&synod_batch::BatchHeader> for BatchHeader {
    fn from(header: &synod_batch::BatchHeader) -> Self {
        let raw = header.as_bytes();
        Self {
            base_offset: field::BASE_OFFSET.of(raw),
            batch_length: field::BATCH_LENGTH.of(raw),
            partition_leader_epoch: field::LEADER_EPOCH.of(raw),
            magic: field::MAGIC.of(raw),
            crc: field::CRC.of(raw),
            attributes: field::ATTRIBUTES.of(raw),
            last_offset_delta: field::LAST_OFFSET_DELTA.of(raw),
            base_timestamp: field::BASE_TIMESTAMP.of(raw),
            max_timestamp: field::MAX_TIMESTAMP.of(raw),
            producer_id: field::PRODUCER_ID.of(raw),
            producer_epoch: field::PRODUCER_EPOCH.of(raw),
            base_sequence: field::BASE_SEQUENCE.of(raw),
            record_count: field::RECORD_COUNT.of(raw),
        }
    }
}
