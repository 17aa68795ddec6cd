//! Turning what waits into the bytes of a round.

use super::{Held, InFlight, Item, Place, Wal};
use crate::batch::Batch;
use crate::wal::frame::{
    FRAMES_START, Header, Kind, Line, Link, Seal, batches_start, encode_frame, most_size,
    padded_end,
};
use crate::wal::parity::{self, BLOCK_SIZE};
use crate::wal::round::WalRound;

impl Wal {
    pub(super) fn encode(
        &mut self,
        items: Vec<Item>,
        lines: &[Line],
        batches_size: usize,
    ) -> WalRound {
        assert_eq!(items.len(), lines.len(), "every item has its line");
        let (copies, has_parity) = protection(&items, batches_size);
        let slot = &mut self.slots[self.current];
        slot.generation = slot.generation.max(1);
        let seal = Seal { salt: self.salt, generation: slot.generation };
        let place = self.place;
        let Place { position, previous, sequence } = place;
        let link = Link { previous, sequence, floor: self.floor, copies };

        let from = if position == FRAMES_START { 0 } else { position };
        let size = position - from + most_size(lines.len(), batches_size, copies);
        let mut bytes = allocate(size as usize, batches_size);
        let start = bytes.len();
        if from == 0 {
            bytes.extend(Header { seal, sequence, previous }.encode());
        }
        let frame_start = bytes.len();
        let batches = items.iter().flat_map(Item::batches).flat_map(Batch::parts);
        let crc = encode_frame(&mut bytes, position, seal, link, lines, batches);
        if has_parity {
            bytes.extend_from_slice(&parity::of(&bytes[frame_start..]));
        }
        let end = padded_end(position..from + (bytes.len() - start) as u64, lines);
        assert!(end <= slot.prepared_end, "a frame lies in prepared space");
        bytes.resize(start + (end - from) as usize, 0);
        let bytes = self.memory.count(bytes);

        let path = self.paths[self.current].clone();
        let Some(file) = slot.file.clone() else { unreachable!("a prepared slot has a file") };
        let prepared_end = slot.prepared_end;
        self.place = Place { position: end, previous: crc, sequence: sequence + 1 };
        self.note_frame(link, lines, batches_size);
        let batches = bytes.slice(frame_start + batches_start(lines.len())..);
        self.in_flight = Some(InFlight { items, place, batches });
        WalRound { file, path, bytes: bytes.slice(start..), position: from, prepared_end }
    }

    fn note_frame(&mut self, link: Link, lines: &[Line], batches_size: usize) {
        for line in lines {
            if let Kind::Batches { end, size, .. } = line.kind {
                let first = Held { end, since: link.sequence, tick: self.ticks, size: 0 };
                let held = self.slots[self.current].needed.entry(line.key).or_insert(first);
                *held = Held { since: held.since, size: held.size + u64::from(size), ..first };
            }
        }
        self.tick_size += batches_size as u64;
        self.told_floor = self.floor;
        self.unconfirmed_since = (link.copies == 1).then_some(self.ticks);
        if !lines.is_empty() {
            self.last_filled = link.sequence;
        }
    }
}

/// How many copies a frame gets, and whether it gets parity. Without either, corruption of the
/// last frame looks like a torn write, which is harmless only if other brokers have its
/// batches.
fn protection(items: &[Item], batches_size: usize) -> (usize, bool) {
    let needs_two_copies = |item: &Item| match item {
        Item::Append(_, job) => job.small.as_ref().is_some_and(|it| it.needs_two_copies),
        Item::Invalidation(_) => true,
    };
    if items.is_empty() || items.iter().any(needs_two_copies) {
        return (2, false);
    }
    let has_sole = items.iter().any(|it| matches!(it, Item::Append(_, job) if job.is_sole_copy()));
    // Parity is the smaller from here on, and no block holds both summaries of the frame.
    if has_sole && batches_size < BLOCK_SIZE { (2, false) } else { (1, has_sole) }
}

/// A buffer for a frame of at most `size` bytes. For a large one it also has space for parity and
/// padding, and is filled up to an aligned address, where a direct write can begin.
fn allocate(size: usize, batches_size: usize) -> Vec<u8> {
    if batches_size < BLOCK_SIZE {
        return Vec::with_capacity(size);
    }
    let mut bytes = Vec::<u8>::with_capacity(size + 3 * BLOCK_SIZE);
    bytes.resize(bytes.as_ptr().addr().wrapping_neg() % BLOCK_SIZE, 0);
    bytes
}
