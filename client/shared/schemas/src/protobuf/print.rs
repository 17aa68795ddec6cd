//! Prints a file descriptor as `.proto` text. Types get their full names, and messages keep their
//! order, because records name them by index.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::text_format::FormatOptions;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    OneofDescriptor, ServiceDescriptor, Value,
};

use super::Schema;

struct Printer<'a> {
    schema: &'a Schema,
    text: String,
    indent: usize,
    is_proto3: bool,
    is_normalized: bool,
}

/// A field or an extension.
struct Member {
    proto: FieldDescriptorProto,
    kind: Kind,
    options: Vec<String>,
}

impl Schema {
    pub(crate) fn print(&self, is_normalized: bool) -> String {
        let file = &self.file;
        let is_proto3 = self.syntax == "proto3";
        let mut out =
            Printer { schema: self, text: String::new(), indent: 0, is_proto3, is_normalized };
        out.line(format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }));
        if !file.package_name().is_empty() {
            out.line(format!("package {};", file.package_name()));
        }
        let proto = file.file_descriptor_proto();
        let imports = (0..).zip(&proto.dependency).take(self.import_count).map(|(index, name)| {
            let public = if proto.public_dependency.contains(&index) { "public " } else { "" };
            format!("import {public}{};", literal(name.as_bytes()))
        });
        for import in out.ordered(imports, String::clone) {
            out.line(import);
        }
        out.option_lines(&file.options(), &[]);
        let groups = groups_of(file.extensions().map(|field| (field.is_group(), field.kind())));
        for message in file.messages().filter(|message| !groups.contains(message.full_name())) {
            out.line("");
            out.message(&message);
        }
        for definition in file.enums() {
            out.line("");
            out.enumeration(&definition);
        }
        out.extensions(file.extensions());
        file.services().for_each(|service| out.service(&service));
        out.text
    }
}

