//! The starts of a directory: how many there were, and which of them others may know it by.
//!
//! A copy of a directory goes on from the same number as the directory that it was copied from, so
//! numbers alone do not tell the two apart. What does is drawn again for each start. The directory
//! remembers by which of its starts others may know it; whoever knows it by another one knows a
//! newer copy, which holds what this one has never heard of.
//!
//! # File `starts`
//!
//! One sector that is overwritten in place: it takes no space, so that a broker with a full disk
//! may restart as often as it has to, and is written whole or not at all. Little-endian:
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
//! Builds before incarnation histories know the left side only. Where one of them was at work
//! since, the two numbers differ, or the node identity file has counted on; then the incarnation
//! history begins again.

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

/// Bytes of one start.
const START_SIZE: usize = 24;

/// Most starts that are remembered. Each start that asks to be registered and ends before it hears
/// of that adds one; the next answer cuts them back to one.
const MOST_STARTS: usize = 16;

const _: () = assert!(HISTORY_AT + 26 + MOST_STARTS * START_SIZE <= CHECKSUM_AT);

/// The file, as one start of the directory keeps it.
#[derive(Debug)]
pub struct Starts {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    notes: Mutex<Notes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Notes {
    /// The last start.
    number: u64,
    incarnation_history: IncarnationHistory,
    refused_for: Option<u64>,
}

impl Starts {
    /// Reads the file and counts another start; the node identity file has counted
    /// `identity_count`. Nothing is durable before [`Starts::write`].
    ///
    /// # Errors
    /// Whatever the storage reports.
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

    /// The number of this start.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.notes().number
    }

    /// By which starts others may know the directory.
    #[must_use]
    pub fn incarnation_history(&self) -> IncarnationHistory {
        self.notes().incarnation_history.clone()
    }

    /// The start of a newer copy that the directory was refused for.
    #[must_use]
    pub fn refused_for(&self) -> Option<u64> {
        self.notes().refused_for
    }

    /// Notes, durably, that others may know the directory by `start` from now on. To be noted
    /// before anybody is asked to remember it.
    ///
    /// # Errors
    /// Whatever the storage reports; with `StorageFull` all is as before.
    pub fn add(&self, start: Start) -> io::Result<()> {
        self.change(|Notes { incarnation_history, .. }| {
            if incarnation_history.starts.contains(&start) {
                return;
            }
            if incarnation_history.starts.len() >= MOST_STARTS {
                // The first is the one that others do know. Of the rest the oldest is the least
                // likely to become known after all.
                incarnation_history.starts.remove(1);
            }
            incarnation_history.starts.push(start);
        })
    }

    /// Notes, durably, by which start the cluster knows the directory: never again by an earlier
    /// one. A start that is not of this directory changes nothing.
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

    /// Notes, durably, that this is an older copy: others know start `number` of a newer one.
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
        assert_eq!(changed.number, notes.number, "a start keeps its number");
        if changed != *notes {
            self.write_notes(&changed)?;
            *notes = changed;
        }
        Ok(())
    }

    /// Makes the number of this start durable.
    ///
    /// # Errors
    /// Whatever the storage reports; `StorageFull` only if the file does not exist yet.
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
        assert!(content.len() <= CHECKSUM_AT, "all starts fit the sector");
        content.resize(CHECKSUM_AT, 0);
        content.extend(crc32fast::hash(&content[HISTORY_AT..]).to_le_bytes());
        let content = content.try_into().expect("as long as the file");
        debug_assert_eq!(
            Notes::decode(&content).as_ref(),
            Some(self),
            "what is written can be read"
        );
        content
    }

    /// What a build wrote that knows incarnation histories; `None` if there is no such thing, or it
    /// is corrupt.
    fn decode(content: &[u8; SIZE]) -> Option<Self> {
        let (checked, checksum) = content[HISTORY_AT..].split_last_chunk::<4>()?;
        if crc32fast::hash(checked) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let u64_at = |at: usize| Some(u64::from_le_bytes(*checked.get(at..)?.first_chunk()?));
        let (count, refused) = (usize::from(checked[16]), checked[17] == 1);
        let starts = checked[26..].chunks_exact(START_SIZE).take(count).map(|start| {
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

/// The number of the last start, as every build writes it; 0 if there is none, or if it is corrupt.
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
