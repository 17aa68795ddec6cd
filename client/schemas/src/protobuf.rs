//! Protobuf messages. Fields keep the names of the `.proto` file, and 64-bit integers are numbers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, Timestamp};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, Kind, MapKey, MessageDescriptor,
    ReflectMessage, Value,
};

use crate::Source;
use crate::json::Json;

/// The file name of the schema itself, which no import can name.
const ROOT: &str = "(schema).proto";

/// Packages that registries have built in and never list as references.
const BUILT_IN: [&str; 2] = ["confluent.", "google.type."];

#[derive(Debug)]
pub(crate) struct Schema(FileDescriptor);

impl Schema {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Result<Self, String> {
        let mut pool = DescriptorPool::global();
        let sources = references.iter().map(|it| (&*it.name, &*it.text)).chain([(ROOT, text)]);
        let mut files = sources.map(parse_file).collect::<Result<Vec<_>, _>>()?;
        files.retain(|file| pool.get_file_by_name(file.name()).is_none());
        let mut earlier = Vec::from_iter(pool.files().map(|it| it.name().to_owned()));
        for file in &mut files {
            if !file.dependency.iter().all(|it| earlier.contains(it)) {
                file.message_type.iter_mut().for_each(treat_built_in_types_as_bytes);
            }
            // The library does not follow chains of public imports.
            file.dependency.clone_from(&earlier);
            earlier.push(file.name().into());
        }
        pool.add_file_descriptor_protos(files).map_err(|error| error.to_string())?;
        pool.get_file_by_name(ROOT).map(Self).ok_or_else(|| "the schema is empty".into())
    }

    pub(crate) fn decode(&self, mut data: &[u8], json: &mut Json) -> Result<(), String> {
        let descriptor = self.take_message_type(&mut data)?;
        let message = DynamicMessage::decode(descriptor, data).map_err(|it| it.to_string())?;
        write_message(&message, json)
    }

    /// Takes the indexes that lead to a nested message type. None at all stand for the first type.
    fn take_message_type(&self, data: &mut &[u8]) -> Result<MessageDescriptor, String> {
        const UNKNOWN: &str = "the record names a message type that the schema lacks";
        let take_index =
            |data: &mut &[u8]| take_long(data).map(|it| it.try_into().unwrap_or(usize::MAX));
        let count = take_index(data)?;
        let first = if count == 0 { 0 } else { take_index(data)? };
        let mut found = self.0.messages().nth(first).ok_or(UNKNOWN)?;
        for _ in 1..count {
            let child = found.child_messages().nth(take_index(data)?);
            found = child.ok_or(UNKNOWN)?;
        }
        Ok(found)
    }
}

fn parse_file((name, text): (&str, &str)) -> Result<FileDescriptorProto, String> {
    let bytes =
        BASE64.decode(text).map_err(|_| "the registry does not support format=serialized")?;
    let file = FileDescriptorProto::decode(&*bytes).map_err(|error| error.to_string())?;
    Ok(FileDescriptorProto {
        name: Some(name.into()),
        // The library panics at an edition. Its fields have presence, as those of proto2 do.
        syntax: file.syntax.filter(|it| it == "proto3"),
        public_dependency: Vec::new(),
        weak_dependency: Vec::new(),
        ..file
    })
}

fn treat_built_in_types_as_bytes(message: &mut DescriptorProto) {
    for field in &mut message.field {
        if BUILT_IN.iter().any(|it| field.type_name().trim_start_matches('.').starts_with(it)) {
            let is_enum = field.r#type() == Type::Enum;
            field.set_type(if is_enum { Type::Int32 } else { Type::Bytes });
            field.type_name = None;
        }
    }
    message.nested_type.iter_mut().for_each(treat_built_in_types_as_bytes);
}

fn write_message(message: &DynamicMessage, json: &mut Json) -> Result<(), String> {
    let descriptor = message.descriptor();
    if descriptor.full_name() == "google.protobuf.Timestamp"
        && let Ok(time) = message.transcode_to::<Timestamp>()
    {
        return json.string(&time.to_string());
    }
    json.open('{')?;
    let unpacked = unpack(message);
    if let Some((url, _)) = &unpacked {
        json.key("@type")?;
        json.string(url)?;
    }
    let message = unpacked.as_ref().map_or(message, |it| &it.1);
    for field in message.descriptor().fields() {
        if message.has_field(&field) || !field.supports_presence() {
            json.key(field.name())?;
            write_value(&message.get_field(&field), &field.kind(), json)?;
        }
    }
    json.close('}')
}

/// The type URL and the content of an `Any`, if the schema or one of its imports has the type.
fn unpack(message: &DynamicMessage) -> Option<(String, DynamicMessage)> {
    let own = Some(message.descriptor()).filter(|it| it.full_name() == "google.protobuf.Any")?;
    let (url, data) = (message.get_field_by_number(1)?, message.get_field_by_number(2)?);
    let packed = own.parent_pool().get_message_by_name(url.as_str()?.rsplit('/').next()?)?;
    Some((url.as_str()?.into(), DynamicMessage::decode(packed, data.as_bytes()?.clone()).ok()?))
}

fn write_value(value: &Value, kind: &Kind, json: &mut Json) -> Result<(), String> {
    match value {
        Value::Bool(value) => json.literal(value),
        Value::I32(value) => json.literal(value),
        Value::I64(value) => json.literal(value),
        Value::U32(value) => json.literal(value),
        Value::U64(value) => json.literal(value),
        Value::F32(value) => json.float(*value),
        Value::F64(value) => json.float(*value),
        Value::String(text) => json.string(text),
        Value::Bytes(bytes) => json.bytes(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|it| it.get_value(*number)) {
            Some(member) => json.string(member.name()),
            None => json.literal(number),
        },
        Value::Message(message) => write_message(message, json),
        Value::List(values) => {
            json.open('[')?;
            values.iter().try_for_each(|value| write_value(value, kind, json))?;
            json.close(']')
        }
        Value::Map(entries) => {
            let values = kind.as_message().map(|entry| entry.map_entry_value_field().kind());
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            json.open('{')?;
            for (key, value) in entries {
                json.key(&key_text(key))?;
                write_value(value, values.as_ref().unwrap_or(kind), json)?;
            }
            json.close('}')
        }
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}

/// Takes a zigzag-encoded integer.
fn take_long(data: &mut &[u8]) -> Result<i64, String> {
    let number = prost_reflect::prost::encoding::decode_varint(data);
    let number = number.map_err(|_| "invalid or truncated integer")?;
    Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}
