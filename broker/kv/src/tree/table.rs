//! A file of sorted entries, written once.
//!
//! ```text
//! block …   about 4 KiB of entries: key size (4), value size + 1, 0 if removed (4), key, value
//! footer    a protocol buffer: where blocks begin, a filter, the table below, the owner's note
//! size (8)  of the footer
//! ```
//!
//! The footer has the checksums of the blocks, and the file's name that of the footer. Numbers are
//! big-endian.

use std::io::{self, IoSlice};
use std::iter;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use synod_cluster::state_log::checkpoint::CheckpointDir;
use synod_cluster::state_log::step_size;
use synod_etcd::protobuf::{Budget, Message};
use synod_log::File;
use synod_log::storage::Access;

use super::filter::{self, Probe};
use super::{Entry, Key};

/// Tables of another format are not opened, and the log is replayed.
const FORMAT: u64 = 1;

pub(super) const SUFFIX: &str = ".table";

const BLOCK_SIZE: usize = 4 << 10;

/// Bytes that are written and synced at a time: the logs' syncs never wait behind more.
const WRITE_SIZE: usize = 4 << 20;

synod_etcd::messages! {
    Footer {
        1 format: u64,
        2 blocks: Vec<Block>,
        3 filter: Bytes,
        4 entry_count: u64,
        /// Name of the table with the entries before these; empty if there are none.
        5 below: Bytes,
        6 note: Bytes,
        /// Greater than that of older tables. Names sort by it.
        7 number: u64,
    }

    Block {
        /// Above all keys of the blocks before, and not above its own.
        1 from: Bytes,
        2 position: u64,
        3 size: u64,
        4 checksum: u64,
    }
}

pub(super) struct Table {
    pub(super) name: String,
    pub(super) footer: Footer,
    file: Arc<dyn File>,
}

impl Table {
    pub(super) fn open(dir: &CheckpointDir, name: &str) -> io::Result<Table> {
        let file = dir.storage.open_file(&dir.path.join(name), Access::ReadOnly)?;
        let end = file.size().checked_sub(8).ok_or_else(|| corrupted(name))?;
        let size = read(&*file, end, 8)?.get_u64();
        let position = end.checked_sub(size).ok_or_else(|| corrupted(name))?;
        // A corrupt size must not say how much memory is taken.
        let mut checksum = crc32fast::Hasher::new();
        for from in (position..end).step_by(WRITE_SIZE) {
            checksum.update(&read(&*file, from, (end - from).min(WRITE_SIZE as u64))?);
        }
        if !name.ends_with(&ending(checksum.finalize())) {
            return Err(corrupted(name));
        }
        let footer = Footer::decode(&read(&*file, position, size)?, Budget::ANSWER).ok();
        let footer = footer.filter(|it| it.format == FORMAT).ok_or_else(|| corrupted(name))?;
        Ok(Table { name: name.to_owned(), footer, file })
    }

    /// Makes a durable file of ascending entries. `footer` tells how many they are at most.
    pub(super) fn write(
        dir: &CheckpointDir,
        footer: Footer,
        entries: impl Iterator<Item = io::Result<Entry>>,
    ) -> io::Result<Table> {
        let number = footer.number;
        let temporary = dir.path.join(format!("{number:020}.tmp"));
        let file = dir.storage.create_file(&temporary)?;
        let footer = write_blocks(&*file, Footer { format: FORMAT, ..footer }, entries)?;
        let mut bytes = footer.encode();
        let name = format!("{number:020}{}", ending(crc32fast::hash(&bytes)));
        bytes.put_u64(bytes.len() as u64);
        append(&*file, &bytes)?;
        dir.storage.rename(&temporary, &dir.path.join(&name))?;
        dir.storage.sync_dir(&dir.path)?;
        Ok(Table { name, footer, file })
    }

    /// Bytes of its file.
    pub(super) fn size(&self) -> u64 {
        self.file.size()
    }

    /// Loads the first part of the file that is not in the page cache. False if there is none.
    pub(super) fn load_some(&self) -> bool {
        let starts = (0..self.size()).step_by(WRITE_SIZE);
        let mut parts = starts.map(|from| from..self.size().min(from + WRITE_SIZE as u64));
        let missing = parts.find(|part| !self.file.is_resident(part.clone()));
        // An error is reported by the read that needs the block.
        missing.map(|part| read(&*self.file, part.start, part.end - part.start)).is_some()
    }

