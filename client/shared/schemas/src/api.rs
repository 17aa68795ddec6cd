//! The JSON of the registry's REST API, which the broker and its tools share.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// Defines an enum whose values have a name in the API. Names are read in any case.
macro_rules! named {
    ($(#[$doc:meta])* $type:ident, $what:literal, { $($(#[$mark:meta])* $value:ident = $name:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[allow(missing_docs)]
        pub enum $type {
            $($(#[$mark])* #[serde(rename = $name)] $value,)+
        }

        impl FromStr for $type {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                match &*text.to_ascii_uppercase().replace('-', "_") {
                    $($name => Ok(Self::$value),)+
                    _ => {
                        let (text, names) = (crate::limits::quoted(text), [$($name),+].join(", "));
                        Err(format!("unknown {} {text}; expected one of {names}", $what))
                    }
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$value => $name,)+ })
            }
        }
    };
}

named! {
    /// The language of a schema.
    Format, "schema type", {
        #[default]
        Avro = "AVRO",
        Protobuf = "PROTOBUF",
        Json = "JSON",
    }
}

named! {
    /// Which versions a new one is compared with, and in which direction.
    Compatibility, "compatibility level", {
        None = "NONE",
        #[default]
        Backward = "BACKWARD",
        BackwardTransitive = "BACKWARD_TRANSITIVE",
        Forward = "FORWARD",
        ForwardTransitive = "FORWARD_TRANSITIVE",
        Full = "FULL",
        FullTransitive = "FULL_TRANSITIVE",
    }
}

named! {
    /// Whether a JSON Schema may gain and lose optional properties, although data could then fail.
    Policy, "compatibility policy", {
        #[default]
        Strict = "STRICT",
        Lenient = "LENIENT",
    }
}

named! {
    /// Which changes a subject takes.
    Mode, "mode", {
        #[default]
        ReadWrite = "READWRITE",
        ReadOnly = "READONLY",
        Import = "IMPORT",
        ReadOnlyOverride = "READONLY_OVERRIDE",
    }
}

impl Format {
    /// Its name in prose.
    pub fn title(self) -> &'static str {
        match self {
            Format::Avro => "Avro",
            Format::Protobuf => "Protobuf",
            Format::Json => "JSON Schema",
        }
    }

    /// The usual extension of its files.
    pub fn extension(self) -> &'static str {
        match self {
            Format::Avro => "avsc",
            Format::Protobuf => "proto",
            Format::Json => "json",
        }
    }

    /// Old clients reject a `schemaType` in a response.
    fn is_avro(&self) -> bool {
        *self == Format::Avro
    }
}

impl Mode {
    /// The mode that applies to a subject.
    pub fn effective(own: Option<Mode>, global: Option<Mode>) -> Mode {
        global.filter(|mode| *mode == Mode::ReadOnlyOverride).or(own).or(global).unwrap_or_default()
    }

    /// Whether it rejects all changes.
    pub fn is_read_only(self) -> bool {
        matches!(self, Mode::ReadOnly | Mode::ReadOnlyOverride)
    }
}

impl Compatibility {
    /// Whether the new schema must read old data.
    pub fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Whether old schemas must read new data.
    pub fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// Whether all versions count, and not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

/// Another schema that one refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    /// An Avro type's full name, the path of an import, or a `$ref`.
    pub name: String,
    /// Where it is registered.
    pub subject: String,
    /// In a request, -1 is the latest.
    pub version: i32,
}

/// A schema, with its place if it is a version of a subject. Absent members are left out.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs)]
pub struct Registered {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subject: String,
    #[serde(skip_serializing_if = "is_default")]
    pub version: u32,
    pub id: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    #[serde(skip_serializing_if = "Format::is_avro")]
    pub schema_type: Format,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub schema: String,
    #[serde(skip_serializing_if = "is_default")]
    pub deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<u32>,
}

/// The settings of a subject, or of the whole registry. Unset ones are inherited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs)]
pub struct Config {
    pub compatibility_level: Option<Compatibility>,
    pub compatibility_policy: Option<Policy>,
    pub normalize: Option<bool>,
}

impl Config {
    /// Takes the settings that are not set here from `other`.
    #[must_use]
    pub fn or(self, other: Config) -> Config {
        Config {
            compatibility_level: self.compatibility_level.or(other.compatibility_level),
            compatibility_policy: self.compatibility_policy.or(other.compatibility_policy),
            normalize: self.normalize.or(other.normalize),
        }
    }

    /// Drops the settings that are set in `other`.
    #[must_use]
    pub fn without(self, other: Config) -> Config {
        Config {
            compatibility_level: self
                .compatibility_level
                .filter(|_| other.compatibility_level.is_none()),
            compatibility_policy: self
                .compatibility_policy
                .filter(|_| other.compatibility_policy.is_none()),
            normalize: self.normalize.filter(|_| other.normalize.is_none()),
        }
    }
}

/// Versions and settings that are copied from one registry to another, with their ids. This is the
/// body of `POST /synod/import`, and the response to `GET /synod/export`, which omits the texts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Bundle {
    /// Soft-deleted ones included.
    pub versions: Vec<Registered>,
    /// By subject. The empty name is the whole registry.
    pub configs: Vec<(String, Config)>,
    /// Differs after each change of the registry. `None`: it was never used.
    pub revision: Option<String>,
    /// Whether the user may see all subjects.
    pub is_complete: bool,
}

/// The outcome of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// Versions and settings that are new or changed.
    pub changed: usize,
    /// Those that were not imported, each with the reason.
    pub conflicts: Vec<String>,
}

/// A request to the REST API that travels in Kafka's protocol, so it needs no port of its own.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum Command {
    /// `target` is the path with the query. The response is the HTTP status and the body.
    SchemaRequest { method: String, target: String, body: String },
}

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiError {
    /// Begins with the HTTP status.
    pub error_code: u32,
    /// For people.
    pub message: String,
}

impl ApiError {
    /// The HTTP status.
    pub fn status(&self) -> u16 {
        let status = if self.error_code < 1000 { self.error_code } else { self.error_code / 100 };
        u16::try_from(status).unwrap_or(500)
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ApiError {}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn null_as_default<'a, D: serde::Deserializer<'a>>(from: D) -> Result<Vec<Reference>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
