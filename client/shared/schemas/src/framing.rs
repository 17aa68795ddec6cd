//! How a key or a value names its schema.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The header that names the key's schema instead of a prefix.
pub const KEY_HEADER: &str = "__key_schema_id";

/// The same for the value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// The MD5 hash of a schema's content, which is the same in all registries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guid(pub [u8; 16]);

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            let dash = if [4, 6, 8, 10].contains(&index) { "-" } else { "" };
            write!(f, "{dash}{byte:02x}")?;
        }
        Ok(())
    }
}

impl FromStr for Guid {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Guid, &'static str> {
        let digits = text.replace('-', "");
        let is_hex = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let number = u128::from_str_radix(&digits, 16).ok().filter(|_| is_hex);
        number.map(|number| Guid(number.to_be_bytes())).ok_or("a GUID has 32 hexadecimal digits")
    }
}

/// A schema, as a record names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SchemaKey {
    /// Its number in one registry.
    Id(u32),
    /// Its hash.
    Guid(Guid),
}

impl fmt::Display for SchemaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaKey::Id(id) => id.fmt(f),
            SchemaKey::Guid(guid) => guid.fmt(f),
        }
    }
}

/// The schema id of a key or value and the data after it, if it has Confluent's framing.
#[inline]
pub fn split(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let ([0, id @ ..], data) = bytes.split_first_chunk::<5>()? else { return None };
    Some((u32::from_be_bytes(*id), data)).filter(|(id, _)| *id > 0)
}

/// As [`split`], given the record's last schema header, which wins over a prefix. The data is the
/// first slice followed by the second: a header also holds the message indexes of Protobuf.
#[inline]
pub fn split_with_header<'a>(
    header: Option<&'a [u8]>,
    bytes: &'a [u8],
) -> Option<(SchemaKey, [&'a [u8]; 2])> {
    let Some(header) = header else {
        return split(bytes).map(|(id, data)| (SchemaKey::Id(id), [&[][..], data]));
    };
    let (key, indexes) = match header.split_first_chunk::<17>() {
        Some(([1, guid @ ..], indexes)) => (SchemaKey::Guid(Guid(*guid)), indexes),
        _ => split(header).map(|(id, indexes)| (SchemaKey::Id(id), indexes))?,
    };
    Some((key, [indexes, bytes]))
}

/// The inverse of [`split`].
pub fn frame(id: u32, data: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), data].concat()
}
