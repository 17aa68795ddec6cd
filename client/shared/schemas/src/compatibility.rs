//! Why one version of a schema cannot read the data of another, and what to do about it.

use crate::limits::INCOMPATIBILITY_COUNT;

/// Longest path in a message, in bytes.
const PATH_SIZE: usize = 400;

/// One reason why a reader's schema cannot read all data of a writer's schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The field: a JSON path, or a full name in Protobuf.
    pub path: String,
    /// The rule that is broken.
    pub rule: Rule,
    /// What differs, in terms of "the reader" and "the writer".
    pub detail: String,
}

/// A rule of compatibility.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
#[non_exhaustive]
pub enum Rule {
    FormatChanged,
    TooComplex,
    TypeChanged,
    NameChanged,
    MissingDefault,
    AmbiguousField,
    MissingSymbol,
    MissingBranch,
    PackageChanged,
    MessageRemoved,
    RequiredFieldChanged,
    LabelChanged,
    OneofFieldRemoved,
    FieldMovedToOneof,
    PropertyAddedToOpenObject,
    PropertyRemovedFromClosedObject,
    PropertyRequired,
    ValuesNarrowed,
    Undecidable,
}

const NEW_SUBJECT: &str = "use a new topic or subject";
const LENIENT: &str = "or set the subject's compatibilityPolicy to LENIENT";

impl Rule {
    /// Such as `MISSING_DEFAULT`.
    pub fn name(self) -> String {
        let mut name = String::new();
        for letter in format!("{self:?}").chars() {
            if letter.is_ascii_uppercase() && !name.is_empty() {
                name.push('_');
            }
            name.push(letter.to_ascii_uppercase());
        }
        name
    }

    /// The usual remedy, if the new schema is the reader, or else the writer.
    pub fn remedy(self, is_reader_new: bool) -> String {
        let either = |reader, writer| if is_reader_new { reader } else { writer };
        let remedy = match self {
            Rule::FormatChanged => NEW_SUBJECT,
            Rule::TooComplex => "simplify the schema, or set the compatibility to NONE",
            Rule::TypeChanged | Rule::LabelChanged => {
                "keep the field's type, and add a new field with the new type"
            }
            Rule::NameChanged => {
                either("keep the name, or add the old one as an alias", "keep the name")
            }
            Rule::MissingDefault => either(
                "give the field a default",
                "keep the field, or first register a version that gives it a default",
            ),
            Rule::AmbiguousField => "remove the alias that names another field",
            Rule::MissingSymbol => either(
                "keep the symbol, or give the enum a default",
                "first register a version that gives the enum a default",
            ),
            Rule::MissingBranch => {
                either("keep all types of the union", "put the new type into a new field")
            }
            Rule::PackageChanged => "keep the package",
            Rule::MessageRemoved => {
                either("keep the message, and deprecate it", "define the message in another file")
            }
            Rule::RequiredFieldChanged => "keep the required fields, and make new ones optional",
            Rule::OneofFieldRemoved => {
                either("keep the field, and deprecate it", "add the field outside of the oneof")
            }
            Rule::FieldMovedToOneof => "leave the fields where they are, and add new ones",
            Rule::PropertyAddedToOpenObject | Rule::PropertyRemovedFromClosedObject => {
                let is_open = self == Rule::PropertyAddedToOpenObject;
                let first = match (is_open, is_reader_new) {
                    (true, true) => "use \"additionalProperties\": false from the first version on",
                    (false, false) => "leave the property out",
                    _ => "keep the property",
                };
                return format!("{first}, {LENIENT}");
            }
            Rule::PropertyRequired => {
                either("make the property optional, or give it a default", "keep it required")
            }
            Rule::ValuesNarrowed => {
                either("allow all values that were allowed before", "allow no further values")
            }
            Rule::Undecidable => "leave this keyword as it was, or set the compatibility to NONE",
        };
        remedy.into()
    }
}

impl Incompatibility {
    pub(crate) fn new(rule: Rule, detail: impl Into<String>) -> Incompatibility {
        Incompatibility { path: String::new(), rule, detail: detail.into() }
    }

    pub(crate) fn too_complex() -> Incompatibility {
        Incompatibility::new(Rule::TooComplex, "the schemas are too large or deep to compare")
    }

    /// The same, seen from the enclosing value.
    pub(crate) fn within(mut self, step: &str) -> Incompatibility {
        if self.path.len() < PATH_SIZE {
            self.path.insert_str(0, step);
        }
        self
    }

    /// The path, the cause, the rule and the remedy. `old` names the registered version.
    pub fn explain(&self, old: &str, is_reader_new: bool) -> String {
        let new = "the new schema";
        let (reader, writer) = if is_reader_new { (new, old) } else { (old, new) };
        let detail = self.detail.replace("the reader", reader).replace("the writer", writer);
        let place = if self.path.is_empty() { String::new() } else { format!("{}: ", self.path) };
        format!("{place}{detail} ({}); {}", self.rule.name(), self.rule.remedy(is_reader_new))
    }
}

/// Adds what was found inside a value, up to the limit.
pub(crate) fn add_within(all: &mut Vec<Incompatibility>, step: &str, found: Vec<Incompatibility>) {
    let space = INCOMPATIBILITY_COUNT.saturating_sub(all.len());
    all.extend(found.into_iter().take(space).map(|inner| inner.within(step)));
}
