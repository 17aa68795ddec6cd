//! Rewrites what other registries accept, but the validation library cannot read.

use serde_json::Value;

/// The library resolves the URIs of a schema without an `$id` against this.
pub(super) const BASE: &str = "json-schema:///";

pub(super) fn respelled(schema: &Value) -> Value {
    // No relative `$ref` can be resolved against a URN.
    let has_urn = schema["$id"].as_str().is_some_and(|id| id.starts_with("urn:"));
    respell(schema, has_urn)
}

fn respell(value: &Value, has_urn: bool) -> Value {
    let inner = |value: &Value| respell(value, has_urn);
    let member = |key: &str, value: &Value| match (key, value) {
        ("const" | "enum", _) => value.clone(),
        ("pattern", Value::String(text)) => pattern(text).into(),
        ("$ref", Value::String(text))
            if has_urn && !text.starts_with('#') && !text.contains(':') =>
        {
            format!("{BASE}{text}").into()
        }
        ("patternProperties", Value::Object(members)) => {
            members.iter().map(|(text, value)| (pattern(text), inner(value))).collect()
        }
        ("properties", Value::Object(members)) => {
            members.iter().map(|(name, value)| (name, inner(value))).collect()
        }
        _ => inner(value),
    };
    match value {
        Value::Array(items) => items.iter().map(inner).collect(),
        Value::Object(members) => {
            members.iter().map(|(key, value)| (key, member(key, value))).collect()
        }
        _ => value.clone(),
    }
}

/// In brackets, Java and JavaScript take a `-` after a class such as `\w` for itself. JavaScript
/// does the same with `[`.
pub(super) fn pattern(text: &str) -> String {
    let mut spelled = String::new();
    let mut letters = text.chars().peekable();
    let mut is_in_brackets = false;
    while let Some(letter) = letters.next() {
        if letter == '\\' {
            let escaped = letters.next();
            spelled.extend([Some(letter), escaped].into_iter().flatten());
            let is_class = escaped.is_some_and(|it| "wWdDsS".contains(it));
            if is_in_brackets && is_class && letters.next_if_eq(&'-').is_some() {
                spelled += r"\-";
            }
            continue;
        }
        spelled.extend((letter == '[' && is_in_brackets).then_some('\\'));
        spelled.push(letter);
        is_in_brackets = letter == '[' || is_in_brackets && letter != ']';
    }
    spelled
}
