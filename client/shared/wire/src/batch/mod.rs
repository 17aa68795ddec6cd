//! Kafka record batches (format "magic 2"): the unit that is produced, stored, replicated and
//! fetched.
//!
//! A batch is a header, whose [field definitions](synod_batch::field) are shared with the log, and
//! its records, compressed as one block with the codec given in the attributes.
//!
//! A record is `length, attributes, timestamp delta, offset delta, key, value, headers`, all
//! lengths and deltas zigzag varints.
//!
//! Reading uncompressed data is zero-copy: [`Batches`] splits a buffer into [`Batch`]es, and the
//! [`Record`]s of an uncompressed batch are slices of the same buffer.
//!
//! ```
//! use synod_wire::batch::{Batches, BatchBuilder, Compression, NewRecord, ProducerStamp};
//!
//! let mut builder = BatchBuilder::new();
//! builder.append(&NewRecord { timestamp: 1_000, value: Some(b"hello"), ..NewRecord::default() })?;
//! let bytes = builder.build(Compression::Zstd, ProducerStamp::NONE)?;
//!
//! for batch in Batches::new(bytes) {
//!     let batch = batch?;
//!     batch.verify_crc()?;
//!     for record in batch.records(1 << 20)? {
//!         assert_eq!(record?.value.as_deref(), Some(&b"hello"[..]));
//!     }
//! }
//! # Ok::<(), synod_wire::batch::BatchError>(())
//! ```

mod builder;
mod compression;
mod error;
mod header;
mod record;
mod retain;
mod split;
mod varint;

pub use builder::{BatchBuilder, NewRecord, ProducerStamp};
pub use compression::{Compression, UnknownCodec};
pub use error::BatchError;
pub use header::{BatchHeader, TimestampType};
pub use record::{Record, RecordIter, RecordRef};
pub use retain::Retained;
pub use split::{Batch, Batches};
pub use synod_batch::{CRC_START, HEADER_SIZE, LENGTH_PREFIX_SIZE, MAGIC};
