//! The metadata of a schema, which only clients interpret.

use md5::{Digest, Md5};
use serde_json::{Map, Value};

/// Without its empty members, which some clients send and others leave out.
pub(crate) fn without_empty(json: &str) -> String {
    let Ok(mut members) = serde_json::from_str::<Map<String, Value>>(json) else {
        return json.into();
    };
    members.retain(|_, value| match value {
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        other => !other.is_null(),
    });
    Value::from(members).to_string()
}

/// Its part of a GUID: the names and the texts in it, in Confluent's order.
pub(crate) fn hash(json: &str, hash: &mut Md5) {
    let metadata: Value = serde_json::from_str(json).unwrap_or_default();
    hash.update([1]);
    ["tags", "properties", "sensitive"].iter().for_each(|name| hash_texts(&metadata[name], hash));
}

fn hash_texts(value: &Value, hash: &mut Md5) {
    match value {
        Value::String(text) => hash.update(text),
        Value::Array(items) => {
            let texts =
                std::collections::BTreeSet::from_iter(items.iter().filter_map(Value::as_str));
            texts.into_iter().for_each(|text| hash.update(text));
        }
        Value::Object(members) => {
            for (name, value) in members {
                hash.update(name);
                hash_texts(value, hash);
            }
        }
        _ => {}
    }
}
