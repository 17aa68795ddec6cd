//! Compares Protobuf schemas by field number, with Confluent's rules.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Schema;
use crate::compatibility::{Incompatibility, Rule};
use crate::limits::{INCOMPATIBILITY_COUNT, STEP_COUNT, quoted};

#[derive(Default)]
struct Comparison {
    found: Vec<Incompatibility>,
    /// Messages of the reader and the writer. Those of imports count where a field has them.
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
}

impl Schema {
    pub(crate) fn compare(&self, writer: &Schema) -> Vec<Incompatibility> {
        let [own, written] = [self, writer].map(|schema| schema.file.package_name());
        if own != written {
            let detail = format!(
                "the reader has the package {}, and the writer {}",
                quoted(own),
                quoted(written)
            );
            return vec![Incompatibility::new(Rule::PackageChanged, detail)];
        }
        let mut comparison = Comparison::default();
        let messages = writer.file.parent_pool().all_messages();
        for written in messages.filter(|message| message.parent_file() == writer.file) {
            match self.file.parent_pool().get_message_by_name(written.full_name()) {
                _ if written.is_map_entry() => {}
                Some(own) => comparison.pending.push((own, written)),
                None => comparison.add(
                    written.full_name(),
                    Rule::MessageRemoved,
                    "the reader lacks this message",
                ),
            }
        }
        comparison.pending.reverse();
        let mut seen = BTreeSet::new();
        let mut step_count = 0;
        while let Some((own, written)) = comparison.pending.pop() {
            if seen.insert([&own, &written].map(|message| message.full_name().to_owned())) {
                step_count += own.fields().len() + written.fields().len();
                comparison.compare_messages(&own, &written);
            }
            if step_count > STEP_COUNT {
                return vec![Incompatibility::too_complex()];
            }
        }
        comparison.found
    }
}

impl Comparison {
    fn add(&mut self, path: &str, rule: Rule, detail: impl Into<String>) {
        if self.found.len() < INCOMPATIBILITY_COUNT {
            self.found.push(Incompatibility::new(rule, detail).within(path));
        }
    }

    fn compare_messages(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for written in writer.fields() {
            let path = written.full_name();
            match reader.get_field(written.number()) {
                Some(own) => self.compare_fields(&own, &written),
                None if written.is_required() => {
                    self.add(
                        path,
                        Rule::RequiredFieldChanged,
                        "the reader lacks this required field",
                    );
                }
                None if oneof_of(&written).is_some() => {
                    self.add(
                        path,
                        Rule::OneofFieldRemoved,
                        "the reader lacks this field of a oneof",
                    );
                }
                None => {}
            }
        }
        for own in reader.fields() {
            if own.is_required() && writer.get_field(own.number()).is_none() {
                self.add(
                    own.full_name(),
                    Rule::RequiredFieldChanged,
                    "the writer lacks this required field",
                );
            }
        }
        reader
            .oneofs()
            .filter(|oneof| !oneof.is_synthetic())
            .for_each(|oneof| self.compare_oneof(&oneof, writer));
    }

    fn compare_fields(&mut self, own: &FieldDescriptor, written: &FieldDescriptor) {
        let path = own.full_name();
        let [expected, found] = [own, written].map(encoding_of);
        if expected != found {
            let detail = format!(
                "the reader expects {:?}, but the writer has {:?}",
                own.kind(),
                written.kind()
            );
            return self.add(path, Rule::TypeChanged, detail);
        }
        let is_number = !matches!(own.kind(), Kind::Message(_) | Kind::String | Kind::Bytes);
        let is_repeated = |field: &FieldDescriptor| field.cardinality() == Cardinality::Repeated;
        if own.is_required() != written.is_required() {
            self.add(
                path,
                Rule::RequiredFieldChanged,
                "the field is required in only one of the schemas",
            );
        } else if is_number && is_repeated(own) != is_repeated(written) {
            self.add(path, Rule::LabelChanged, "the number is repeated in only one of the schemas");
        }
        if let (Kind::Message(own), Kind::Message(written)) = (own.kind(), written.kind()) {
            self.pending.push((own, written));
        }
    }

    /// The reader keeps one field of a oneof, so the writer must not be able to set two.
    fn compare_oneof(&mut self, own: &OneofDescriptor, writer: &MessageDescriptor) {
        let written = own.fields().filter_map(|field| writer.get_field(field.number()));
        let choice = |field: &FieldDescriptor| {
            oneof_of(field).map_or(field.name().into(), |oneof| oneof.name().to_owned())
        };
        let choices = BTreeMap::from_iter(written.map(|field| (choice(&field), field)));
        if let [first, second, ..] = Vec::from_iter(choices.values())[..] {
            let detail = format!(
                "the writer can set both {} and {}, of which the reader keeps one",
                first.name(),
                second.name()
            );
            self.add(own.full_name(), Rule::FieldMovedToOneof, detail);
        }
    }
}

fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic())
}

/// The same for types that can replace each other.
fn encoding_of(field: &FieldDescriptor) -> String {
    match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "varint".into()
        }
        Kind::Sint32 | Kind::Sint64 => "zigzag".into(),
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32".into(),
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64".into(),
        Kind::String | Kind::Bytes => "bytes".into(),
        Kind::Float => "float".into(),
        Kind::Double => "double".into(),
        // Its entries are named after the field, which may be renamed.
        Kind::Message(_) if field.is_map() => "map".into(),
        Kind::Message(message) if field.is_group() => format!("group {}", local_name(&message)),
        Kind::Message(message) => format!("message {}", local_name(&message)),
    }
}

/// A message may move to another package, since its fields are compared too.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}
