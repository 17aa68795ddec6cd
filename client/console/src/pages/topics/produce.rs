//! Producing a record from a form, and producing a stored record again.

use maud::{Markup, html};
use serde_json::{Value, json};
use synod_client::cli::records::{size_of, write_record};
use synod_client::cli::{CommandLine, escaped_json};
use synod_client::consumer::ConsumerRecord;

use super::{content, lines, record, record_link, topic_link};
use crate::records;
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Field, Tone};

/// Largest record that a form is filled with.
const MAX_EDITED_SIZE: usize = 64 << 10;

/// Largest record that is quoted in the equivalent command.
const MAX_QUOTED_SIZE: usize = 2000;

/// An empty form, or one that is filled with a record for which [`can_edit`] holds.
pub(super) fn form(request: &Request, topic: &str, record: Option<&ConsumerRecord>) -> Markup {
    let text =
        |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    let headers = record.iter().flat_map(|record| &record.headers);
    let headers = headers.map(|(name, value)| match value {
        Some(value) => format!("{}={}\n", &**name, text(Some(value))),
        None => format!("{}\n", &**name),
    });
    let is_tombstone = record.is_some_and(|record| record.value.is_none());
    let fields = html! {
        .row {
            (Field::new("key", "Key").placeholder("null")
                .value(text(record.and_then(|it| it.key.as_deref()))).text())
            (Field::new("partition", "Partition").placeholder("chosen by the key").number())
        }
        (Field::new("value", "Value").placeholder(r#"{"id": 1}"#)
            .value(text(record.and_then(|it| it.value.as_deref()))).area())
        (Field::new("tombstone", "Send a null value (a tombstone)")
            .value(if is_tombstone { "true" } else { "" }).checkbox())
        (Field::new("headers", "Headers").hint("One NAME=VALUE on each line.")
            .value(headers.collect::<String>()).area())
    };
    ui::form(request, topic_link("topic-produce", topic), "Produce", fields)
}

/// Whether the form would send the record back unchanged.
pub(super) fn can_edit(record: &ConsumerRecord) -> bool {
    let lacks = |bytes: &[u8], forbidden: &[char]| {
        content::text(bytes, false).is_some_and(|text| !text.contains(forbidden))
    };
    size_of(std::slice::from_ref(record)) <= MAX_EDITED_SIZE
        && record.key.iter().all(|key| !key.is_empty() && lacks(key, &['\r', '\n']))
        && record.value.iter().all(|value| lacks(value, &['\r']))
        && record.headers.iter().all(|(name, value)| {
            !name.trim().is_empty()
                && lacks(name.as_bytes(), &['\r', '\n', '='])
                && value.iter().all(|value| lacks(value, &['\r', '\n']))
        })
}

pub(super) fn again_form(request: &Request, record: &ConsumerRecord) -> Markup {
    let hint = "The copy has the same key, value and headers, and a new timestamp.";
    let field = Field::new("target", "Topic").value(&*record.topic).hint(hint).required().text();
    let target = record_link("record-again", &record.topic, record.partition, record.offset);
    ui::form(request, target, "Produce", field)
}

pub(crate) async fn produce(request: Request) -> Result<Response, Problem> {
    let params = request.params();
    let name = params.required("name")?;
    // Browsers send every line break of a form as CR LF.
    let value = params.raw("value").unwrap_or_default().replace("\r\n", "\n");
    let mut line = json!({"value": (!params.flag("tombstone")).then_some(value)});
    let header = |line: &str| match line.split_once('=') {
        Some((name, value)) => json!({"name": name, "value": value}),
        None => json!({"name": line}),
    };
    let headers: Vec<_> = lines(params.get("headers")).map(header).collect();
    for (field, given) in [
        ("key", params.get("key").map(Value::from)),
        ("partition", params.number::<i32>("partition")?.map(Value::from)),
        ("headers", (!headers.is_empty()).then(|| headers.into())),
    ] {
        if let Some(given) = given {
            line[field] = given;
        }
    }
    let line = line.to_string();
    let source = match line.len() {
        ..=MAX_QUOTED_SIZE => {
            format!("printf '%s\\n' '{}'", escaped_json(&line).replace('\'', r"'\''"))
        }
        _ => "cat record.json".into(),
    };
    write(&request, name, line, &source).await
}

pub(crate) async fn again(request: Request) -> Result<Response, Problem> {
    let (record, _) = record::find(&request).await?;
    let target = request.params().get("target").map_or(&*record.topic, str::trim);
    // A mistyped name must not create a topic.
    request.admin().await?.topic(target).await?;
    let mut line = Vec::new();
    write_record(&mut line, &record);
    let mut line: Value = serde_json::from_slice(&line).unwrap_or_default();
    let dropped =
        if target == &*record.topic { &["timestamp"][..] } else { &["timestamp", "partition"] };
    dropped.iter().for_each(|field| line[field] = Value::Null);
    let source = format!(
        "{} | jq -c 'del(.{})'",
        request.shown(&record::command(&record, false)),
        dropped.join(", .")
    );
    write(&request, target, line.to_string(), &source).await
}

/// `source` is a command that prints the line.
async fn write(
    request: &Request,
    topic: &str,
    line: String,
    source: &str,
) -> Result<Response, Problem> {
    let receipts = records::produce(request, topic, None, &line.into(), None).await?;
    let command = format!(
        "{source} | {}",
        request.shown(&CommandLine::new("produce").arg(topic).flag("json"))
    );
    let notice = html! {
        @for (receipt, _) in &receipts {
            @let (partition, offset) = (receipt.partition, receipt.offset.unwrap_or_default());
            @let link = record_link("record", topic, partition, offset);
            p {
                strong { "Produced " a href=(link) { "record " (partition) ":" (offset) } "." }
                " The same on the command line:"
            }
        }
        (ui::command(&command))
    };
    request.app().notices.redirect(topic_link("topic", topic), ui::notice(Tone::Good, notice))
}
