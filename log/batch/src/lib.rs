//! A Kafka record batch (format 2): a header of 61 bytes, and the records, compressed or not.
//!
//! The log, the codec and the broker read and write headers with this code alone; [`field`] has
//! their layout. Malformed input returns an error and never panics.

use std::fmt;
use std::io::IoSlice;

use bytes::{Buf as _, Bytes};
use crc_fast::{CrcAlgorithm, Digest};

pub mod field;
mod gap;
mod marker;

pub use marker::Marker;

/// Size in bytes of a batch's header.
pub const HEADER_SIZE: usize = 61;

/// Bytes before the part that the batch length counts.
pub const LENGTH_PREFIX_SIZE: usize = 12;

/// Position from which the checksum covers everything.
pub const CRC_START: usize = 21;

/// The record format.
pub const MAGIC: i8 = 2;

const _: () = assert!(LENGTH_PREFIX_SIZE == field::BATCH_LENGTH.position + size_of::<i32>());
const _: () = assert!(CRC_START == field::CRC.position + size_of::<u32>());
const _: () = assert!(HEADER_SIZE == field::RECORD_COUNT.position + size_of::<i32>());

/// Attribute bits that select the compression codec.
pub const CODEC_MASK: i16 = 0b111;
/// Attribute bit: the timestamps are the broker's time of appending.
pub const LOG_APPEND_TIME_BIT: i16 = 1 << 3;
/// Attribute bit: the batch belongs to a transaction.
pub const TRANSACTIONAL_BIT: i16 = 1 << 4;
/// Attribute bit: the batch holds a transaction marker instead of records.
pub const CONTROL_BIT: i16 = 1 << 5;
/// Attribute bit: the base timestamp is a delete horizon, set by compaction.
pub const DELETE_HORIZON_BIT: i16 = 1 << 6;

/// Body size from which a header change updates the checksum by CRC combination instead of
/// recomputing it. Combining costs about as much as checksumming this many bytes.
const COMBINED_SIZE: usize = 512 * 1024;

/// Minimum batch length in this format: the header without the length prefix.
const LENGTH_MIN: i32 = (HEADER_SIZE - LENGTH_PREFIX_SIZE) as i32;

/// Minimum batch length in any format.
const OLD_LENGTH_MIN: i32 = 14;

/// Why a batch is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end before the batch does.
    #[error("a batch of {needed} bytes is truncated to {available}")]
    Incomplete {
        /// Size of the whole batch, or of the header if that is incomplete too.
        needed: usize,
        /// Number of bytes available.
        available: usize,
    },
    /// The batch length is negative or too small for a header.
    #[error("invalid batch size {0}")]
    BadSize(i32),
    /// Only format 2 is stored.
    #[error("unsupported record format {0}; expected 2")]
    BadMagic(i8),
    /// The last offset delta or the record count is negative.
    #[error("invalid {field} {value} in a batch")]
    BadCount {
        /// The field's name.
        field: &'static str,
        /// Its value.
        value: i32,
    },
    /// The content does not match its checksum.
    #[error("checksum {computed:#010x} instead of {stored:#010x}")]
    BadChecksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the content.
        computed: u32,
    },
}

/// Computes the checksum of a complete encoded batch.
#[inline]
#[must_use]
pub fn checksum(batch: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(batch.get(CRC_START..).unwrap_or_default())
}

/// The first [`HEADER_SIZE`] bytes of a batch, validated except for the checksum.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
// Unaligned, it is moved in and out of a `Result` in overlapping pieces, which stalls the CPU.
#[repr(align(8))]
pub struct BatchHeader([u8; HEADER_SIZE]);

