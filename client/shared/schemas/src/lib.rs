//! Avro, Protobuf and JSON schemas, as Confluent's serializers and registry use them.
//!
//! A [`Schema`] is parsed from its text and the texts that it refers to; nothing reads a file or a
//! URL. It is printed in a canonical form, compared with other versions, and checks, decodes and
//! encodes records. Schemas and records are untrusted: all work is bounded by the [`limits`].

pub mod api;
mod avro;
mod compatibility;
mod framing;
mod json;
mod json_schema;
pub mod limits;
mod protobuf;
#[cfg(test)]
mod tests;
mod tree;
mod violation;

use std::fmt;

pub use api::Format;
pub use compatibility::{Incompatibility, Rule};
pub use framing::{Guid, KEY_HEADER, SchemaKey, VALUE_HEADER, frame, split, split_with_header};
use tree::Tree;

/// The steps that one byte of a Protobuf record takes at most.
const PROTOBUF_STEPS: usize = 10;

/// A schema's text as the registry returns it. Protobuf may be a file descriptor in base64.
#[derive(Debug, Clone)]
pub struct Source {
    /// The name by which other schemas refer to this one.
    pub name: String,
    /// The schema.
    pub text: String,
}

/// Why a text is not a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseError {
    /// What is wrong, and where.
    pub message: String,
    /// The name of a reference that would resolve the error: a type, an import or a `$ref`.
    pub missing: Option<String>,
}

impl From<String> for ParseError {
    fn from(message: String) -> ParseError {
        ParseError { message, missing: None }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ParseError {}

/// How a schema is printed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Style {
    /// Sorts everything whose order has no meaning.
    pub is_normalized: bool,
    /// Defines the types of an Avro schema's references where they are first used.
    pub inlines_references: bool,
}

/// A parsed schema.
#[derive(Debug)]
pub struct Schema(Kind);

#[derive(Debug)]
enum Kind {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json_schema::Schema),
}

impl Schema {
    /// As [`Schema::new`], for decoding the records of any registry. A JSON Schema that cannot be
    /// parsed or checked accepts all JSON.
    ///
    /// # Errors
    /// Why the schema is invalid.
    pub fn parse(schema_type: &str, text: &str, references: &[Source]) -> Result<Self, String> {
        let format = schema_type.parse()?;
        let parsed = match Self::new(format, text, references) {
            Ok(schema) if format != Format::Json || schema.check_registrable().is_ok() => {
                Ok(schema)
            }
            _ if format == Format::Json => Self::new(format, "true", &[]),
            failed => failed,
        };
        parsed.map_err(|error| error.message)
    }

    /// Parses a schema, given all schemas that it refers to. Each of those must follow the ones
    /// that it refers to itself.
    ///
    /// # Errors
    /// The schema is invalid, or exceeds a limit.
    pub fn new(format: Format, text: &str, references: &[Source]) -> Result<Self, ParseError> {
        limits::check_sizes(text, references)?;
        let text = text.trim_start_matches('\u{feff}');
        Ok(Self(match format {
            Format::Avro => Kind::Avro(avro::Schema::parse(text, references)?),
            Format::Protobuf => Kind::Protobuf(protobuf::Schema::parse(text, references)?),
            Format::Json => Kind::Json(json_schema::Schema::parse(text, references)?),
        }))
    }

    /// The format.
    pub fn schema_type(&self) -> Format {
        match self.0 {
            Kind::Avro(_) => Format::Avro,
            Kind::Protobuf(_) => Format::Protobuf,
            Kind::Json(_) => Format::Json,
        }
    }

