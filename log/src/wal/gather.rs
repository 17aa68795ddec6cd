//! Copying batches into a frame, and computing the frame's checksum and parity on the way.

#[cfg(target_arch = "x86_64")]
mod avx2;

use std::ops::{Deref, Range};

use super::parity::{BLOCK_SIZE, xor_of_blocks};

/// The portable code copies and checksums pieces of this size in turn. The processor then computes
/// the checksum while the copy's stores wait for memory, which saves a quarter of the time.
const COPY_SIZE: usize = 512;

/// A frame that is written except for one range.
pub(super) struct Unfinished<'a> {
    /// The checksum covers these bytes first, but they are not part of the frame.
    pub(super) prefix: [u8; 8],
    pub(super) bytes: &'a mut [u8],
    pub(super) missing: Range<usize>,
}

impl Unfinished<'_> {
    /// Fills the missing range with `parts`. Returns the CRC-32 of the prefix and the frame, and
    /// sets `sum` to the XOR of the frame's blocks.
    pub(super) fn gather(
        self,
        parts: impl Iterator<Item = impl Deref<Target = [u8]>>,
        sum: Option<&mut [u8; BLOCK_SIZE]>,
    ) -> u32 {
        #[cfg(target_arch = "x86_64")]
        if self.missing.len() >= BLOCK_SIZE
            && let Some(cpu) = avx2::Cpu::detect()
        {
            return cpu.gather(self, parts, sum);
        }
        self.gather_portably(parts, sum)
    }

    fn gather_portably(
        self,
        parts: impl Iterator<Item = impl Deref<Target = [u8]>>,
        sum: Option<&mut [u8; BLOCK_SIZE]>,
    ) -> u32 {
        let Unfinished { prefix, bytes, missing: Range { start: mut at, end } } = self;
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&prefix);
        hasher.update(&bytes[..at]);
        for part in parts {
            for piece in part.chunks(COPY_SIZE) {
                bytes[at..at + piece.len()].copy_from_slice(piece);
                hasher.update(piece);
                at += piece.len();
            }
        }
        assert_eq!(at, end, "the parts fill the range");
        hasher.update(&bytes[end..]);
        if let Some(sum) = sum {
            *sum = xor_of_blocks(bytes);
        }
        hasher.finalize()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    /// On a processor without the instructions, both ways are the portable one.
    #[test]
    fn both_ways_give_the_plain_copy_checksum_and_sum() {
        for seed in 0..2000 {
            let mut random = Random::new(seed);
            let mut draw = |most: usize| -> Vec<u8> {
                let most = 1 + (most >> (4 * random.index(3)));
                (0..random.index(most)).map(|_| random.index(256) as u8).collect()
            };
            let (front, back, prefix) = (draw(5000), draw(5000), (seed << 28).to_le_bytes());
            let parts: Vec<_> = (0..seed % 9).map(|_| draw(9000)).collect();
            let frame = [front.clone(), parts.concat(), back.clone()].concat();
            let crc = crc32fast::hash(&[&prefix, &frame[..]].concat());
            let mut expected_sum = [0; BLOCK_SIZE];
            frame.iter().enumerate().for_each(|(at, byte)| expected_sum[at % BLOCK_SIZE] ^= byte);

            let (missing, shift) = (front.len()..frame.len() - back.len(), seed as usize % 67);
            for (is_portable, has_sum) in [(true, true), (false, true), (false, false)] {
                let (mut memory, mut sum) = ([&[0; 67][..shift], &frame].concat(), [7; BLOCK_SIZE]);
                let bytes = &mut memory[shift..];
                bytes[missing.clone()].fill(0xaa);
                let unfinished = Unfinished { prefix, bytes, missing: missing.clone() };
                let (parts, out) = (parts.iter().map(|it| &it[..]), has_sum.then_some(&mut sum));
                let found = match is_portable {
                    true => unfinished.gather_portably(parts, out),
                    false => unfinished.gather(parts, out),
                };
                assert_eq!(found, crc, "seed {seed}");
                assert!(memory[shift..] == frame, "seed {seed}");
                assert!(!has_sum || sum == expected_sum, "seed {seed}");
            }
        }
    }
}
