//! Layout of the batch header. Fields are big-endian integers without padding.

use std::marker::PhantomData;

use crate::HEADER_SIZE;

/// A field of a header, which holds a `T`.
#[derive(Clone, Copy, Debug)]
pub struct Field<T> {
    /// Byte position in the header.
    pub position: usize,
    kind: PhantomData<T>,
}

/// Offset of the first record: stamped by the leader, outside the checksum.
pub const BASE_OFFSET: Field<i64> = Field::at(0);
/// Bytes that follow this field.
pub const BATCH_LENGTH: Field<i32> = Field::at(8);
/// Round in which the batch was first proposed: stamped by the leader, outside the checksum.
pub const LEADER_EPOCH: Field<i32> = Field::at(12);
/// Record format.
pub const MAGIC: Field<i8> = Field::at(16);
/// CRC-32C of all that follows this field.
pub const CRC: Field<u32> = Field::at(17);
/// Attribute bits. The broker changes them for `LogAppendTime`.
pub const ATTRIBUTES: Field<i16> = Field::at(21);
/// Offset of the last record relative to the first.
pub const LAST_OFFSET_DELTA: Field<i32> = Field::at(23);
/// Milliseconds since 1970 that the records' timestamps are relative to.
pub const BASE_TIMESTAMP: Field<i64> = Field::at(27);
/// Greatest timestamp of the records. The broker sets it for `LogAppendTime`.
pub const MAX_TIMESTAMP: Field<i64> = Field::at(35);
/// The idempotent producer; negative for none.
pub const PRODUCER_ID: Field<i64> = Field::at(43);
/// Incarnation of the producer id.
pub const PRODUCER_EPOCH: Field<i16> = Field::at(51);
/// Sequence number of the first record.
pub const BASE_SEQUENCE: Field<i32> = Field::at(53);
/// How many records follow the header.
pub const RECORD_COUNT: Field<i32> = Field::at(57);

impl<T> Field<T> {
    const fn at(position: usize) -> Self {
        assert!(position + size_of::<T>() <= HEADER_SIZE, "field outside the header");
        Self { position, kind: PhantomData }
    }
}

macro_rules! numbers {
    ($($number:ty)*) => {$(
        impl Field<$number> {
            /// The field's value in a header.
            #[inline]
            #[must_use]
            pub fn of(self, header: &[u8; HEADER_SIZE]) -> $number {
                let mut bytes = [0; size_of::<$number>()];
                bytes.copy_from_slice(&header[self.position..][..size_of::<$number>()]);
                <$number>::from_be_bytes(bytes)
            }

            /// Writes the field into a header.
            #[inline]
            pub fn put(self, header: &mut [u8; HEADER_SIZE], value: $number) {
                let bytes = value.to_be_bytes();
                header[self.position..][..bytes.len()].copy_from_slice(&bytes);
            }
        }
    )*};
}

numbers!(i8 i16 i32 i64 u32);
