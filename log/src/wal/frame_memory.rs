//! The memory of frames. A frame stays in memory until all of its batches are written to their
//! segments.
//!
//! Large frames lie back to back in huge pages. The system then hands a direct write to the device
//! as one piece, instead of one for every 4 KiB.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::mmap::HugePage;
use crate::write_policy::{BLOCK_SIZE, UNUSED_TICKS};

/// The memory of one WAL's frames.
#[derive(Debug)]
pub(super) struct FrameMemory {
    limit: usize,
    /// Each with the ticks since its last frame, the most recently used one last.
    pages: Vec<(HugePage, u32)>,
    /// Bytes of the frames that have an allocation of their own.
    allocated: Arc<AtomicUsize>,
    is_last_in_page: bool,
}

/// A heap-allocated frame. It counts as `allocated` until its last slice is dropped, on any thread.
struct Allocation {
    bytes: Vec<u8>,
    allocated: Arc<AtomicUsize>,
}

impl FrameMemory {
    pub(super) fn new(limit: usize) -> FrameMemory {
        FrameMemory { limit, pages: Vec::new(), allocated: Arc::default(), is_last_in_page: false }
    }

    /// Passes at least `most` bytes, not necessarily zeroed, to `write`, and returns as many as it
    /// reports written. They are block-aligned if `most` is large enough for a direct write.
    pub(super) fn fill(&mut self, most: usize, write: impl FnOnce(&mut [u8]) -> usize) -> Bytes {
        let is_large = most >= BLOCK_SIZE;
        self.is_last_in_page = is_large && self.find_page(most).is_some();
        if let Some((page, unused_ticks)) = self.pages.last_mut().filter(|_| self.is_last_in_page) {
            *unused_ticks = 0;
            return page.fill(BLOCK_SIZE, write);
        }
        let alignment = if is_large { BLOCK_SIZE } else { 1 };
        let mut bytes = vec![0; most + alignment - 1];
        let start = bytes.as_ptr().addr().wrapping_neg() % alignment;
        let end = start + write(&mut bytes[start..]);
        self.allocated.fetch_add(bytes.capacity(), Ordering::Relaxed);
        Bytes::from_owner(Allocation { bytes, allocated: self.allocated.clone() }).slice(start..end)
    }

    /// Makes the last page one that has `size` free bytes.
    fn find_page(&mut self, size: usize) -> Option<()> {
        if self.pages.last().is_some_and(|(page, _)| page.free_size() >= size) {
            return Some(());
        }
        if size > HugePage::SIZE {
            return None;
        }
        let page = match self.pages.iter_mut().rposition(|(page, _)| page.try_clear()) {
            Some(at) => self.pages.remove(at).0,
            None if self.size() + HugePage::SIZE <= self.limit => HugePage::new().ok()?,
            None => return None,
        };
        self.pages.push((page, 0));
        Some(())
    }

    /// Whether the limit allows logs to keep the last frame once it is durable.
    pub(super) fn may_keep_last(&self) -> bool {
        self.is_last_in_page || self.size() <= self.limit
    }

    pub(super) fn tick(&mut self) {
        self.pages.retain_mut(|(page, unused_ticks)| {
            *unused_ticks = unused_ticks.saturating_add(1);
            *unused_ticks < UNUSED_TICKS || !page.try_clear()
        });
    }

    fn size(&self) -> usize {
        self.pages.len() * HugePage::SIZE + self.allocated.load(Ordering::Relaxed)
    }
}

impl AsRef<[u8]> for Allocation {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Allocation {
    fn drop(&mut self) {
        self.allocated.fetch_sub(self.bytes.capacity(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn frame(memory: &mut FrameMemory, size: usize, byte: u8) -> Bytes {
        memory.fill(size + 100, |out| {
            out[..size + 100].fill(byte);
            size
        })
    }

    #[test]
    fn kept_frames_never_change_and_stay_within_the_limit() {
        for seed in 0..20 {
            let mut random = Random::new(seed);
            let limit = random.index(5 * HugePage::SIZE);
            let (mut memory, mut kept) = (FrameMemory::new(limit), Vec::new());
            for byte in 0..100 {
                let most = if random.chance(5) { 3 << 20 } else { 64 << (4 * random.index(4) + 2) };
                let size = random.index(most) + 1;
                let bytes = frame(&mut memory, size, byte);
                let is_aligned = bytes.as_ptr().addr().is_multiple_of(BLOCK_SIZE);
                assert!(is_aligned || size < BLOCK_SIZE, "seed {seed}");
                if memory.may_keep_last() {
                    kept.push((bytes, size, byte));
                } else {
                    drop(bytes);
                }
                assert!(memory.size() <= limit, "seed {seed}");
                assert!(kept.iter().map(|it| it.1).sum::<usize>() <= memory.size(), "seed {seed}");
                (0..random.index(20)).for_each(|_| memory.tick());
                for (bytes, size, byte) in kept.extract_if(.., |_| random.chance(10)) {
                    assert!(bytes == vec![byte; size], "seed {seed}");
                }
            }
        }
    }

    #[test]
    fn a_page_is_reused_and_given_back_only_when_all_its_frames_are_gone() {
        let mut memory = FrameMemory::new(8 * HugePage::SIZE);
        let pinned = frame(&mut memory, 100 << 10, 1).slice(7..9);
        (0..100).for_each(|_| drop(frame(&mut memory, 300 << 10, 2)));
        assert_eq!(memory.size(), 2 * HugePage::SIZE);
        (0..UNUSED_TICKS).for_each(|_| memory.tick());
        assert_eq!((memory.size(), &pinned[..]), (HugePage::SIZE, &[1, 1][..]));
        drop(pinned);
        memory.tick();
        assert_eq!(memory.size(), 0);
    }

    #[test]
    fn small_frames_take_no_page() {
        let mut memory = FrameMemory::new(8 * HugePage::SIZE);
        let _frame = frame(&mut memory, 900, 1);
        assert_eq!(memory.size(), 1000);
    }
}