    pub(super) fn get(&self, key: &[u8], probe: Probe) -> io::Result<Option<Entry>> {
        if !probe.may_be_in(&self.footer.filter) {
            return Ok(None);
        }
        let mut block = self.block(self.block_of(key), key)?;
        Ok(take_entry(&mut block).filter(|(found, _)| **found == *key))
    }

    /// The entries from a key on.
    pub(super) fn scan(&self, from: Key) -> impl Iterator<Item = io::Result<Entry>> {
        let mut numbers = self.block_of(&from)..self.footer.blocks.len();
        let mut block = Bytes::new();
        iter::from_fn(move || {
            while block.is_empty() {
                block = match self.block(numbers.next()?, &from) {
                    Ok(block) => block,
                    Err(error) => return Some(Err(error)),
                };
            }
            take_entry(&mut block).map(Ok)
        })
    }

    fn block_of(&self, key: &[u8]) -> usize {
        self.footer.blocks.partition_point(|block| *block.from <= *key).saturating_sub(1)
    }

    /// A block's entries from a key on.
    fn block(&self, number: usize, from: &[u8]) -> io::Result<Bytes> {
        let Some(block) = self.footer.blocks.get(number) else { return Ok(Bytes::new()) };
        // Requests read here on the shard while the tree was in the page cache at its last check.
        let _exception = synod_log::waiting::allow();
        let bytes = read(&*self.file, block.position, block.size)?;
        if u64::from(crc32fast::hash(&bytes)) != block.checksum {
            return Err(corrupted(&self.name));
        }
        let mut rest = &bytes[..];
        while let Some((_, _, after)) = split_entry(rest).filter(|(key, ..)| *key < from) {
            rest = after;
        }
        Ok(bytes.slice_ref(rest))
    }
}

fn write_blocks(
    file: &dyn File,
    mut footer: Footer,
    entries: impl Iterator<Item = io::Result<Entry>>,
) -> io::Result<Footer> {
    let mut filter = filter::for_keys(std::mem::take(&mut footer.entry_count));
    let (mut entries, mut out, mut last) = (entries.peekable(), Vec::new(), Key::new());
    while entries.peek().is_some() {
        let (start, mut from) = (out.len(), None);
        while out.len() - start < step_size(BLOCK_SIZE)
            && let Some((key, value)) = entries.next().transpose()?
        {
            assert!(last < key, "entries ascend");
            from.get_or_insert_with(|| separator(&last, &key));
            Probe::of(&key).add_to(&mut filter);
            out.put_u32(key.len() as u32);
            out.put_u32(value.as_ref().map_or(0, |value| value.len() as u32 + 1));
            out.put_slice(&key);
            out.put_slice(&value.unwrap_or_default());
            footer.entry_count += 1;
            last = key;
        }
        footer.blocks.push(Block {
            from: from.unwrap_or_default(),
            position: file.size() + start as u64,
            size: (out.len() - start) as u64,
            checksum: crc32fast::hash(&out[start..]).into(),
        });
        if out.len() >= WRITE_SIZE || entries.peek().is_none() {
            append(file, &out)?;
            out.clear();
        }
    }
    Ok(Footer { filter: filter.into(), ..footer })
}

/// The shortest beginning of `key` that is above `last`.
fn separator(last: &[u8], key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&key[..=last.iter().zip(key).take_while(|(a, b)| a == b).count()])
}

/// The key and the value of the first entry, and the entries behind it.
#[expect(clippy::type_complexity, reason = "it is an entry, borrowed")]
fn split_entry(mut bytes: &[u8]) -> Option<(&[u8], Option<&[u8]>, &[u8])> {
    let (key_size, value_size) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
    let (key, rest) = bytes.split_at_checked(key_size as usize)?;
    let (value, rest) = rest.split_at_checked(value_size.saturating_sub(1) as usize)?;
    Some((key, (value_size > 0).then_some(value), rest))
}

fn take_entry(block: &mut Bytes) -> Option<Entry> {
    let (key, value, rest) = split_entry(block)?;
    let entry = (Key::from(key), value.map(|value| block.slice_ref(value)));
    block.advance(block.len() - rest.len());
    Some(entry)
}

fn read(file: &dyn File, position: u64, size: u64) -> io::Result<Bytes> {
    let mut bytes = vec![0; size as usize];
    file.read_at(&mut bytes, position)?;
    Ok(bytes.into())
}

fn append(file: &dyn File, bytes: &[u8]) -> io::Result<()> {
    file.write_at(&[IoSlice::new(bytes)], file.size())?;
    file.sync()
}

fn ending(checksum: u32) -> String {
    format!("-{checksum:08x}{SUFFIX}")
}

fn corrupted(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{name} is corrupt"))
}
