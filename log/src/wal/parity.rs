//! Parity that repairs one corrupt block of a frame, at a fraction of the cost of a second copy.
//!
//! The parity follows its frame directly. Each of its bytes is the XOR of the frame's bytes that
//! lie a multiple of the block size before it. So the XOR of all blocks of frame and parity is
//! zero, and after one block has changed, it is that change. The frame's checksum shows which block
//! it was.

/// Size of the parity, and of the aligned blocks of the file that it can repair: what a file system
/// or a device loses at once.
pub(super) const BLOCK_SIZE: usize = 4096;

/// The parity of a frame that consists of these parts.
pub(super) fn of(parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let size: usize = parts.iter().map(|part| part.as_ref().len()).sum();
    // The parity begins where the frame ends.
    xor_of_blocks(parts, size.next_multiple_of(BLOCK_SIZE) - size)
}

/// Repairs a frame that is followed by its parity, and begins at `position` of its file.
pub(super) fn repair(
    bytes: &[u8],
    position: usize,
    is_intact: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let change = xor_of_blocks(&[bytes], 0);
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
    xor_of_blocks(&[bytes], 0) == [0; BLOCK_SIZE]
}

/// The XOR of the blocks of consecutive parts, the first of which begins at `at` of a block.
fn xor_of_blocks(parts: &[impl AsRef<[u8]>], mut at: usize) -> Vec<u8> {
    let mut sum = vec![0; BLOCK_SIZE];
    for part in parts {
        let (first, rest) = part.as_ref().split_at(part.as_ref().len().min(BLOCK_SIZE - at));
        for piece in [first].into_iter().chain(rest.chunks(BLOCK_SIZE)) {
            sum[at..].iter_mut().zip(piece).for_each(|(sum, byte)| *sum ^= byte);
            at = (at + piece.len()) % BLOCK_SIZE;
        }
    }
    sum
}
