//! Identities in cluster metadata. Sentinels (`-1`, the zero id) exist only at the wire edge.

use std::fmt;

use serde::{Deserialize, Serialize};
use synod_log::key::PartitionKey;
use synod_wire::Uuid;

/// A broker with one data directory: what replica sets and ballots name. Never used again.
///
/// The first directory of a broker has the broker's number, which is Kafka's broker id. Later ones
/// have the highest bit set, their generation below it, and the number in the lowest 20 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BrokerId(pub u32);

impl BrokerId {
    const LATER: u32 = 1 << 31;
    const GENERATION: u32 = 1 << 20;

    /// What operators and clients call the broker, whichever directory it has.
    #[must_use]
    pub fn number(self) -> u32 {
        if self.0 < Self::LATER { self.0 } else { self.0 % Self::GENERATION }
    }

    /// The number as Kafka's requests and responses carry it.
    #[must_use]
    pub fn as_wire(self) -> i32 {
        self.number().cast_signed()
    }

    /// The id of the same broker's next directory, if there is one.
    #[must_use]
    pub fn successor(self) -> Option<Self> {
        let next = (self.0 | Self::LATER).checked_add(Self::GENERATION)?;
        (self.number() < Self::GENERATION && next < u32::MAX).then_some(Self(next))
    }
}

impl fmt::Display for BrokerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// A topic's identity for ever: a topic created again under an old name has another id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TopicId(#[serde(with = "uuid_text")] [u8; 16]);

impl TopicId {
    /// The bytes of [`TopicId::METADATA`].
    pub const METADATA_BYTES: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

    /// The id of the metadata group's own log; never a user's topic.
    pub const METADATA: Self = Self(Self::METADATA_BYTES);

    /// Takes the id's bytes; `None` for the two ids that no topic may have (all zero, and
    /// [`TopicId::METADATA`]).
    #[must_use]
    pub fn new(bytes: [u8; 16]) -> Option<Self> {
        let id = Self(bytes);
        (bytes != [0; 16] && id != Self::METADATA).then_some(id)
    }

    /// An id from bytes that were a topic's id before, without [`TopicId::new`]'s check.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// A partition of this topic.
    #[must_use]
    pub const fn partition(self, index: u32) -> PartitionKey {
        PartitionKey { topic: self.0, partition: index }
    }

    /// The topic that a partition is of.
    #[must_use]
    pub const fn of(key: PartitionKey) -> Self {
        Self(key.topic)
    }

    /// The id's bytes, as in `synod_log::PartitionKey` and on the wire.
    #[must_use]
    pub fn bytes(self) -> [u8; 16] {
        self.0
    }
}

impl fmt::Display for TopicId {
    /// Kafka's text form: url-safe base64 without padding, 22 characters.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&Uuid(self.0), f)
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One start of a broker's process, told apart from every other by random bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IncarnationId(#[serde(with = "uuid_text")] pub [u8; 16]);

impl fmt::Display for IncarnationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&Uuid(self.0), f)
    }
}

impl fmt::Debug for IncarnationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Ids in records, in Kafka's text form.
mod uuid_text {
    use std::borrow::Cow;

    use serde::{Deserialize, Deserializer, Serializer, de};
    use synod_wire::Uuid;

    pub(super) fn serialize<S: Serializer>(id: &[u8; 16], to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&Uuid(*id))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<[u8; 16], D::Error> {
        let text = Cow::<'de, str>::deserialize(from)?;
        text.parse::<Uuid>().map(|id| id.0).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_in_records_use_kafkas_text_format() {
        // Base64 of these bytes as any base64 tool prints it, without its padding.
        let text = r#""MDEyMzQ1Njc4OWFiY2RlZg""#;
        let id = TopicId::from_bytes(*b"0123456789abcdef");
        assert_eq!(serde_json::to_string(&id).unwrap(), text);
        assert_eq!(serde_json::from_str::<TopicId>(text).unwrap(), id);
        assert_eq!(serde_json::from_str::<IncarnationId>(text).unwrap().0, id.bytes());
        for other in [r#""""#, r#""MDEyMzQ1Njc4OWFiY2RlZ+""#, r#""é""#, "1"] {
            assert!(serde_json::from_str::<TopicId>(other).is_err(), "{other}");
        }
    }
}