// Readers call these for every batch, and the release build does not optimize across packages.
impl BatchHeader {
    /// Parses the header at the beginning of `bytes`. Validates only its structure: the checksum
    /// covers the records too and is checked by [`Batch::verify_crc`].
    ///
    /// # Errors
    /// Every [`BatchError`] except `BadChecksum`; `Incomplete` only if the header is truncated.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(raw) = bytes.first_chunk::<HEADER_SIZE>() else {
            // Report an older format as `BadMagic` even if it is shorter than a v2 header.
            return Err(match bytes.get(field::MAGIC.position).map(|magic| *magic as i8) {
                Some(magic) if magic != MAGIC => BatchError::BadMagic(magic),
                _ => BatchError::Incomplete { needed: HEADER_SIZE, available: bytes.len() },
            });
        };
        let header = Self(*raw);
        let (length, magic) = (field::BATCH_LENGTH.of(raw), header.magic());
        if length < if magic == MAGIC { LENGTH_MIN } else { OLD_LENGTH_MIN } {
            return Err(BatchError::BadSize(length));
        }
        if magic != MAGIC {
            return Err(BatchError::BadMagic(magic));
        }
        for (field, value) in [
            ("last offset delta", header.last_offset_delta()),
            ("record count", header.record_count()),
        ] {
            if value < 0 {
                return Err(BatchError::BadCount { field, value });
            }
        }
        Ok(header)
    }

    /// Like [`BatchHeader::parse`], but also requires `bytes` to contain the whole batch.
    ///
    /// # Errors
    /// Every [`BatchError`] except `BadChecksum`.
    #[inline]
    pub fn parse_whole(bytes: &[u8]) -> Result<Self, BatchError> {
        let header = Self::parse(bytes)?;
        let (needed, available) = (header.size(), bytes.len());
        if available < needed {
            return Err(BatchError::Incomplete { needed, available });
        }
        Ok(header)
    }

    /// Compares the stored checksum with the content's.
    ///
    /// # Errors
    /// [`BatchError::BadChecksum`].
    #[inline]
    pub fn check_crc(&self, computed: u32) -> Result<(), BatchError> {
        let stored = self.crc();
        if stored == computed { Ok(()) } else { Err(BatchError::BadChecksum { stored, computed }) }
    }

    /// The bytes as stored.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8; HEADER_SIZE] {
        &self.0
    }

    /// Offset of the first record. What a producer sends here means nothing until the leader has
    /// stamped the batch, and corruption can leave any value: compare it with the expected offset.
    #[must_use]
    #[inline]
    pub fn base_offset(&self) -> u64 {
        field::BASE_OFFSET.of(&self.0).cast_unsigned()
    }

    /// First offset after the batch. Saturates where a corrupt base offset would overflow.
    #[must_use]
    #[inline]
    pub fn end_offset(&self) -> u64 {
        self.base_offset().saturating_add(self.offset_count())
    }

    /// Offset of the last record, which compaction may have removed.
    #[must_use]
    #[inline]
    pub fn last_offset(&self) -> u64 {
        self.end_offset() - 1
    }

    /// How many offsets the batch covers: at least 1.
    #[must_use]
    #[inline]
    pub fn offset_count(&self) -> u64 {
        u64::from(self.last_offset_delta().unsigned_abs()) + 1
    }

    /// Size in bytes of the whole batch, header included.
    #[must_use]
    #[inline]
    pub fn size(&self) -> usize {
        LENGTH_PREFIX_SIZE + field::BATCH_LENGTH.of(&self.0).unsigned_abs() as usize
    }

    /// Round of the ballot under which the batch was first proposed.
    #[must_use]
    #[inline]
    pub fn leader_epoch(&self) -> i32 {
        field::LEADER_EPOCH.of(&self.0)
    }

    /// Record format.
    #[must_use]
    #[inline]
    pub fn magic(&self) -> i8 {
        field::MAGIC.of(&self.0)
    }

    /// The stored CRC-32C.
    #[must_use]
    #[inline]
    pub fn crc(&self) -> u32 {
        field::CRC.of(&self.0)
    }

    /// The attribute bits.
    #[must_use]
    #[inline]
    pub fn attributes(&self) -> i16 {
        field::ATTRIBUTES.of(&self.0)
    }

    /// Number of the compression codec, 0 for none.
    #[must_use]
    #[inline]
    pub fn compression(&self) -> u8 {
        (self.attributes() & CODEC_MASK) as u8
    }

    /// Whether the timestamps are the broker's time of appending.
    #[must_use]
    #[inline]
    pub fn is_log_append_time(&self) -> bool {
        self.attributes() & LOG_APPEND_TIME_BIT != 0
    }

    /// Whether the batch belongs to a transaction.
    #[must_use]
    #[inline]
    pub fn is_transactional(&self) -> bool {
        self.attributes() & TRANSACTIONAL_BIT != 0
    }

    /// Whether the batch holds a transaction marker instead of records.
    #[must_use]
    #[inline]
    pub fn is_control(&self) -> bool {
        self.attributes() & CONTROL_BIT != 0
    }

    /// Offset of the last record relative to the first.
    #[must_use]
    #[inline]
    pub fn last_offset_delta(&self) -> i32 {
        field::LAST_OFFSET_DELTA.of(&self.0)
    }

    /// Base for the records' timestamp deltas, in milliseconds since the epoch.
    #[must_use]
    #[inline]
    pub fn base_timestamp(&self) -> i64 {
        field::BASE_TIMESTAMP.of(&self.0)
    }

    /// Greatest timestamp of the records, in milliseconds since the epoch.
    #[must_use]
    #[inline]
    pub fn max_timestamp(&self) -> i64 {
        field::MAX_TIMESTAMP.of(&self.0)
    }

    /// The producer's id; `None` for a producer that is not idempotent.
    #[must_use]
    #[inline]
    pub fn producer_id(&self) -> Option<i64> {
        Some(field::PRODUCER_ID.of(&self.0)).filter(|id| *id >= 0)
    }

    /// The producer epoch; without meaning when there is no producer id.
    #[must_use]
    #[inline]
    pub fn producer_epoch(&self) -> i16 {
        field::PRODUCER_EPOCH.of(&self.0)
    }

    /// Sequence number of the first record; without meaning when there is no producer id.
    #[must_use]
    #[inline]
    pub fn base_sequence(&self) -> i32 {
        field::BASE_SEQUENCE.of(&self.0)
    }

    /// Sequence number of the last record: sequences wrap from `i32::MAX` to 0.
    #[must_use]
    #[inline]
    pub fn last_sequence(&self) -> i32 {
        let sum = i64::from(self.base_sequence()) + i64::from(self.last_offset_delta());
        (sum % (i64::from(i32::MAX) + 1)) as i32
    }

    /// Number of records, as declared by the producer.
    #[must_use]
    #[inline]
    pub fn record_count(&self) -> i32 {
        field::RECORD_COUNT.of(&self.0)
    }
}

