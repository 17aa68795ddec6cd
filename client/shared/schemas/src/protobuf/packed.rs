//! An `Any` whose type the schema lacks has no JSON. It is shown as the bytes that it holds, under
//! its type URL followed by [`SUFFIX`].

use prost_reflect::prost::Message;
use prost_reflect::prost_types::Any;
use prost_reflect::{DescriptorPool, DynamicMessage, ReflectMessage, Value};

use crate::json::MAX_DEPTH;

pub(super) const ANY: &str = "google.protobuf.Any";

const SUFFIX: &str = "/google.protobuf.BytesValue";

/// Returns the replacement of an `Any`, if it has one.
type Conversion = fn(&Any, &DescriptorPool) -> Option<Any>;

pub(super) fn wrap_unknown(any: &Any, pool: &DescriptorPool) -> Option<Any> {
    let is_known = any.type_url.contains('/') && pool.get_message_by_name(name_of(any)).is_some();
    (!is_known).then(|| Any {
        type_url: format!("{}{SUFFIX}", any.type_url),
        value: any.value.encode_to_vec(),
    })
}

pub(super) fn unwrap_unknown(any: &Any, _: &DescriptorPool) -> Option<Any> {
    let type_url = any.type_url.strip_suffix(SUFFIX);
    let type_url = type_url.filter(|url| url.is_empty() || url.contains('/'))?.into();
    Some(Any { type_url, value: Vec::decode(&*any.value).ok()? })
}

/// Converts each `Any` in a message, also within another one.
pub(super) fn convert(
    message: &mut DynamicMessage,
    conversion: Conversion,
    depth: usize,
) -> Result<(), String> {
    if depth > MAX_DEPTH {
        return Err(too_deep());
    }
    let descriptor = message.descriptor();
    if descriptor.full_name() != ANY {
        for (_, value) in message.fields_mut() {
            convert_value(value, conversion, depth + 1)?;
        }
        let mut extensions = message.extensions_mut();
        return extensions.try_for_each(|(_, value)| convert_value(value, conversion, depth + 1));
    }
    let pool = descriptor.parent_pool();
    let mut any: Any = message.transcode_to().map_err(|error| error.to_string())?;
    if let Some(converted) = conversion(&any, pool) {
        any = converted;
    } else if let Some(inner) = pool.get_message_by_name(name_of(&any)) {
        let mut inner = DynamicMessage::decode(inner, &*any.value).map_err(|it| it.to_string())?;
        convert(&mut inner, conversion, depth + 1)?;
        any.value = inner.encode_to_vec();
    }
    message.clear();
    message.transcode_from(&any).map_err(|error| error.to_string())
}

fn convert_value(value: &mut Value, conversion: Conversion, depth: usize) -> Result<(), String> {
    let each = |value| convert_value(value, conversion, depth);
    match value {
        Value::Message(message) => convert(message, conversion, depth),
        Value::List(values) => values.iter_mut().try_for_each(each),
        Value::Map(entries) => entries.values_mut().try_for_each(each),
        _ => Ok(()),
    }
}

fn name_of(any: &Any) -> &str {
    any.type_url.rsplit('/').next().unwrap_or_default()
}

pub(super) fn too_deep() -> String {
    format!("the record is nested more than {MAX_DEPTH} levels deep")
}
