//! The copy, the checksum and the parity in one pass, with AVX2 and VPCLMULQDQ.
//!
//! The checksum's state is one chunk that has the same CRC as all chunks so far. Carry-less
//! multiplications give the bytes that have its effect one chunk later, and these are XORed with
//! the next chunk. At the end, the state and the last bytes are an ordinary short message.

#![expect(unsafe_code, reason = "these instructions are used only where the processor has them")]

use std::arch::x86_64::{
    __m256i, _MM_HINT_T0, _mm_prefetch, _mm256_clmulepi64_epi128, _mm256_set_epi64x,
    _mm256_xor_si256,
};
use std::ops::{Deref, Range};

use super::Unfinished;
use crate::wal::parity::BLOCK_SIZE;

const CHUNK_SIZE: usize = size_of::<Vectors>();
const CACHE_LINE_SIZE: usize = 64;

/// The copy requests memory this far ahead. Without that it takes twice as long, because a frame's
/// memory is not in the cache.
const PREFETCH_DISTANCE: usize = 2048;

type Chunk = [u8; CHUNK_SIZE];

/// Enough independent multiplications to hide their latency.
type Vectors = [__m256i; 4];

/// Shows that the processor has the instructions.
pub(super) struct Cpu(());

impl Cpu {
    pub(super) fn detect() -> Option<Cpu> {
        let has_all = is_x86_feature_detected!("avx2") && is_x86_feature_detected!("vpclmulqdq");
        has_all.then_some(Cpu(()))
    }

    /// As [`Unfinished::gather`].
    pub(super) fn gather(
        self,
        frame: Unfinished<'_>,
        parts: impl Iterator<Item = impl Deref<Target = [u8]>>,
        sum: Option<&mut [u8; BLOCK_SIZE]>,
    ) -> u32 {
        // SAFETY: only `detect` makes a `Cpu`, and it has found the features of this function.
        unsafe { gather(frame, parts, sum) }
    }
}

#[target_feature(enable = "avx2,vpclmulqdq")]
fn gather(
    Unfinished { prefix, bytes, missing: Range { start: mut at, end } }: Unfinished<'_>,
    parts: impl Iterator<Item = impl Deref<Target = [u8]>>,
    sum: Option<&mut [u8; BLOCK_SIZE]>,
) -> u32 {
    // A CRC-32 inverts the first four bytes of its message, and zeros before them change nothing.
    let mut first = [0; CHUNK_SIZE];
    first[CHUNK_SIZE - prefix.len()..].copy_from_slice(&prefix);
    first[CHUNK_SIZE - prefix.len()..][..4].iter_mut().for_each(|byte| *byte = !*byte);
    let mut block = [load(&[0; CHUNK_SIZE]); BLOCK_SIZE / CHUNK_SIZE];
    let mut sums = Sums { state: load(&first), block: &mut block, count: 0 };

    for part in parts {
        let (head, rest) = part.split_at(part.len().min(at.wrapping_neg() % CHUNK_SIZE));
        let (chunks, tail) = rest.as_chunks::<CHUNK_SIZE>();
        bytes[at..][..head.len()].copy_from_slice(head);
        at += head.len();
        sums.add_written(&bytes[..at]);
        let (targets, behind) = bytes[at..].split_at_mut(size_of_val(chunks));
        for (target, chunk) in targets.as_chunks_mut().0.iter_mut().zip(chunks) {
            prefetch_after(chunk);
            prefetch_after(target);
            let vectors = load(chunk);
            *target = store(vectors);
            sums.add(vectors);
        }
        behind[..tail.len()].copy_from_slice(tail);
        at += rest.len();
    }
    assert_eq!(at, end, "the parts fill the range");
    sums.add_written(bytes);

    let (_, rest) = bytes.as_chunks::<CHUNK_SIZE>();
    // This initial value cancels the inversion, which is done already.
    let mut hasher = crc32fast::Hasher::new_with_initial(u32::MAX);
    hasher.update(&store(sums.state));
    hasher.update(rest);
    if let Some(sum) = sum {
        sum.as_chunks_mut().0.iter_mut().zip(&block).for_each(|(sum, it)| *sum = store(*it));
        let last = &mut sum[(bytes.len() - rest.len()) % BLOCK_SIZE..];
        last.iter_mut().zip(rest).for_each(|(sum, byte)| *sum ^= byte);
    }
    hasher.finalize()
}

/// The checksum and the XOR of the blocks, for the first `count` chunks of a frame.
struct Sums<'a> {
    state: Vectors,
    block: &'a mut [Vectors; BLOCK_SIZE / CHUNK_SIZE],
    count: usize,
}

impl Sums<'_> {
    /// Adds the whole chunks of `written` that are not added yet.
    #[inline]
    #[target_feature(enable = "avx2,vpclmulqdq")]
    fn add_written(&mut self, written: &[u8]) {
        for chunk in &written.as_chunks().0[self.count..] {
            self.add(load(chunk));
        }
    }

    #[inline]
    #[target_feature(enable = "avx2,vpclmulqdq")]
    fn add(&mut self, chunk: Vectors) {
        const LOW: i64 = power_of_x(8 * CHUNK_SIZE + 32);
        const HIGH: i64 = power_of_x(8 * CHUNK_SIZE - 32);
        let factors = _mm256_set_epi64x(HIGH, LOW, HIGH, LOW);
        let sums = &mut self.block[self.count % self.block.len()];
        for ((state, sum), vector) in self.state.iter_mut().zip(sums).zip(chunk) {
            let low = _mm256_clmulepi64_epi128::<0x00>(*state, factors);
            let high = _mm256_clmulepi64_epi128::<0x11>(*state, factors);
            *state = _mm256_xor_si256(_mm256_xor_si256(low, vector), high);
            *sum = _mm256_xor_si256(*sum, vector);
        }
        self.count += 1;
    }
}

/// The remainder of this power of x by the CRC's polynomial, with its 33 bits in reverse order.
const fn power_of_x(mut exponent: usize) -> i64 {
    const POLYNOMIAL: i64 = 0xedb8_8320;
    let mut remainder = 1 << 31;
    while exponent > 0 {
        remainder = (remainder >> 1) ^ ((remainder & 1) * POLYNOMIAL);
        exponent -= 1;
    }
    remainder << 1
}

fn prefetch_after(chunk: &Chunk) {
    for line in (0..CHUNK_SIZE).step_by(CACHE_LINE_SIZE) {
        let address = chunk.as_ptr().wrapping_add(PREFETCH_DISTANCE + line);
        // SAFETY: a prefetch is only a hint, and does not fault at any address.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) };
    }
}

fn load(chunk: &Chunk) -> Vectors {
    // SAFETY: both types have the same size, and any bits are valid for each.
    unsafe { std::mem::transmute::<Chunk, Vectors>(*chunk) }
}

fn store(vectors: Vectors) -> Chunk {
    // SAFETY: as in `load`.
    unsafe { std::mem::transmute::<Vectors, Chunk>(vectors) }
}
