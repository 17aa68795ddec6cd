//! Makes a file acceptable to the library where Confluent's parser accepts more than `protoc` does.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};

use super::print::{json_name_of, literal};

/// The options that have no definition, as `NAME = VALUE`, by the path of what they belong to.
pub(super) type Undefined = BTreeMap<Vec<i32>, Vec<String>>;

/// The lists of a descriptor whose members may have options.
const PARTS: [&str; 10] = [
    "message_type",
    "nested_type",
    "field",
    "extension",
    "extension_range",
    "oneof_decl",
    "enum_type",
    "value",
    "service",
    "method",
];

pub(super) struct Adapter {
    /// The full names of the extensions that the file can see.
    extensions: BTreeSet<String>,
    path: Vec<i32>,
    pub(super) undefined: Undefined,
    /// The names of two fields differ only in case or underscores, which only proto2 allows.
    pub(super) has_similar_names: bool,
}

impl Adapter {
    pub(super) fn run(
        file: &mut DynamicMessage,
        proto: &FileDescriptorProto,
        imports: &[FileDescriptor],
    ) -> Adapter {
        let mut extensions = BTreeSet::new();
        for file in imports.iter().map(FileDescriptor::file_descriptor_proto).chain([proto]) {
            extensions.extend(file.extension.iter().map(|it| joined(file.package(), it.name())));
            add_extensions(&file.message_type, file.package(), &mut extensions);
        }
        let mut adapter = Adapter {
            extensions,
            path: Vec::new(),
            undefined: Undefined::new(),
            has_similar_names: false,
        };
        adapter.adapt(file, proto.package());
        adapter
    }

    fn adapt(&mut self, part: &mut DynamicMessage, scope: &str) {
        for (field, value) in part.fields_mut() {
            match value {
                Value::Message(options) if field.name() == "options" => {
                    self.resolve(options, scope)
                }
                Value::List(parts) if PARTS.contains(&field.name()) => {
                    if field.name() == "field" {
                        self.separate_names(parts);
                    }
                    for (index, inner) in (0..).zip(parts) {
                        let Value::Message(inner) = inner else { continue };
                        self.path.extend([field.number().cast_signed(), index]);
                        self.adapt(inner, &joined(scope, &text_of(inner, "name")));
                        self.path.truncate(self.path.len() - 2);
                    }
                }
                _ => {}
            }
        }
    }

    /// Gives each custom option its full name, and takes out the options that are not defined.
    /// Java writes a full name without its leading dot, so every scope is searched for all of it.
    fn resolve(&mut self, options: &mut DynamicMessage, scope: &str) {
        let descriptor = options.descriptor();
        let Some(Value::List(all)) = options.get_field_by_name_mut("uninterpreted_option") else {
            return;
        };
        all.retain_mut(|value| {
            let Value::Message(value) = value else { return true };
            let Ok(mut option) = value.transcode_to::<UninterpretedOption>() else { return true };
            let Some(first) = option.name.first_mut() else { return true };
            let is_defined = match self.find(&first.name_part, scope) {
                _ if !first.is_extension => {
                    descriptor.get_field_by_name(&first.name_part).is_some()
                }
                Some(full_name) => {
                    first.name_part = format!(".{full_name}");
                    true
                }
                None => false,
            };
            if !is_defined {
                self.undefined.entry(self.path.clone()).or_default().push(assignment(&option));
            }
            value.clear();
            value.transcode_from(&option).is_ok() && is_defined
        });
    }

    fn find(&self, name: &str, scope: &str) -> Option<&String> {
        if let Some(full_name) = name.strip_prefix('.') {
            return self.extensions.get(full_name);
        }
        let outer = |scope: &&'_ str| scope.rfind('.').or((!scope.is_empty()).then_some(0));
        let scopes = std::iter::successors(Some(scope), |scope| Some(&scope[..outer(scope)?]));
        scopes.into_iter().find_map(|scope| self.extensions.get(&joined(scope, name)))
    }

    /// Fields that would have the same name in JSON keep their own.
    fn separate_names(&mut self, fields: &mut [Value]) {
        let json_name = |field: &DynamicMessage| match text_of(field, "json_name") {
            name if name.is_empty() => json_name_of(&text_of(field, "name")),
            name => name,
        };
        let mut counts = BTreeMap::<String, usize>::new();
        let mut plain_names = BTreeSet::new();
        for field in fields.iter().filter_map(Value::as_message) {
            *counts.entry(json_name(field)).or_default() += 1;
            let plain_name = text_of(field, "name").replace('_', "").to_ascii_lowercase();
            self.has_similar_names |= !plain_names.insert(plain_name);
        }
        for field in fields.iter_mut().filter_map(Value::as_message_mut) {
            if counts[&json_name(field)] > 1 {
                field.set_field_by_name("json_name", Value::String(text_of(field, "name")));
            }
        }
    }
}

fn add_extensions(messages: &[DescriptorProto], scope: &str, names: &mut BTreeSet<String>) {
    for message in messages {
        let scope = joined(scope, message.name());
        names.extend(message.extension.iter().map(|field| joined(&scope, field.name())));
        add_extensions(&message.nested_type, &scope, names);
    }
}

fn joined(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.into() } else { format!("{scope}.{name}") }
}

fn text_of(part: &DynamicMessage, field: &str) -> String {
    let value = part.get_field_by_name(field);
    value.as_deref().and_then(Value::as_str).unwrap_or_default().into()
}

fn assignment(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    let value = (option.identifier_value.clone())
        .or(option.positive_int_value.map(|number| number.to_string()))
        .or(option.negative_int_value.map(|number| number.to_string()))
        .or(option.double_value.map(|number| format!("{number:?}")))
        .or(option.string_value.as_deref().map(literal))
        .unwrap_or_else(|| format!("{{ {} }}", option.aggregate_value()));
    format!("{} = {value}", Vec::from_iter(parts).join("."))
}
