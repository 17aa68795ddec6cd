//! A Bloom filter, which rules out most keys that a table lacks without reading the table.

use bytes::Bytes;

/// Keys that share a word of 64 bits. Each sets four of them, so about one in a hundred other keys
/// passes.
const KEYS_PER_WORD: u64 = 5;

/// A key, as every filter needs it.
#[derive(Clone, Copy)]
pub(super) struct Probe(u64);

impl Probe {
    pub(super) fn of(key: &[u8]) -> Probe {
        Probe(u64::from(crc32fast::hash(key)).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// Its bits in a filter of so many bytes: the byte, and the bit in it.
    fn bits(self, size: usize) -> impl Iterator<Item = (usize, u8)> {
        let word = (((self.0 >> 32) * (size / 8) as u64) >> 32) as usize;
        let places = [8, 14, 20, 26].into_iter().map(move |shift| (self.0 >> shift) as usize % 64);
        places.map(move |place| (word * 8 + place / 8, 1 << (place % 8)))
    }

    pub(super) fn add_to(self, filter: &mut [u8]) {
        self.bits(filter.len()).for_each(|(byte, bit)| filter[byte] |= bit);
    }

    pub(super) fn may_be_in(self, filter: &Bytes) -> bool {
        self.bits(filter.len()).all(|(byte, bit)| filter.get(byte).is_none_or(|it| it & bit != 0))
    }
}

/// An empty filter for so many keys.
pub(super) fn for_keys(count: u64) -> Vec<u8> {
    vec![0; (count / KEYS_PER_WORD + 1) as usize * 8]
}
