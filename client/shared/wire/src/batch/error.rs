//! Record batch errors.

use super::Compression;

/// Why a record batch could not be read or built. Remote bytes are never trusted: every variant is
/// an ordinary error, none is a panic.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BatchError {
    /// The bytes end inside a batch. At the end of a fetch response this is normal: the broker cut
    /// the answer by size, and the rest comes with the next fetch.
    #[error("batch is truncated: {needed} bytes needed, {available} left")]
    Truncated {
        /// Bytes the batch (or its header) needs.
        needed: usize,
        /// Bytes that are there.
        available: usize,
    },
    /// The length field is smaller than a batch header, or negative.
    #[error("batch length field {length} is smaller than a batch header")]
    Length {
        /// The field as found.
        length: i32,
    },
    /// A format this crate does not read. Only magic 2 is current; 0 and 1 ended with Kafka 4.
    #[error("record format (magic) {magic} is not supported, only 2 is")]
    Magic {
        /// The field as found.
        magic: i8,
    },
    /// The checksum does not match the bytes.
    #[error("batch checksum is {computed:#010x}, the header says {stored:#010x}")]
    Checksum {
        /// CRC-32C in the header.
        stored: u32,
        /// CRC-32C of the bytes.
        computed: u32,
    },
    /// The attributes name a codec that does not exist.
    #[error("unknown compression codec {id}")]
    Codec {
        /// The low three bits of the attributes.
        id: u8,
    },
    /// The last offset delta or the record count is negative.
    #[error("a batch cannot have {field} {value}")]
    Negative {
        /// The field's name.
        field: &'static str,
        /// Its value.
        value: i32,
    },
    /// The record count is more than the bytes could hold.
    #[error("record count {count} does not fit {size} bytes of records")]
    Count {
        /// The field as found.
        count: i32,
        /// Size of the record section, decompressed.
        size: usize,
    },
    /// A record contradicts its batch or itself.
    #[error("record {index}: {reason}")]
    Record {
        /// Place of the record in its batch; the first is 0.
        index: u32,
        /// What is wrong.
        reason: &'static str,
    },
    /// Bytes follow the last record of a batch.
    #[error("{size} bytes follow the last record")]
    Trailing {
        /// How many.
        size: usize,
    },
    /// The compressed section is corrupt.
    #[error("{codec} data is corrupt: {reason}")]
    Compressed {
        /// The codec named by the attributes.
        codec: Compression,
        /// What the decoder says.
        reason: Box<str>,
    },
    /// The records (decompressed) are larger than the caller allows, or a batch under construction
    /// would outgrow its length field.
    #[error("records are larger than {limit} bytes")]
    TooLarge {
        /// The cap that was reached, in bytes.
        limit: usize,
    },
}

impl From<synod_batch::BatchError> for BatchError {
    fn from(error: synod_batch::BatchError) -> Self {
        use synod_batch::BatchError as Found;
        match error {
            Found::Incomplete { needed, available } => Self::Truncated { needed, available },
            Found::BadSize(length) => Self::Length { length },
            Found::BadMagic(magic) => Self::Magic { magic },
            Found::BadCount { field, value } => Self::Negative { field, value },
            Found::BadChecksum { stored, computed } => Self::Checksum { stored, computed },
        }
    }
}
