//! The stored format, which `docs/internals/object-store.md` specifies. Every later release must
//! read it, so a field may be added only with a default, and any other change needs a new version.

mod claims;
mod contents;
mod data;
pub(crate) mod names;
mod root;
mod secrets;

use bytes::Bytes;
pub(crate) use claims::{Adoptions, Claims, Root};
pub use contents::{Contents, Lack, SavedPartition, SavedTopic};
pub use data::Data;
pub(crate) use data::{EMPTY_HEAD, decode_head, encode_data, headers};
pub use secrets::{AccessKeys, BackupKeys};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::fault::{Result, corrupt};

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    value: T,
}

/// Encodes any object that has no batches.
pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(&Versioned { format: VERSION, value }).unwrap_or_default().into()
}

/// Decodes any object that has no batches.
///
/// # Errors
/// It is malformed, or a newer release wrote it.
pub fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T> {
    let malformed = |error| corrupt(name, format_args!("is malformed: {error}"));
    let head: Versioned<serde::de::IgnoredAny> =
        serde_json::from_slice(bytes).map_err(malformed)?;
    check_version(name, head.format)?;
    serde_json::from_slice(bytes).map(|object: Versioned<T>| object.value).map_err(malformed)
}

fn check_version(name: &str, version: u32) -> Result {
    match version {
        VERSION => Ok(()),
        _ => Err(corrupt(name, format_args!("has format {version}; use a newer release of Synod"))),
    }
}
