//! Decodes records that Confluent's serializers wrote in Avro, Protobuf or JSON Schema to JSON.
//!
//! Such a key or value starts with a zero byte and the id of its schema in a registry. Schemas and
//! records are untrusted: the nesting and the size of the result are bounded.

mod avro;
mod json;
mod protobuf;
#[cfg(test)]
mod tests;

use json::Json;

/// Largest record that is decoded, in bytes.
const MAX_INPUT_SIZE: usize = 2 << 20;

/// The schema id of a key or value and the data after it, if it has Confluent's framing.
pub fn split(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let ([0, id @ ..], data) = bytes.split_first_chunk::<5>()? else { return None };
    Some((u32::from_be_bytes(*id), data)).filter(|(id, _)| *id > 0)
}

/// A schema's text as the registry returns it. Protobuf is a file descriptor in base64.
#[derive(Debug, Clone)]
pub struct Source {
    /// The name by which other schemas refer to this one.
    pub name: String,
    /// The schema.
    pub text: String,
}

/// A parsed schema.
#[derive(Debug)]
pub struct Schema(Kind);

#[derive(Debug)]
enum Kind {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json,
}

impl Schema {
    /// Parses a schema of the registry's `schemaType`, given all schemas that it refers to. Each of
    /// those must follow the ones that it refers to itself.
    ///
    /// # Errors
    /// Why the schema is invalid.
    pub fn parse(schema_type: &str, text: &str, references: &[Source]) -> Result<Self, String> {
        Ok(Self(match schema_type {
            "AVRO" => Kind::Avro(avro::Schema::parse(text, references)?),
            "PROTOBUF" => Kind::Protobuf(protobuf::Schema::parse(text, references)?),
            "JSON" => Kind::Json,
            other => return Err(format!("unknown schema type {other:?}")),
        }))
    }

    /// The name of the format.
    pub fn format(&self) -> &'static str {
        match self.0 {
            Kind::Avro(_) => "Avro",
            Kind::Protobuf(_) => "Protobuf",
            Kind::Json => "JSON Schema",
        }
    }

    /// The data after the schema id as one line of JSON, or as it is if it is JSON already.
    ///
    /// # Errors
    /// The data does not fit the schema, or exceeds a limit.
    pub fn decode(&self, data: &[u8]) -> Result<String, String> {
        let mut json = Json::for_input_of(data.len());
        match &self.0 {
            Kind::Json => return String::from_utf8(data.into()).map_err(|_| "not UTF-8".into()),
            _ if data.len() > MAX_INPUT_SIZE => return Err("the data exceeds 2 MiB".into()),
            Kind::Avro(schema) => schema.decode(data, &mut json)?,
            Kind::Protobuf(schema) => schema.decode(data, &mut json)?,
        }
        Ok(json.into_text())
    }
}
