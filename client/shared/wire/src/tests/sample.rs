//! Seeded random messages for tests.

use bytes::Bytes;
use synod_log::random::Random;

use crate::field::Version;
use crate::schema::Versions;
use crate::{ErrorCode, Records, Str, Uuid};

fn random_bytes(random: &mut Random, size: usize) -> Vec<u8> {
    (0..size).map(|_| random.next() as u8).collect()
}

/// A type of which random values can be made.
pub(crate) trait Sample: Sized {
    fn sample(random: &mut Random, version: Version) -> Self;
}

macro_rules! integer {
    ($($int:ty),*) => {$(
        impl Sample for $int {
            fn sample(random: &mut Random, _: Version) -> Self {
                match random.index(8) {
                    0 => -1,
                    1 => 0,
                    2 => <$int>::MIN,
                    3 => <$int>::MAX,
                    _ => random.next() as $int,
                }
            }
        }
    )*};
}

integer!(i8, i16, i32, i64);

impl Sample for u16 {
    fn sample(random: &mut Random, _: Version) -> Self {
        random.next() as u16
    }
}

impl Sample for f64 {
    fn sample(random: &mut Random, _: Version) -> Self {
        // No NaN: it would differ from itself.
        random.next() as f64 / 1000.0
    }
}

impl Sample for bool {
    fn sample(random: &mut Random, _: Version) -> Self {
        random.index(2) == 1
    }
}

impl Sample for ErrorCode {
    fn sample(random: &mut Random, version: Version) -> Self {
        Self::from_code(i16::sample(random, version))
    }
}

impl Sample for Uuid {
    fn sample(random: &mut Random, _: Version) -> Self {
        let mut bytes = [0; 16];
        if random.index(4) > 0 {
            bytes.copy_from_slice(&random_bytes(random, 16));
        }
        Self(bytes)
    }
}

impl Sample for Str {
    fn sample(random: &mut Random, _: Version) -> Self {
        const ALPHABET: [char; 8] = ['a', 'Z', '0', '.', '_', 'ß', '語', '🦀'];
        // 127 and 128 bytes straddle a change in the width of compact lengths.
        let count = [0, 1, 5, 20, 126, 127, 128, 300][random.index(8)];
        Self::from((0..count).map(|_| ALPHABET[random.index(8)]).collect::<String>())
    }
}

impl Sample for Bytes {
    fn sample(random: &mut Random, _: Version) -> Self {
        let size = [0, 1, 30, 127, 128, 1023, 1024, 5000][random.index(8)];
        random_bytes(random, size).into()
    }
}

impl Sample for Records {
    fn sample(random: &mut Random, version: Version) -> Self {
        let mut records = Self::EMPTY;
        for _ in 0..random.index(4) {
            records.push(Bytes::sample(random, version));
        }
        records
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(random: &mut Random, version: Version) -> Self {
        let count = match random.index(16) {
            0 => 130,
            other => other % 4,
        };
        // Nested long arrays would grow out of hand.
        let count = if size_of::<T>() > 64 { count.min(5) } else { count };
        (0..count).map(|_| T::sample(random, version)).collect()
    }
}

impl<T: Sample> Sample for Option<T> {
    fn sample(random: &mut Random, version: Version) -> Self {
        (random.index(3) > 0).then(|| T::sample(random, version))
    }
}

/// Replaces a null that the version does not have.
pub(crate) fn fill_null<T: Sample>(
    value: &mut Option<T>,
    nullable: impl Versions,
    random: &mut Random,
    version: Version,
) {
    if value.is_none() && !nullable.has(version) {
        *value = Some(T::sample(random, version));
    }
}
