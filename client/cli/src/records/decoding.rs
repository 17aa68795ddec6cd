//! Converts keys and values to text, each with the decoder that the user has chosen.

use std::sync::Arc;

use bytes::Bytes;
use clap::ValueEnum;
use synod_client::consumer::ConsumerRecord;
use synod_schemas::{KEY_HEADER, VALUE_HEADER, split_with_header};

use super::{DecodeError, Decoded, Registry};

/// The binary forms are those of Kafka's serializers, which are big-endian.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs)]
pub enum Decoder {
    #[default]
    Auto,
    Schema,
    Raw,
    Hex,
    Integer,
    Float,
}

/// The key or the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// In lower case.
    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    /// This part of a record.
    pub fn of(self, record: &ConsumerRecord) -> Option<&Bytes> {
        [&record.key, &record.value][self as usize].as_ref()
    }

    /// The name of the header that may name its schema.
    pub fn header_name(self) -> &'static str {
        [KEY_HEADER, VALUE_HEADER][self as usize]
    }

    fn header(self, record: &ConsumerRecord) -> Option<&[u8]> {
        record.headers.iter().rfind(|(name, _)| &**name == self.header_name())?.1.as_deref()
    }

    fn names_schema(self, record: &ConsumerRecord) -> bool {
        self.of(record).is_some_and(|bytes| split_with_header(self.header(record), bytes).is_some())
    }
}

/// A decoder for each [`Part`].
#[derive(Clone, Debug)]
pub struct Decoding {
    registry: Option<Arc<Registry>>,
    decoders: [Decoder; 2],
}

impl Decoder {
    /// # Errors
    /// The valid names.
    pub fn named(name: &str) -> Result<Self, &'static str> {
        Self::from_str(name, true).or(Err("a decoder is auto, schema, raw, hex, integer or float"))
    }
}

impl Decoding {
    /// # Errors
    /// A decoder needs a registry, and there is none.
    pub fn new(
        registry: Option<Arc<Registry>>,
        decoders: [Decoder; 2],
    ) -> Result<Self, &'static str> {
        match registry.is_none() && decoders.contains(&Decoder::Schema) {
            true => Err("the decoder 'schema' needs a schema registry"),
            false => Ok(Self { registry, decoders }),
        }
    }

    /// Whether decoding may change any of these records.
    pub fn applies_to(&self, records: &[ConsumerRecord]) -> bool {
        [Part::Key, Part::Value].into_iter().any(|part| match self.decoders[part as usize] {
            Decoder::Raw => false,
            Decoder::Auto => {
                self.registry.is_some() && records.iter().any(|record| part.names_schema(record))
            }
            _ => true,
        })
    }

    /// `None`: the part is shown as it is stored.
    pub async fn decode(
        &self,
        record: &ConsumerRecord,
        part: Part,
    ) -> Option<Result<Decoded, DecodeError>> {
        let (bytes, registry) = (part.of(record)?, self.registry.as_ref());
        let header = part.header(record);
        let invalid = |what: &str| {
            DecodeError::Invalid(format!(
                "the {} of {} bytes is not {what}",
                part.name(),
                bytes.len()
            ))
        };
        let (format, text) = match self.decoders[part as usize] {
            Decoder::Raw => return None,
            Decoder::Auto if !part.names_schema(record) => return None,
            Decoder::Auto => {
                let subject = || format!("{}-{}", record.topic, part.name());
                let is_integer = bytes.len() == 8
                    && header.is_none()
                    && registry?.is_integer(subject(), bytes).await;
                return registry.filter(|_| !is_integer)?.decode(header, bytes).await;
            }
            Decoder::Schema => {
                return registry?
                    .decode(header, bytes)
                    .await
                    .or_else(|| Some(Err(invalid("framed with a schema id"))));
            }
            Decoder::Hex => ("Hex", Ok(hex::encode(bytes))),
            Decoder::Integer => ("Integer", integer(bytes).ok_or("an integer of 1, 2, 4 or 8")),
            Decoder::Float => ("Float", float(bytes).ok_or("a float of 4 or 8")),
        };
        Some(text.map(|json| Decoded { schema_id: None, format, json }).map_err(invalid))
    }

    /// Replaces the key and the value with their text. One that cannot be decoded is left as it is,
    /// and the reason is returned.
    ///
    /// # Errors
    /// The registry has failed.
    pub async fn decode_record(
        &self,
        record: &mut ConsumerRecord,
    ) -> Result<Option<String>, DecodeError> {
        let mut skipped = None;
        for part in [Part::Key, Part::Value] {
            match self.decode(record, part).await {
                None => {}
                Some(Ok(it)) if part == Part::Key => record.key = Some(it.json.into()),
                Some(Ok(it)) => record.value = Some(it.json.into()),
                Some(Err(DecodeError::Invalid(reason))) => skipped = Some(reason),
                Some(Err(failure)) => return Err(failure),
            }
        }
        Ok(skipped)
    }
}

fn integer(bytes: &[u8]) -> Option<String> {
    let (first, rest) = bytes.split_first().filter(|_| [1, 2, 4, 8].contains(&bytes.len()))?;
    Some(
        rest.iter()
            .fold(i64::from(first.cast_signed()), |sum, it| sum << 8 | i64::from(*it))
            .to_string(),
    )
}

fn float(bytes: &[u8]) -> Option<String> {
    let single = bytes.try_into().map(|it| format!("{:?}", f32::from_be_bytes(it)));
    single.or_else(|_| bytes.try_into().map(|it| format!("{:?}", f64::from_be_bytes(it)))).ok()
}