impl fmt::Debug for BatchHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchHeader")
            .field("base_offset", &self.base_offset())
            .field("end_offset", &self.end_offset())
            .field("leader_epoch", &self.leader_epoch())
            .field("size", &self.size())
            .field("crc", &self.crc())
            .field("attributes", &self.attributes())
            .field("max_timestamp", &self.max_timestamp())
            .field("producer_id", &self.producer_id())
            .field("producer_epoch", &self.producer_epoch())
            .field("base_sequence", &self.base_sequence())
            .field("record_count", &self.record_count())
            .finish_non_exhaustive()
    }
}

/// A record batch: a mutable copy of the header, and records that share the source buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    body: Bytes,
}

impl Batch {
    /// Splits the batch at the beginning of `bytes` from the rest, copying only the header.
    ///
    /// # Errors
    /// Every [`BatchError`] except `BadChecksum`.
    pub fn parse(mut bytes: Bytes) -> Result<(Self, Bytes), BatchError> {
        let header = BatchHeader::parse_whole(&bytes)?;
        let rest = bytes.split_off(header.size());
        assert!(header.size() >= HEADER_SIZE, "batch smaller than its header");
        bytes.advance(HEADER_SIZE);
        Ok((Self { header, body: bytes }, rest))
    }

    /// The header.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The records, compressed or not, as they came.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Size in bytes of the whole batch.
    #[must_use]
    pub fn size(&self) -> usize {
        HEADER_SIZE + self.body.len()
    }

    /// As [`BatchHeader::base_offset`].
    #[must_use]
    pub fn base_offset(&self) -> u64 {
        self.header.base_offset()
    }

    /// As [`BatchHeader::end_offset`].
    #[must_use]
    pub fn end_offset(&self) -> u64 {
        self.header.end_offset()
    }

    /// As [`BatchHeader::leader_epoch`].
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.header.leader_epoch()
    }

    /// Checks the content against the header's checksum. Base offset, size and leader epoch are not
    /// covered.
    ///
    /// # Errors
    /// [`BatchError::BadChecksum`].
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        self.header.check_crc(self.computed_crc())
    }

    /// Sets the base offset and leader epoch. The checksum stays valid.
    pub fn stamp(&mut self, base_offset: u64, leader_epoch: i32) {
        field::BASE_OFFSET.put(&mut self.header.0, base_offset.cast_signed());
        field::LEADER_EPOCH.put(&mut self.header.0, leader_epoch);
    }

    /// Sets the timestamp of all records, for topics with `LogAppendTime`, and updates the
    /// checksum. The caller must have verified the old checksum.
    pub fn set_log_append_time(&mut self, timestamp_ms: i64) {
        let before = self.header;
        let attributes = self.header.attributes() | LOG_APPEND_TIME_BIT;
        field::ATTRIBUTES.put(&mut self.header.0, attributes);
        field::MAX_TIMESTAMP.put(&mut self.header.0, timestamp_ms);
        let crc = if self.body.len() < COMBINED_SIZE {
            self.computed_crc()
        } else {
            // Checksums are linear: the header's change acts as if zeros followed it.
            let header_crc = |it: &BatchHeader| crc_fast::crc32_iscsi(&it.0[CRC_START..]);
            let change = (header_crc(&before) ^ header_crc(&self.header)).into();
            let (crc, size) = (before.crc().into(), self.body.len() as u64);
            let crc = crc_fast::checksum_combine(CrcAlgorithm::Crc32Iscsi, change, crc, size);
            debug_assert_eq!(crc as u32, self.computed_crc(), "the old checksum was invalid");
            crc as u32
        };
        field::CRC.put(&mut self.header.0, crc);
    }

    /// The batch as two parts of one vectored write.
    #[must_use]
    pub fn parts(&self) -> [IoSlice<'_>; 2] {
        [IoSlice::new(&self.header.0), IoSlice::new(&self.body)]
    }

    /// The batch in one piece: the only method that copies the records.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        [&self.header.0, &self.body[..]].concat().into()
    }

    fn computed_crc(&self) -> u32 {
        let mut crc = Digest::new(CrcAlgorithm::Crc32Iscsi);
        crc.update(&self.header.0[CRC_START..]);
        crc.update(&self.body);
        crc.finalize() as u32
    }
}
