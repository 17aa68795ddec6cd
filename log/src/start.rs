//! The persisted log start offset, which may differ from the first segment's base offset.
//!
//! # File `log-start`
//!
//! The same 16 bytes twice, the second time at 512, so that one bad sector does not lose them.
//! Little-endian: offset u64, its complement's low half u32, crc32 of the 12 bytes before.
//! Replaced as a whole, so a crash leaves the old file or the new one. No file means 0.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::fields::{Fields, decode_either, encode_twice};
use crate::file_names::join;
use crate::log_error::{LogError, LogResult};
use crate::mutex::lock_for_sync;
use crate::storage::{Storage, read_file, replace_file};

const NAME: &str = "log-start";
const FIELDS_SIZE: usize = 12;

/// The durable log start. Only moves forward.
#[derive(Debug)]
pub(crate) struct StartFile {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    durable: AtomicU64,
    writing: Mutex<()>,
}

impl StartFile {
    /// For a directory that has no such file.
    pub(crate) fn absent(storage: &Arc<dyn Storage>, dir: &Path) -> Self {
        Self {
            storage: storage.clone(),
            path: join(dir, NAME),
            durable: 0.into(),
            writing: Mutex::default(),
        }
    }

    /// Reads the file.
    ///
    /// # Errors
    /// [`LogError::StartUnknown`] if both copies are corrupt, and any other IO error.
    pub(crate) fn open(storage: &Arc<dyn Storage>, dir: &Path) -> LogResult<Self> {
        let path = join(dir, NAME);
        let start = match storage.exists(&path).map_err(LogError::io(&path))? {
            false => 0,
            true => {
                let image = read_file(&**storage, &path, 4096).map_err(LogError::io(&path))?;
                match decode(&image) {
                    Some(start) => start,
                    None => return Err(LogError::StartUnknown { path }),
                }
            }
        };
        Ok(Self {
            storage: storage.clone(),
            path,
            durable: start.into(),
            writing: Mutex::default(),
        })
    }

    /// The durable start.
    pub(crate) fn get(&self) -> u64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Persists `start` if it is greater than the stored value.
    pub(crate) fn raise(&self, start: u64) -> LogResult<()> {
        let _writing = lock_for_sync(&self.writing);
        if start > self.get() {
            self.write(start)?;
            self.durable.store(start, Ordering::Release);
        }
        Ok(())
    }

    fn write(&self, start: u64) -> LogResult<()> {
        replace_file(&*self.storage, &self.path, &encode(start)).map_err(LogError::io(&self.path))
    }
}

fn encode(start: u64) -> Vec<u8> {
    let image = encode_twice(&[&start.to_le_bytes()[..], &(!start as u32).to_le_bytes()].concat());
    debug_assert_eq!(decode(&image), Some(start), "encoding must round-trip");
    image
}

fn decode(image: &[u8]) -> Option<u64> {
    let mut fields = Fields(decode_either(image, FIELDS_SIZE)?);
    let (start, complement) = (fields.u64()?, fields.u32()?);
    (!start as u32 == complement).then_some(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_AT: usize = 512;

    #[test]
    fn either_copy_is_enough() {
        let image = encode(123_456_789_012);
        assert_eq!(decode(&image), Some(123_456_789_012));
        for at in [0, 9, 15, SECOND_AT, SECOND_AT + 15] {
            let mut flipped = image.clone();
            flipped[at] ^= 1;
            assert_eq!(decode(&flipped), Some(123_456_789_012), "byte {at}");
        }
        let mut both = image;
        both[1] ^= 1;
        both[SECOND_AT + 1] ^= 1;
        assert_eq!(decode(&both), None);
        assert_eq!(decode(&[0; 600]), None, "an all-zero file is invalid");
        assert_eq!(decode(&[]), None);
    }
}
