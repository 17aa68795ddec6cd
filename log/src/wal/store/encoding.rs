//! Encoding queued items into the frame of a round.

use super::{Held, InFlight, Item, Place, Wal};
use crate::batch::Batch;
use crate::wal::frame::{
    FRAMES_START, Header, Kind, Line, Link, Seal, batches_start, encode_frame, most_size,
    padded_end,
};
use crate::wal::round::WalRound;
use crate::write_policy::{self, BLOCK_SIZE, Redundancy};

impl Wal {
    pub(super) fn encode(
        &mut self,
        items: Vec<Item>,
        lines: &[Line],
        batches_size: usize,
    ) -> WalRound {
        assert_eq!(items.len(), lines.len(), "every item has its line");
        let redundancy = redundancy(&items, batches_size);
        let copies = if redundancy == Redundancy::SecondCopy { 2 } else { 1 };
        let has_parity = redundancy == Redundancy::Parity;
        let slot = &mut self.slots[self.current];
        slot.generation = slot.generation.max(1);
        let seal = Seal { salt: self.salt, generation: slot.generation };
        let place = self.place;
        let Place { position, previous, sequence } = place;
        let link =
            Link { previous, sequence, floor: self.floor, copies, in_flight: self.in_flight.len() };

        let from = if position == FRAMES_START { 0 } else { position };
        if from == 0 {
            slot.may_overlap = self.may_overlap;
        }
        let frame_start = (position - from) as usize;
        let mut most = frame_start + most_size(lines.len(), batches_size, copies) as usize;
        if batches_size >= BLOCK_SIZE {
            // For parity and padding.
            most += 2 * BLOCK_SIZE;
        }
        let mut crc = 0;
        let bytes = self.memory.fill(most, |out| {
            if from == 0 {
                out[..frame_start]
                    .copy_from_slice(&Header { seal, sequence, previous }.encode(slot.may_overlap));
            }
            let out = &mut out[frame_start..];
            let batches = items.iter().flat_map(Item::batches).flat_map(Batch::parts);
            let size;
            (size, crc) = encode_frame(out, position, seal, link, has_parity, lines, batches);
            let padded = (padded_end(position..position + size as u64, lines) - position) as usize;
            out[size..padded].fill(0);
            frame_start + padded
        });
        let end = from + bytes.len() as u64;
        assert!(end <= slot.prepared_end, "a frame lies in prepared space");
        if batches_size > 0 {
            slot.batches_end = slot.batches_end.max(end);
        }

        let path = self.paths[self.current].clone();
        let Some(file) = slot.file.clone() else { unreachable!("a prepared slot has a file") };
        let prepared_end = slot.prepared_end;
        self.place = Place { position: end, previous: crc, sequence: sequence + 1 };
        self.note_frame(link, lines);
        let batches = bytes.slice(frame_start + batches_start(lines.len())..);
        let (is_shared, result) = (self.memory.may_keep_last(), None);
        self.in_flight.push_back(InFlight { items, place, batches, is_shared, redundancy, result });
        WalRound { file, path, bytes, position: from, prepared_end, sequence, descriptor: None }
    }

    fn note_frame(&mut self, link: Link, lines: &[Line]) {
        for line in lines {
            if let Kind::Batches { end, size, .. } = line.kind {
                let first = Held { end, since: link.sequence, tick: self.ticks, size: 0 };
                let held = self.slots[self.current].needed.entry(line.key).or_insert(first);
                *held = Held { since: held.since, size: held.size + u64::from(size), ..first };
            }
        }
        self.told_floor = self.floor;
        self.unconfirmed_since = (link.copies == 1).then_some(self.ticks);
        if !lines.is_empty() {
            self.last_filled = link.sequence;
        }
    }
}

/// Empty frames, invalidations and metadata always get a second copy.
fn redundancy(items: &[Item], batches_size: usize) -> Redundancy {
    if items.is_empty() || items.iter().any(Item::needs_two_copies) {
        return Redundancy::SecondCopy;
    }
    write_policy::redundancy(items.iter().any(Item::is_sole_copy), batches_size)
}
