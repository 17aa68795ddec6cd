//! Producing a record from a form, and producing a stored record again.

use base64::prelude::{BASE64_STANDARD, Engine};
use maud::{Html, html};
use serde_json::{Value, json};
use synod_cli::records::{Encoding, Part, size_of, write_record};
use synod_cli::{CommandLine, EncodeOptions, escaped_json};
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
pub(super) fn form(request: &Request, topic: &str, record: Option<&ConsumerRecord>) -> Html {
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
        (Field::new("encode", "Encode the JSON with the topic's schemas").checkbox())
        (Field::new("subject", "Subject of the value").placeholder(&format!("{topic}-value")).text())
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

pub(super) fn again_form(request: &Request, record: &ConsumerRecord) -> Html {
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
    let mut options = EncodeOptions::default();
    options.encode = params.flag("encode");
    options.value_subject = params.get("subject").map(|subject| subject.trim().into());
    let sent = encoded(&request, name, &options, line.clone()).await?;
    let mut command = with_json(name);
    if options.encode {
        command = command.flag("encode");
    }
    if let Some(subject) = &options.value_subject {
        command = command.option("value-subject", subject);
    }
    let line = line.to_string();
    let source = match line.len() {
        ..=MAX_QUOTED_SIZE => {
            format!("printf '%s\\n' '{}'", escaped_json(&line).replace('\'', r"'\''"))
        }
        _ => "cat record.json".into(),
    };
    write(&request, name, sent.to_string(), format!("{source} | {}", request.shown(&command))).await
}

/// The line with its key and its value in the formats of their subjects.
async fn encoded(
    request: &Request,
    topic: &str,
    options: &EncodeOptions,
    mut line: Value,
) -> Result<Value, Problem> {
    let encoding = Encoding::new(request.admin().await?, topic, options)
        .await
        .map_err(Problem::bad_request)?;
    for part in [Part::Key, Part::Value].into_iter().filter(|part| encoding.covers(*part)) {
        if let Some(text) = line[part.name()].as_str() {
            let bytes =
                encoding.encode(part, text.to_owned().into()).map_err(Problem::bad_request)?;
            line[part.name()] = json!({"base64": BASE64_STANDARD.encode(bytes)});
        }
    }
    Ok(line)
}

fn with_json(topic: &str) -> CommandLine {
    CommandLine::new("produce").arg(topic).flag("json")
}

pub(crate) async fn again(request: Request) -> Result<Response, Problem> {
    let (record, _) = record::find(&request).await?;
    let target = request.params().get("target").map_or(&*record.topic, str::trim);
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
    write(
        &request,
        target,
        line.to_string(),
        format!("{source} | {}", request.shown(&with_json(target))),
    )
    .await
}

/// `command` does the same in a terminal.
async fn write(
    request: &Request,
    topic: &str,
    line: String,
    command: String,
) -> Result<Response, Problem> {
    // Neither a mistyped name nor the page of a deleted topic may create one.
    request.admin().await?.topic(topic).await?;
    let receipts = records::produce(request, topic, None, &line.into(), None).await?;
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