impl Printer<'_> {
    fn line(&mut self, text: impl AsRef<str>) {
        self.text.extend(std::iter::repeat_n("  ", self.indent).chain([text.as_ref(), "\n"]));
    }

    fn block(&mut self, head: String, body: impl FnOnce(&mut Self)) {
        self.line(head + " {");
        self.indent += 1;
        body(self);
        self.indent -= 1;
        self.line("}");
    }

    fn ordered<T, K: Ord>(&self, items: impl Iterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<T> {
        let mut items: Vec<T> = items.collect();
        if self.is_normalized {
            items.sort_by_key(key);
        }
        items
    }

    fn option_lines(&mut self, options: &DynamicMessage, path: &[i32]) {
        for option in self.assignments(options, path) {
            self.line(format!("option {option};"));
        }
    }

    /// `NAME = VALUE` for each option, in the order of their numbers. The undefined ones are last.
    fn assignments(&self, options: &DynamicMessage, path: &[i32]) -> Vec<String> {
        let own = options.fields().filter(|(field, _)| field.name() != "uninterpreted_option");
        let own = own.map(|(field, value)| (field.name().to_owned(), field.kind(), value));
        let custom = options
            .extensions()
            .map(|(field, value)| (self.option_name(field.full_name()), field.kind(), value));
        let mut all = Vec::new();
        for (name, kind, value) in own.chain(custom) {
            let values = value.as_list().unwrap_or(std::slice::from_ref(value));
            all.extend(values.iter().map(|value| format!("{name} = {}", constant(value, &kind))));
        }
        all.extend(self.schema.undefined.get(path).into_iter().flatten().cloned());
        all
    }

    /// `protoc` would take the name's first part for the part of the package that is spelled so.
    fn option_name(&self, full_name: &str) -> String {
        let mut inner_parts = self.schema.file.package_name().split('.').skip(1);
        let is_hidden = inner_parts.any(|part| full_name.split('.').next() == Some(part));
        format!("({}{full_name})", if is_hidden { "." } else { "" })
    }

    fn field(&mut self, field: &FieldDescriptor, is_in_oneof: bool) {
        let proto = field.field_descriptor_proto().clone();
        let options = self.assignments(&field.options(), field.path());
        self.member(&Member { proto, kind: field.kind(), options }, is_in_oneof);
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.block(format!("message {}", message.name()), |out| out.message_body(message));
    }

    /// A map or a group defines a nested message where it stands, so the messages before it in the
    /// descriptor are printed first.
    fn message_body(&mut self, message: &MessageDescriptor) {
        self.option_lines(&message.options(), message.path());
        let defines = |field: &FieldDescriptor| field.is_map() || field.is_group();
        let of_fields = message.fields().map(|field| (defines(&field), field.kind()));
        let of_extensions =
            message.child_extensions().map(|field| (field.is_group(), field.kind()));
        let implied = groups_of(of_fields.chain(of_extensions));
        let mut children: VecDeque<_> = message.child_messages().collect();
        let mut print_children = |out: &mut Self| {
            while let Some(child) =
                children.pop_front().filter(|child| !implied.contains(child.full_name()))
            {
                out.message(&child);
            }
            !children.is_empty()
        };
        let declared = message.descriptor_proto().field.iter();
        let declared =
            declared.filter_map(|field| message.get_field(field.number().cast_unsigned()));
        let mut printed_oneofs = BTreeSet::new();
        for field in self.ordered(declared, FieldDescriptor::number) {
            match field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
                Some(oneof) if printed_oneofs.insert(oneof.name().to_owned()) => {
                    oneof.fields().filter(defines).for_each(|_| _ = print_children(self));
                    self.oneof(&oneof);
                }
                Some(_) => {}
                None => {
                    if defines(&field) {
                        print_children(self);
                    }
                    self.field(&field, false);
                }
            }
        }
        while print_children(self) {}
        message.child_enums().for_each(|definition| self.enumeration(&definition));
        self.extensions(message.child_extensions());
        let inclusive =
            |range: std::ops::Range<u32>| i64::from(range.start)..=i64::from(range.end) - 1;
        self.ranges("extensions", message.extension_ranges().map(inclusive));
        self.ranges("reserved", message.reserved_ranges().map(inclusive));
        self.reserved_names(message.reserved_names());
    }

    fn oneof(&mut self, oneof: &OneofDescriptor) {
        self.block(format!("oneof {}", oneof.name()), |out| {
            out.option_lines(&oneof.options(), oneof.path());
            for field in out.ordered(oneof.fields(), FieldDescriptor::number) {
                out.field(&field, true);
            }
        });
    }

    fn member(&mut self, Member { proto, kind, options }: &Member, is_in_oneof: bool) {
        let entry = kind.as_message().filter(|entry| entry.is_map_entry());
        let label = match proto.label() {
            _ if is_in_oneof || entry.is_some() => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.is_proto3 && !proto.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let default = proto.default_value.as_ref().map(|value| match kind {
            Kind::String => format!("default = {}", literal(value.as_bytes())),
            // It is escaped already.
            Kind::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        });
        let json_name =
            proto.json_name.as_ref().filter(|name| **name != json_name_of(proto.name()));
        let json_name = json_name.map(|name| format!("json_name = {}", literal(name.as_bytes())));
        let options = bracketed(default.into_iter().chain(json_name).chain(options.clone()));
        let number = proto.number();
        let of = match (kind, entry) {
            (Kind::Message(group), _) if proto.r#type() == Type::Group => {
                let head = format!("{label}group {} = {number}{options}", group.name());
                return self.block(head, |out| out.message_body(group));
            }
            (_, Some(entry)) => {
                let types: Vec<_> = entry.fields().map(|field| type_name(&field.kind())).collect();
                format!("map<{}>", types.join(", "))
            }
            (_, None) => type_name(kind),
        };
        self.line(format!("{label}{of} {} = {number}{options};", proto.name()));
    }

    fn enumeration(&mut self, definition: &EnumDescriptor) {
        self.block(format!("enum {}", definition.name()), |out| {
            out.option_lines(&definition.options(), definition.path());
            // The first value is the default, so they are never sorted.
            let mut values: Vec<_> = definition.values().collect();
            values.sort_by_key(|value| value.path().last().copied());
            for value in values {
                let options =
                    bracketed(out.assignments(&value.options(), value.path()).into_iter());
                out.line(format!("{} = {}{options};", value.name(), value.number()));
            }
            let wide =
                |range: RangeInclusive<i32>| i64::from(*range.start())..=i64::from(*range.end());
            out.ranges("reserved", definition.reserved_ranges().map(wide));
            out.reserved_names(definition.reserved_names());
        });
    }

    fn extensions(&mut self, fields: impl Iterator<Item = ExtensionDescriptor>) {
        for field in fields {
            let proto = field.field_descriptor_proto().clone();
            let options = self.assignments(&field.options(), field.path());
            let member = Member { proto, kind: field.kind(), options };
            let head = format!("extend .{}", field.containing_message().full_name());
            self.block(head, |out| out.member(&member, false));
        }
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let argument = |is_stream, message: MessageDescriptor| {
            format!("({}.{})", if is_stream { "stream " } else { "" }, message.full_name())
        };
        self.line("");
        self.block(format!("service {}", service.name()), |out| {
            out.option_lines(&service.options(), service.path());
            for method in service.methods() {
                let input = argument(method.is_client_streaming(), method.input());
                let output = argument(method.is_server_streaming(), method.output());
                let head = format!("rpc {} {input} returns {output}", method.name());
                out.block(head, |out| out.option_lines(&method.options(), method.path()));
            }
        });
    }

    fn ranges(&mut self, keyword: &str, ranges: impl Iterator<Item = RangeInclusive<i64>>) {
        for range in self.ordered(ranges, |range| *range.start()) {
            match range.into_inner() {
                (first, last) if first == last => self.line(format!("{keyword} {first};")),
                (first, last) => self.line(format!("{keyword} {first} to {last};")),
            }
        }
    }

    fn reserved_names<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        for name in self.ordered(names, |name| *name) {
            self.line(format!("reserved {};", literal(name.as_bytes())));
        }
    }
}

/// The names of the messages that fields define.
fn groups_of(fields: impl Iterator<Item = (bool, Kind)>) -> BTreeSet<String> {
    let kinds = fields.filter(|(defines, _)| *defines);
    kinds.filter_map(|(_, kind)| Some(kind.as_message()?.full_name().into())).collect()
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(definition) => format!(".{}", definition.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

pub(super) fn json_name_of(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        joined.extend(
            letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters),
        );
    }
    joined
}

fn constant(value: &Value, kind: &Kind) -> String {
    match value {
        Value::String(text) => literal(text.as_bytes()),
        Value::Bytes(bytes) => literal(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|of| of.get_value(*number)) {
            Some(symbol) => symbol.name().into(),
            None => number.to_string(),
        },
        Value::Message(message) => {
            format!(
                "{{ {} }}",
                message
                    .to_text_format_with_options(&FormatOptions::new().skip_unknown_fields(true))
            )
        }
        number => number.to_string(),
    }
}

fn bracketed(options: impl Iterator<Item = String>) -> String {
    let options: Vec<String> = options.collect();
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

pub(super) fn literal(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' | '\\' => text.extend(['\\', letter]),
                _ if letter.is_ascii_control() => text += &format!("\\{:03o}", u32::from(letter)),
                _ => text.push(letter),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}
