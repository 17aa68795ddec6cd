//! The requests of the query protocol, which SDKs used until November 2023.
//!
//! A form names each value by its path, as in `Attribute.1.Name=DelaySeconds`. It is converted to
//! the JSON of the same request, so that both protocols share all checks.

use serde_json::{Map, Value};
use synod_http::form;

use crate::error::{Error, Kind, Result};
use crate::input::{Input, MAX_VALUES, malformed};

/// The longest path is that of a value of a message's attribute in a batch.
const MAX_DEPTH: usize = 8;

const NUMBERS: [&str; 6] = [
    "DelaySeconds",
    "MaxNumberOfMessages",
    "MaxNumberOfMessagesPerSecond",
    "MaxResults",
    "VisibilityTimeout",
    "WaitTimeSeconds",
];

type Fields = Map<String, Value>;

/// Returns the operation and its parameters. A request may name its queue by its `path` alone.
pub(crate) fn parse(path: &str, query: &str, body: &[u8]) -> Result<(String, Input)> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii();
    let pairs = form::pairs(query.as_bytes()).chain(form::pairs(body));
    let mut fields = Fields::new();
    for (index, pair) in pairs.enumerate() {
        if index == MAX_VALUES {
            return Err(malformed("too many parameters"));
        }
        let (name, value) = pair.map_err(|_| malformed("it is not UTF-8"))?;
        insert(&mut fields, &name, value)?;
    }
    let Some(Value::String(action)) = fields.remove("Action") else {
        return Err(missing_action());
    };
    if path != "/" {
        fields.entry("QueueUrl").or_insert(path.into());
    }
    let input = serde_json::from_value(as_json(fields)?);
    Ok((action, input.map_err(|error| malformed(&error.to_string()))?))
}

pub(crate) fn missing_action() -> Error {
    Kind::MissingAction.error(
        "The request has neither the header X-Amz-Target nor the parameter Action. Load balancers \
         can check /readyz.",
    )
}

fn insert(mut fields: &mut Fields, path: &str, value: String) -> Result<()> {
    let conflict = || malformed(&format!("the parameter {path:.100} conflicts with another one"));
    let mut names = path.splitn(MAX_DEPTH, '.').peekable();
    while let Some(name) = names.next() {
        if names.peek().is_none() {
            return match fields.insert(name.into(), value.as_str().into()) {
                Some(earlier) if earlier != value => Err(conflict()),
                _ => Ok(()),
            };
        }
        let inner = fields.entry(name).or_insert_with(|| Fields::new().into());
        fields = inner.as_object_mut().ok_or_else(conflict)?;
    }
    Ok(())
}

/// Gives the parameters of a request, or of an entry, their names and types in JSON.
fn as_json(fields: Fields) -> Result<Value> {
    let mut json = Fields::new();
    for (name, value) in fields {
        let plural = || format!("{name}s");
        match name.as_str() {
            "AttributeName" | "MessageAttributeName" | "MessageSystemAttributeName" | "TagKey" => {
                json.insert(plural(), items(value).into())
            }
            "Attribute" | "MessageAttribute" | "MessageSystemAttribute" => {
                json.insert(plural(), pairs(value, "Name")?)
            }
            "Tag" => json.insert(plural(), pairs(value, "Key")?),
            // The SDK for Java 1 has this name.
            "Tags" if value.is_object() => json.insert(name, pairs(value, "Key")?),
            _ if name.ends_with("BatchRequestEntry") => {
                let entries = items(value).into_iter().map(|entry| as_json(object(entry)?));
                json.insert("Entries".into(), entries.collect::<Result<_>>()?)
            }
            _ if NUMBERS.contains(&name.as_str()) => {
                let number = value.as_str().and_then(|text| text.parse::<i64>().ok());
                let invalid = || Error::invalid(format!("{name} must be an integer."));
                json.insert(name.clone(), number.ok_or_else(invalid)?.into())
            }
            // This is how an empty list is sent.
            _ if name.ends_with('s') && value == "" => None,
            _ => json.insert(name, value),
        };
    }
    Ok(json.into())
}

