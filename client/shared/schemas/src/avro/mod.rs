//! Avro. Schemas are printed and compared as Java's library does, since Confluent uses that.
//!
//! In JSON, a union is its value, or `{"TYPE": value}` where the value alone would name another
//! branch. Bytes are base64, a decimal is a number with all its digits, and other logical types are
//! their underlying type.

mod compare;
mod decimal;
mod parse;
mod print;
mod read;
mod unions;
mod write;

use std::sync::OnceLock;

pub(crate) use parse::defines;

use crate::tree::Tree;

/// An index into [`Schema::types`].
type TypeId = usize;

#[derive(Debug, Default)]
pub(crate) struct Schema {
    types: Vec<Type>,
    root: TypeId,
    /// The types before it are those of references.
    first_own: TypeId,
    /// The first thing that Java's parser would reject, although it does not affect decoding.
    flaw: Option<String>,
}

#[derive(Debug)]
struct Type {
    kind: Kind,
    /// Set for a record, an enum and a fixed.
    name: Option<Name>,
    /// The members that Avro gives no meaning, and those of logical types.
    properties: Vec<(String, Tree)>,
    /// Set for a decimal.
    scale: Option<u8>,
    /// Whether its values take no bytes.
    is_empty: bool,
    /// For each branch of a union, whether an earlier one may take its objects.
    shadowed: Vec<OnceLock<bool>>,
}

#[derive(Debug)]
enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    /// `stored` has the indexes of the fields that take bytes.
    Record {
        fields: Vec<Field>,
        stored: Vec<usize>,
        is_error: bool,
    },
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Fixed(usize),
}

#[derive(Debug)]
struct Name {
    full: String,
    doc: Option<String>,
    /// Full names.
    aliases: Vec<String>,
}

#[derive(Debug)]
struct Field {
    name: String,
    of: TypeId,
    doc: Option<String>,
    default: Option<Tree>,
    /// `None`: ascending.
    order: Option<String>,
    aliases: Vec<String>,
    properties: Vec<(String, Tree)>,
}

impl Schema {
    pub(crate) fn name(&self) -> Option<&str> {
        self.types[self.root].name.as_ref().map(|name| &*name.full)
    }

    /// Confluent's serializers write a schema of plain bytes without the length.
    fn is_plain_bytes(&self) -> bool {
        matches!(self.types[self.root], Type { kind: Kind::Bytes, scale: None, .. })
    }
}

impl Type {
    /// The full name if it has one, or else its kind. No two branches of a union have the same.
    fn label(&self) -> &str {
        self.name.as_ref().map_or(self.kind.name(), |name| &name.full)
    }
}

impl Kind {
    fn name(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }
}

/// The namespace, which may be empty, and the simple name.
fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}
