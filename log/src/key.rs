//! Which partition a directory or a journal record belongs to.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// A partition's identity on disk: the topic's id, not its name, so that a topic that was deleted
/// and created again is a different one.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    /// The topic's id.
    pub topic: [u8; 16],
    /// Index of the partition in its topic, from 0.
    pub partition: u32,
}

/// By the topic's bytes, then by index. The derived order is the same, but calls `memcmp`.
impl Ord for PartitionKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let numbers = |key: &Self| (u128::from_be_bytes(key.topic), key.partition);
        numbers(self).cmp(&numbers(other))
    }
}

impl PartialOrd for PartitionKey {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Shown, and named on disk, as 32 hexadecimal digits, a dash and the partition: `…4f-12`.
impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Formatting a padded `u128` is several times slower, and startup formats every key.
        let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
        let digits = self.topic.map(|byte| [digit(byte >> 4), digit(byte & 0xf)]);
        let topic = str::from_utf8(digits.as_flattened()).map_err(|_| fmt::Error)?;
        write!(f, "{topic}-{}", self.partition)
    }
}

impl fmt::Debug for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not what [`PartitionKey`]'s `Display` writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not the name of a partition directory")]
pub struct ParseKeyError;

impl FromStr for PartitionKey {
    type Err = ParseKeyError;

    /// Accepts only the format that `Display` writes, so that each key has exactly one name.
    fn from_str(text: &str) -> Result<Self, ParseKeyError> {
        let (topic, partition) = text.split_once('-').ok_or(ParseKeyError)?;
        let is_canonical = topic.len() == 32
            && topic.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
            && (partition == "0" || !partition.starts_with(['0', '+']));
        match (u128::from_str_radix(topic, 16), partition.parse()) {
            (Ok(topic), Ok(partition)) if is_canonical => {
                Ok(Self { topic: topic.to_be_bytes(), partition })
            }
            _ => Err(ParseKeyError),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_and_its_name_map_one_to_one() {
        let mut topic = [0; 16];
        topic[0] = 0x0a;
        topic[15] = 0xff;
        let key = PartitionKey { topic, partition: 12 };
        assert_eq!(key.to_string(), "0a0000000000000000000000000000ff-12");
        assert_eq!(key.to_string().parse(), Ok(key));
        for other in [
            "",
            "-",
            "0a0000000000000000000000000000ff",
            "0a0000000000000000000000000000ff-",
            "0a0000000000000000000000000000ff-012",
            "0a0000000000000000000000000000ff-+1",
            "0A0000000000000000000000000000ff-12",
            "0a000000000000000000000000000fff-12.deleted",
            "a0000000000000000000000000000ff-12",
            "+a0000000000000000000000000000ff-12",
            "0a0000000000000000000000000000ff-00",
            "0a0000000000000000000000000000ff-4294967296",
        ] {
            assert_eq!(other.parse::<PartitionKey>(), Err(ParseKeyError), "{other}");
        }
    }
}
