//! The incarnation count and history of a data directory, which detect a restored older copy.
//!
//! A copy of a directory continues from the same incarnation number as the original, so each
//! incarnation also has a random id. The directory records the incarnations that the cluster may
//! have registered. If the cluster has registered another one, the broker has run on a newer copy,
//! which has data that this one lacks.
//!
//! # File `starts`
//!
//! One sector, overwritten in place. The write is atomic and allocates no space, so a broker with a
//! full disk can restart any number of times. Little-endian:
//!
//! ```text
//!   0  8  number of the last start       12  8  the same number
//!   8  4  crc32 of it                    20  8  `since` of the history
//!                                        28  1  number of its starts
//!                                        29  1  1: refused
//!                                        30  8  for this start of a newer copy
//!                                        38     the starts: number 8, random 16
//!                                       508  4  crc32 from 12 on
//! ```
//!
//! Builds without incarnation histories know only the left column. If such a build has run since,
//! the two numbers differ or the node identity file has a higher count, and the history is reset.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::identity::{IncarnationHistory, Start};
use crate::storage::{Access, File, Storage, replace_file};

/// Size of the file in bytes.
const SIZE: usize = 512;

/// Where the incarnation history begins, and its checksum.
const HISTORY_AT: usize = 12;
const CHECKSUM_AT: usize = SIZE - 4;

/// Encoded size of one incarnation.
const START_SIZE: usize = 24;

/// Maximum length of the history. Each incarnation that requests registration and exits before the
/// confirmation adds an entry; the next confirmation reduces the history to one.
const MOST_STARTS: usize = 16;

const _: () = assert!(HISTORY_AT + 26 + MOST_STARTS * START_SIZE <= CHECKSUM_AT);

/// The `starts` file of the running incarnation.
#[derive(Debug)]
pub struct Starts {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    notes: Mutex<Notes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Notes {
    /// Number of the latest incarnation.
    number: u64,
    incarnation_history: IncarnationHistory,
    refused_for: Option<u64>,
}

impl Starts {
    /// Reads the file and increments the incarnation number. `identity_count` is the count in the
    /// node identity file. Nothing is durable before [`Starts::write`].
    ///
    /// # Errors
    /// Any IO error.
    pub(super) fn next(
        storage: Arc<dyn Storage>,
        path: PathBuf,
        identity_count: u64,
    ) -> io::Result<Self> {
        let mut found = [0; SIZE];
        if let Some(file) = open(&*storage, &path, Access::ReadOnly)? {
            file.read_at(&mut found, 0)?;
        }
        let counted = counted(&found);
        let number = counted.max(identity_count) + 1;
        let notes = match Notes::decode(&found) {
            Some(notes) if notes.number == counted && identity_count <= counted => {
                Notes { number, ..notes }
            }
            _ => {
                let incarnation_history = IncarnationHistory { since: number, starts: Vec::new() };
                Notes { number, incarnation_history, refused_for: None }
            }
        };
        Ok(Self { storage, path, notes: Mutex::new(notes) })
    }

    /// This incarnation's number.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.notes().number
    }

    /// The incarnations that the cluster may have registered.
    #[must_use]
    pub fn incarnation_history(&self) -> IncarnationHistory {
        self.notes().incarnation_history.clone()
    }

    /// If the directory was rejected as an older copy, the newer copy's incarnation number.
    #[must_use]
    pub fn refused_for(&self) -> Option<u64> {
        self.notes().refused_for
    }

    /// Durably adds `start` to the history. Call it before asking the cluster to register `start`.
    ///
    /// # Errors
    /// Any IO error. After `StorageFull`, nothing has changed.
    pub fn add(&self, start: Start) -> io::Result<()> {
        self.change(|Notes { incarnation_history, .. }| {
            if incarnation_history.starts.contains(&start) {
                return;
            }
            if incarnation_history.starts.len() >= MOST_STARTS {
                // Keep the first entry, which the cluster has registered. Of the others, the oldest
                // is the least likely to be registered late.
                incarnation_history.starts.remove(1);
            }
            incarnation_history.starts.push(start);
        })
    }

    /// Persists that the cluster has registered `known`, and drops the earlier incarnations. Does
    /// nothing if `known` is not in this directory's history.
    ///
    /// # Errors
    /// As [`Starts::add`].
    pub fn confirm(&self, known: Start) -> io::Result<()> {
        self.change(|Notes { incarnation_history, .. }| {
            if incarnation_history.starts.contains(&known) {
                incarnation_history.since = known.number;
                incarnation_history.starts.retain(|start| start.number >= known.number);
            }
        })
    }

