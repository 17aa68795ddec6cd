//! The responses of the query protocol, converted from those of the JSON protocol.

use serde_json::{Value, json};

use crate::error::Error;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";

/// `operation` must be a known one.
pub(crate) fn success(operation: &str, output: &Value, request_id: &str) -> String {
    let root = format!("{operation}Response");
    let result = format!("{operation}Result");
    let mut out = open(&root);
    Writer { out: &mut out, result: &result }.element(&result, output);
    Writer { out: &mut out, result: &result }
        .element("ResponseMetadata", &json!({"RequestId": request_id}));
    out + &format!("</{root}>")
}

pub(crate) fn failure(Error { kind, message }: &Error, request_id: &str) -> String {
    let error = json!({"Type": kind.fault(), "Code": kind.query_code(), "Message": message});
    let mut out = open("ErrorResponse");
    let mut writer = Writer { out: &mut out, result: "" };
    writer.element("Error", &error);
    writer.element("RequestId", &request_id.into());
    out + "</ErrorResponse>"
}

fn open(root: &str) -> String {
    format!(r#"<?xml version="1.0"?><{root} xmlns="{NAMESPACE}">"#)
}

struct Writer<'a> {
    out: &'a mut String,
    /// The name of the element with the operation's result.
    result: &'a str,
}

impl Writer<'_> {
    fn element(&mut self, name: &str, value: &Value) {
        self.out.extend(["<", name, ">"]);
        match value {
            Value::Object(fields) => {
                fields.iter().for_each(|(name, value)| self.field(name, value))
            }
            Value::String(text) => self.text(text),
            other => self.text(&other.to_string()),
        }
        self.out.extend(["</", name, ">"]);
    }

    /// A list or a map has no element of its own, but one for each of its items.
    fn field(&mut self, name: &str, value: &Value) {
        let item = match name {
            "Successful" | "Results" => format!("{}Entry", self.result),
            "Failed" => "BatchResultErrorEntry".into(),
            "queueUrls" => "QueueUrl".into(),
            _ => name.trim_end_matches('s').into(),
        };
        match value {
            Value::Array(items) => items.iter().for_each(|value| self.element(&item, value)),
            Value::Object(pairs) if name.ends_with('s') => {
                let key_name = if name == "Tags" { "Key" } else { "Name" };
                for (key, value) in pairs {
                    self.element(&item, &json!({key_name: key, "Value": value}));
                }
            }
            _ => self.element(name, value),
        }
    }

    fn text(&mut self, text: &str) {
        for character in text.chars() {
            match character {
                '&' => self.out.push_str("&amp;"),
                '<' => self.out.push_str("&lt;"),
                '>' => self.out.push_str("&gt;"),
                // A parser would change it to a line feed.
                '\r' => self.out.push_str("&#xD;"),
                '\t' | '\n' | ' '..='\u{fffd}' | '\u{10000}'.. => self.out.push(character),
                // XML cannot have these. Bodies never do, but an error may quote a request.
                _ => self.out.push(char::REPLACEMENT_CHARACTER),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_maps_are_flattened_and_text_is_escaped() {
        for (output, expected) in [
            (json!({}), ""),
            (json!({"queueUrls": ["a", "b"]}), "<QueueUrl>a</QueueUrl><QueueUrl>b</QueueUrl>"),
            (
                json!({"Tags": {"<": "\r\0"}}),
                "<Tag><Key>&lt;</Key><Value>&#xD;\u{fffd}</Value></Tag>",
            ),
            (
                json!({"Messages": [{"MessageAttributes": {"s": {"DataType": "a&b"}}}]}),
                "<Message><MessageAttribute><Name>s</Name><Value><DataType>a&amp;b</DataType>\
                 </Value></MessageAttribute></Message>",
            ),
            (
                json!({"Successful": [{"Id": "1"}], "Failed": []}),
                "<OpResultEntry><Id>1</Id></OpResultEntry>",
            ),
        ] {
            let xml = success("Op", &output, "id");
            assert!(xml.contains(&format!("<OpResult>{expected}</OpResult>")), "{xml}");
        }
    }
}
