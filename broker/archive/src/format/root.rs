//! The encoding of a partition's root extent, in a backup and between brokers.
//!
//! Between brokers it is postcard, which has no optional fields. So an extent without an upload
//! time keeps the bytes that cluster version 9 has for an `Option`. A dated one has a third tag.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use synod_cluster::metadata::archive::{Extent, ObjectRef};

#[derive(Serialize, Deserialize)]
enum Tagged {
    None,
    Undated(#[serde(with = "Undated")] Extent),
    Dated(Extent),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Extent")]
struct Undated {
    object: ObjectRef,
    level: u8,
    start: u64,
    end: u64,
    size: u64,
    max_timestamp: i64,
    #[serde(skip)]
    uploaded_ms: i64,
}

pub(super) fn serialize<S: Serializer>(root: &Option<Extent>, to: S) -> Result<S::Ok, S::Error> {
    if to.is_human_readable() {
        return root.serialize(to);
    }
    let tagged = match root.clone() {
        None => Tagged::None,
        Some(extent) if extent.uploaded_ms == 0 => Tagged::Undated(extent),
        Some(extent) => Tagged::Dated(extent),
    };
    tagged.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Extent>, D::Error> {
    if from.is_human_readable() {
        return Option::deserialize(from);
    }
    Ok(match Tagged::deserialize(from)? {
        Tagged::None => None,
        Tagged::Undated(extent) | Tagged::Dated(extent) => Some(extent),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::leaf;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Root(#[serde(with = "super")] Option<Extent>);

    #[test]
    fn root_survives_both_encodings_and_an_undated_one_has_the_bytes_of_an_option() {
        let dated = Extent { uploaded_ms: 500, ..leaf(0..10) };
        for (root, is_dated) in [(None, false), (Some(leaf(0..10)), false), (Some(dated), true)] {
            let root = Root(root);
            let bytes = postcard::to_vec(&root).unwrap();
            assert_eq!(postcard::from_bytes::<Root>(&bytes).unwrap(), root);
            assert_eq!(bytes == postcard::to_vec(&root.0).unwrap(), !is_dated);
            let json = serde_json::to_vec(&root).unwrap();
            assert_eq!(serde_json::from_slice::<Option<Extent>>(&json).unwrap(), root.0);
            assert_eq!(serde_json::from_slice::<Root>(&json).unwrap(), root);
        }
    }
}
