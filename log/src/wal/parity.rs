//! Parity that repairs one corrupt block of a frame, at a fraction of the cost of a second copy.
//!
//! The parity follows its frame directly. Each of its bytes is the XOR of the frame's bytes that
//! lie a multiple of the block size before it. So the XOR of all blocks of frame and parity is
//! zero, and after one block has changed, it is that change. The frame's checksum shows which block
//! it was.

use bytes::BufMut as _;

use crate::write_policy::BLOCK_SIZE;

/// Writes the parity of a frame to the start of `out`.
pub(super) fn write(mut out: &mut [u8], frame: &[u8]) {
    let sum = xor_of_blocks(frame);
    // The parity begins where the frame ends.
    let (second, first) = sum.split_at(frame.len() % BLOCK_SIZE);
    out.put_slice(first);
    out.put_slice(second);
}

/// Repairs a frame that is followed by its parity, and begins at `position` of its file.
pub(super) fn repair(
    bytes: &[u8],
    position: usize,
    is_intact: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let change = xor_of_blocks(bytes);
    let mut frame = bytes[..bytes.len() - BLOCK_SIZE].to_vec();
    let mut start = 0;
    while start < frame.len() {
        let block = start..frame.len().min(start + BLOCK_SIZE - (position + start) % BLOCK_SIZE);
        let flip = |frame: &mut [u8]| {
            block.clone().for_each(|at| frame[at] ^= change[at % BLOCK_SIZE]);
        };
        flip(&mut frame);
        if is_intact(&frame) {
            return Some(frame);
        }
        flip(&mut frame);
        start = block.end;
    }
    None
}

/// Whether the bytes are a frame and its parity.
#[cfg(feature = "planted-bugs")]
pub(super) fn is_intact(bytes: &[u8]) -> bool {
    xor_of_blocks(bytes) == [0; BLOCK_SIZE]
}

fn xor_of_blocks(bytes: &[u8]) -> [u8; BLOCK_SIZE] {
    let mut sum = [0; BLOCK_SIZE];
    // Four blocks at a time, so that the sum is loaded and stored less often.
    let (groups, _) = bytes.as_chunks::<BLOCK_SIZE>().0.as_chunks::<4>();
    for [a, b, c, d] in groups {
        (0..BLOCK_SIZE).for_each(|at| sum[at] ^= a[at] ^ b[at] ^ c[at] ^ d[at]);
    }
    for block in bytes[size_of_val(groups)..].chunks(BLOCK_SIZE) {
        sum.iter_mut().zip(block).for_each(|(sum, byte)| *sum ^= byte);
    }
    sum
}
