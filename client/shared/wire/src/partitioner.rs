//! The partition of a record with a key.

const MURMUR2_SEED: u32 = 0x9747_b28c;
const MURMUR2_MULTIPLIER: u32 = 0x5bd1_e995;

/// The partition Java's producer chooses for this key, so that clients in different languages
/// agree.
///
/// ```
/// use synod_wire::partition_for_key;
/// assert_eq!(partition_for_key(b"21", 1000), 340);
/// ```
///
/// # Panics
/// When `partition_count` is zero.
pub fn partition_for_key(key: &[u8], partition_count: u32) -> u32 {
    // Java masks the sign away rather than taking the absolute value.
    (murmur2(key) & 0x7fff_ffff) % partition_count
}

/// 32-bit murmur2 with the seed of Java's producer.
fn murmur2(data: &[u8]) -> u32 {
    let mut hash = MURMUR2_SEED ^ data.len() as u32;
    let (words, tail) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(MURMUR2_MULTIPLIER);
        k ^= k >> 24;
        hash = hash.wrapping_mul(MURMUR2_MULTIPLIER) ^ k.wrapping_mul(MURMUR2_MULTIPLIER);
    }
    if !tail.is_empty() {
        for (i, &byte) in tail.iter().enumerate() {
            hash ^= u32::from(byte) << (8 * i);
        }
        hash = hash.wrapping_mul(MURMUR2_MULTIPLIER);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MURMUR2_MULTIPLIER);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Vectors of Java's own `UtilsTest.testMurmur2`.
    #[test]
    fn murmur2_matches_the_java_client() {
        let cases: [(&[u8], i32); 7] = [
            (b"21", -973_932_308),
            (b"foobar", -790_332_482),
            (b"a-little-bit-long-string", -985_981_536),
            (b"a-little-bit-longer-string", -1_486_304_829),
            (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            (b"abc", 479_470_107),
            (b"", 275_646_681),
        ];
        for (key, expected) in cases {
            assert_eq!(murmur2(key) as i32, expected, "{}", String::from_utf8_lossy(key));
        }
    }

    #[test]
    fn keys_map_into_the_partitions() {
        for count in 1..50 {
            for key in 0..200u32 {
                assert!(partition_for_key(&key.to_le_bytes(), count) < count);
            }
        }
    }
}
