//! Protobuf messages as JSON. Fields keep their names, and 64-bit integers are numbers.

use prost_reflect::prost_types::Timestamp;
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, Value};

use super::Schema;
use crate::json::Json;

impl Schema {
    pub(crate) fn decode(&self, mut data: &[u8], json: &mut Json) -> Result<(), String> {
        let descriptor = self.take_message_type(&mut data)?;
        let message =
            DynamicMessage::decode(descriptor, data).map_err(|error| error.to_string())?;
        write_message(&message, json)
    }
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
