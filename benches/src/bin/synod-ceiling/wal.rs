//! A WAL that is overwritten in a loop, with direct writes.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::OFlags;

use crate::space::Written;

const SIZE: usize = 32 << 20;

/// Each write is padded to a multiple of this, so that no block is written twice.
const BLOCK_SIZE: usize = 4096;

pub(crate) struct Wal {
    file: Arc<File>,
    position: usize,
    /// Has a spare block, because a direct write must start at an aligned address.
    memory: Vec<u8>,
}

impl Wal {
    pub(crate) fn create(path: &Path) -> io::Result<Wal> {
        Written::round(path, SIZE as u64)?;
        let open = |flags: OFlags| {
            File::options().write(true).custom_flags(flags.bits().cast_signed()).open(path)
        };
        let file = Arc::new(open(OFlags::DIRECT).or_else(|_| open(OFlags::empty()))?);
        Ok(Wal { file, position: 0, memory: vec![0; BLOCK_SIZE + SIZE] })
    }

    /// Returns the file that has to be synced.
    pub(crate) fn append<'a>(
        &mut self,
        batches: impl Iterator<Item = &'a [u8]>,
    ) -> io::Result<Arc<File>> {
        let start = self.memory.as_ptr().addr().wrapping_neg() % BLOCK_SIZE;
        let mut size = 0;
        for piece in batches.flat_map(|batch| batch.chunks(SIZE)) {
            if size + piece.len() > SIZE {
                self.write(start, std::mem::take(&mut size))?;
            }
            self.memory[start + size..][..piece.len()].copy_from_slice(piece);
            size += piece.len();
        }
        self.write(start, size)?;
        Ok(self.file.clone())
    }

    fn write(&mut self, start: usize, size: usize) -> io::Result<()> {
        let size = size.next_multiple_of(BLOCK_SIZE);
        let position = if self.position + size > SIZE { 0 } else { self.position };
        self.position = position + size;
        self.file.write_all_at(&self.memory[start..start + size], position as u64)
    }
}