    /// The name of the format.
    pub fn format(&self) -> &'static str {
        self.schema_type().title()
    }

    /// Checks what decoding does not need, but other readers of a new schema do.
    ///
    /// # Errors
    /// An Avro default does not fit its field, for example.
    pub fn check_registrable(&self) -> Result<(), String> {
        match &self.0 {
            Kind::Avro(schema) => schema.check_registrable(),
            Kind::Protobuf(schema) => schema.check_registrable(),
            Kind::Json(schema) => schema.patterns_size().map(drop),
        }
    }

    /// The most bytes that its compiled patterns take once it checks records.
    pub fn patterns_size(&self) -> usize {
        match &self.0 {
            Kind::Json(schema) => schema.patterns_size().unwrap_or(0),
            Kind::Avro(_) | Kind::Protobuf(_) => 0,
        }
    }

    /// The text that is the same for all spellings of this schema. It has no comments.
    pub fn print(&self, style: Style) -> String {
        match &self.0 {
            Kind::Avro(schema) => schema.print(style),
            Kind::Protobuf(schema) => schema.print(style.is_normalized),
            Kind::Json(schema) => schema.print(style.is_normalized),
        }
    }

    /// The file descriptor of a Protobuf schema, in base64.
    pub fn serialized(&self) -> Option<String> {
        match &self.0 {
            Kind::Protobuf(schema) => Some(schema.serialized()),
            Kind::Avro(_) | Kind::Json(_) => None,
        }
    }

    /// Why this schema cannot read all data that is written with `writer`; empty if it can.
    pub fn incompatibilities(&self, writer: &Schema, policy: api::Policy) -> Vec<Incompatibility> {
        let mut found = match (&self.0, &writer.0) {
            (Kind::Avro(reader), Kind::Avro(writer)) => reader.compare(writer),
            (Kind::Protobuf(reader), Kind::Protobuf(writer)) => reader.compare(writer),
            (Kind::Json(reader), Kind::Json(writer)) => reader.compare(writer, policy),
            _ => {
                let detail =
                    format!("the reader is {}, and the writer {}", self.format(), writer.format());
                vec![Incompatibility::new(Rule::FormatChanged, detail)]
            }
        };
        found.truncate(limits::INCOMPATIBILITY_COUNT);
        found
    }

    /// The name that the serializers' record name strategies give to this data's type.
    pub fn record_name(&self, data: &[u8]) -> Option<String> {
        match &self.0 {
            Kind::Avro(schema) => schema.name().map(Into::into),
            Kind::Protobuf(schema) => schema.message_name(data),
            Kind::Json(schema) => schema.title().map(Into::into),
        }
    }

    /// Checks the data after the schema id. For Avro and Protobuf the time is linear in its size.
    ///
    /// # Errors
    /// The path of the first value that does not fit, and the reason.
    pub fn check(&self, data: &[u8]) -> Result<(), String> {
        let mut steps_left = usize::MAX;
        let checked = match &self.0 {
            Kind::Avro(schema) => schema.check(data, &mut steps_left),
            Kind::Protobuf(schema) => schema.check(data),
            Kind::Json(schema) => schema.check(data),
        };
        checked.map_err(|violation| violation.to_string())
    }

    /// As [`Schema::check`], within a number of steps, which take a few nanoseconds each. `None` if
    /// they do not suffice. They never do for a JSON Schema, whose work cannot be counted.
    #[inline]
    pub fn check_within(&self, data: &[u8], steps_left: &mut usize) -> Option<Result<(), String>> {
        let checked = match &self.0 {
            Kind::Avro(schema) => schema.check(data, steps_left),
            Kind::Protobuf(schema) => {
                *steps_left = steps_left.checked_sub(PROTOBUF_STEPS * data.len())?;
                schema.check(data)
            }
            Kind::Json(_) => return None,
        };
        (*steps_left > 0).then(|| checked.map_err(|violation| violation.to_string()))
    }

    /// The data after the schema id as one line of JSON, or as it is if it is JSON already.
    ///
    /// # Errors
    /// The data does not fit the schema, or exceeds a limit.
    pub fn decode(&self, data: &[u8]) -> Result<String, String> {
        self.check(data)?;
        match &self.0 {
            Kind::Json(_) => Ok(String::from_utf8_lossy(data).into()),
            _ if data.len() > limits::DECODED_SIZE => Err("the data exceeds 2 MiB".into()),
            Kind::Avro(schema) => schema.decode(data),
            Kind::Protobuf(schema) => schema.decode(data),
        }
    }

    /// Turns JSON into the data after the schema id. `message` names a Protobuf message other than
    /// the file's first.
    ///
    /// # Errors
    /// The JSON does not fit the schema. A member that the schema lacks is never dropped.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, String> {
        match &self.0 {
            Kind::Protobuf(schema) => schema.encode(json, message),
            _ if message.is_some() => Err("only Protobuf schemas have messages".into()),
            Kind::Avro(schema) => schema.encode(json),
            Kind::Json(_) => self.check(json.as_bytes()).map(|()| json.into()),
        }
    }
}

/// A schema's text on several lines, for people. Text that is not JSON stays as it is.
pub fn pretty(text: &str) -> String {
    Tree::parse(text).map_or_else(|_| text.into(), |tree| format!("{tree:#}\n"))
}

/// Whether an Avro schema's text has a definition with this full name at its top level.
pub fn defines_avro_type(text: &str, name: &str) -> bool {
    Tree::parse(text.trim_start_matches('\u{feff}')).is_ok_and(|tree| avro::defines(&tree, name))
}