    /// Persists that this is an older copy: incarnation `number` has used a newer one.
    ///
    /// # Errors
    /// As [`Starts::add`].
    pub fn refuse(&self, number: u64) -> io::Result<()> {
        self.change(|notes| notes.refused_for = Some(number))
    }

    fn change(&self, change: impl FnOnce(&mut Notes)) -> io::Result<()> {
        let mut notes = self.notes();
        let mut changed = notes.clone();
        change(&mut changed);
        assert_eq!(changed.number, notes.number, "the incarnation number changed");
        if changed != *notes {
            self.write_notes(&changed)?;
            *notes = changed;
        }
        Ok(())
    }

    /// Persists this incarnation's number.
    ///
    /// # Errors
    /// Any IO error; `StorageFull` only if the file does not exist yet.
    pub(super) fn write(&self) -> io::Result<()> {
        self.write_notes(&self.notes())
    }

    fn write_notes(&self, notes: &Notes) -> io::Result<()> {
        // The first shard does this twice at startup, when it registers the broker.
        let _exception = crate::waiting::allow();
        let content = notes.encode();
        match open(&*self.storage, &self.path, Access::ReadWrite)? {
            Some(file) => {
                file.write_at(&[IoSlice::new(&content)], 0)?;
                file.sync()
            }
            None => replace_file(&*self.storage, &self.path, &content),
        }
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Notes {
    fn encode(&self) -> [u8; SIZE] {
        let Self { number, incarnation_history, refused_for } = self;
        let mut content = Vec::with_capacity(SIZE);
        content.extend(number.to_le_bytes());
        content.extend(crc32fast::hash(&content).to_le_bytes());
        content.extend(number.to_le_bytes());
        content.extend(incarnation_history.since.to_le_bytes());
        content.push(incarnation_history.starts.len() as u8);
        content.push(refused_for.is_some().into());
        content.extend(refused_for.unwrap_or(0).to_le_bytes());
        for start in &incarnation_history.starts {
            content.extend(start.number.to_le_bytes());
            content.extend(start.random);
        }
        assert!(content.len() <= CHECKSUM_AT, "the history exceeds the sector");
        content.resize(CHECKSUM_AT, 0);
        content.extend(crc32fast::hash(&content[HISTORY_AT..]).to_le_bytes());
        let content = content.try_into().expect("as long as the file");
        debug_assert_eq!(Notes::decode(&content).as_ref(), Some(self), "encoding must round-trip");
        content
    }

    /// Decodes the incarnation history. `None` if it is corrupt or an older build wrote the file.
    fn decode(content: &[u8; SIZE]) -> Option<Self> {
        let (checked, checksum) = content[HISTORY_AT..].split_last_chunk::<4>()?;
        if crc32fast::hash(checked) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let u64_at = |at: usize| Some(u64::from_le_bytes(*checked.get(at..)?.first_chunk()?));
        let (count, refused) = (usize::from(checked[16]), checked[17] == 1);
        let starts = checked[26..].as_chunks::<START_SIZE>().0.iter().take(count).map(|start| {
            let (number, random) = start.split_first_chunk()?;
            Some(Start { number: u64::from_le_bytes(*number), random: random.try_into().ok()? })
        });
        Some(Self {
            number: u64_at(0)?,
            incarnation_history: IncarnationHistory {
                since: u64_at(8)?,
                starts: starts.collect::<Option<_>>()?,
            },
            refused_for: if refused { Some(u64_at(18)?) } else { None },
        })
    }
}

/// The incarnation number from the part that every build writes; 0 if it is missing or corrupt.
fn counted(content: &[u8; SIZE]) -> u64 {
    let (number, rest) = content.split_first_chunk().expect("long enough");
    let is_whole = rest.starts_with(&crc32fast::hash(number).to_le_bytes());
    if is_whole { u64::from_le_bytes(*number) } else { 0 }
}

/// The file, if there is one.
fn open(storage: &dyn Storage, path: &Path, access: Access) -> io::Result<Option<Arc<dyn File>>> {
    match storage.open_file(path, access) {
        Ok(file) => Ok(Some(file).filter(|file| file.size() == SIZE as u64)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