/// The items of a list, ordered by their numbers. A single item needs no number.
fn items(list: Value) -> Vec<Value> {
    let number = |name: &String| name.parse::<u64>().ok();
    match list {
        Value::Object(items) if items.keys().all(|name| number(name).is_some()) => {
            let mut items = Vec::from_iter(items);
            items.sort_by_key(|(name, _)| number(name));
            items.into_iter().map(|(_, item)| item).collect()
        }
        empty if empty == "" => Vec::new(),
        item => vec![item],
    }
}

/// A map, from a list whose items have a `key` and a value.
fn pairs(list: Value, key: &str) -> Result<Value> {
    let pair = |item| {
        let mut item = object(item)?;
        match item.remove(key) {
            Some(Value::String(name)) => Ok((name, item.remove("Value").unwrap_or("".into()))),
            _ => Err(Kind::MissingParameter.error(format!("An item of a list lacks its {key}."))),
        }
    };
    items(list).into_iter().map(pair).collect::<Result<Fields>>().map(Value::from)
}

fn object(value: Value) -> Result<Fields> {
    match value {
        Value::Object(fields) => Ok(fields),
        _ => Err(malformed("an item of a list has a value instead of named fields")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_has_the_same_parameters_as_its_json() {
        for (form, json) in [
            ("QueueUrl=q&WaitTimeSeconds=20&Version=1", r#"{"QueueUrl":"q","WaitTimeSeconds":20}"#),
            ("MessageBody=a+b%2B%C3%A9%26=", r#"{"MessageBody":"a b+é&="}"#),
            ("AttributeName.10=b&AttributeName.9=a", r#"{"AttributeNames":["a","b"]}"#),
            ("AttributeName=All&Entries=&TagKey=", r#"{"AttributeNames":["All"]}"#),
            ("Attribute.Name=a&Attribute.Value=1", r#"{"Attributes":{"a":"1"}}"#),
            ("Tag.1.Key=a.b&Tag.1.Value=1&Tag.2.Key=c", r#"{"Tags":{"a.b":"1","c":""}}"#),
            ("Tags.1.Key=a&Tags.1.Value=1", r#"{"Tags":{"a":"1"}}"#),
            (
                "SendMessageBatchRequestEntry.1.Id=a&SendMessageBatchRequestEntry.1.DelaySeconds=1\
                 &SendMessageBatchRequestEntry.1.MessageAttribute.1.Name=n\
                 &SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.DataType=String",
                r#"{"Entries":[
                    {"Id":"a","DelaySeconds":1,"MessageAttributes":{"n":{"DataType":"String"}}}
                ]}"#,
            ),
        ] {
            let (action, input) = parse("/", "Action=Any", form.as_bytes()).unwrap();
            assert_eq!(action, "Any");
            assert_eq!(
                format!("{input:?}"),
                format!("{:?}", Input::parse(json.as_bytes()).unwrap())
            );
        }
    }

    #[test]
    fn path_names_the_queue_unless_a_parameter_does() {
        let queue = |form: &str| parse("/0/a", "Action=Any", form.as_bytes()).unwrap().1.queue();
        assert_eq!(queue("").unwrap().group, "a");
        assert_eq!(queue("QueueUrl=/0/b").unwrap().group, "b");
    }

    #[test]
    fn malformed_form_is_an_error() {
        let many = String::from_iter((0..MAX_VALUES).map(|index| format!("&a{index}=1")));
        for (form, kind) in [
            ("Version=1", Kind::MissingAction),
            ("Action=A&Action=B", Kind::SerializationException),
            ("Action=A&Id=1&Id.1=1", Kind::SerializationException),
            ("Action=A&Id.1=1", Kind::SerializationException),
            ("Action=A&MessageBody=%FF", Kind::SerializationException),
            ("Action=A&Attribute.1=a", Kind::SerializationException),
            ("Action=A&Attribute.1.Value=a", Kind::MissingParameter),
            ("Action=A&DelaySeconds=soon", Kind::InvalidParameterValue),
            (&format!("Action=A{many}"), Kind::SerializationException),
        ] {
            assert_eq!(parse("/", "", form.as_bytes()).unwrap_err().kind, kind, "{form:.40}");
        }
    }
}
