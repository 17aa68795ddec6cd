//! One record, and the download of its key or value.

use bytes::Bytes;
use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::records::Part;
use synod_client::cluster::Isolation;
use synod_client::consumer::{ConsumerRecord, Start};

use super::{content, produce, record_link, topic_link};
use crate::pages::schedules;
use crate::records::{Limits, Query, Reader, uncommitted};
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Page, Tone, format};

/// Most headers that the page shows.
const MAX_HEADERS: usize = 100;

/// Bytes of a header's value that the page shows.
const MAX_HEADER_SIZE: usize = 1024;

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let (record, query) = find(&request).await?;
    let ConsumerRecord { topic, partition, offset, .. } = &record;
    if let Some(part) = request.query().get("download") {
        let bytes = match part {
            "key" => record.key.clone(),
            "value" => record.value.clone(),
            _ => return Err(Problem::bad_request("'download' must be key or value")),
        };
        let response = Response::bytes("application/octet-stream", bytes.unwrap_or_default());
        return Ok(response.download(&format!("{topic}-{partition}-{offset}.{part}")));
    }
    let state = uncommitted(&query, [(*partition, *offset)].into()).await?.into_values().next();
    let command = request.shown(&command(&record, state.is_none()));
    let body = html! {
        (ui::stats(&[
            ("Partition", html! { (partition) }),
            ("Offset", html! { (offset) }),
            ("Time (UTC)", html! { span .time title=(record.timestamp) { (content::time(record.timestamp)) } }),
        ]))
        #record {
            @if let Some(state) = state {
                (ui::notice(Tone::Warning, html! {
                    strong { (state) ": " } "consumers with read_committed have not received this record."
                }))
            }
            (part(&request, "Key", &record, Part::Key, &query).await)
            (part(&request, "Value", &record, Part::Value, &query).await)
            @if !record.headers.is_empty() { (ui::card("Headers", headers(&record))) }
            a .own-page href=(request.link_with(&[])) { "Open this record" }
        }
        (ui::card("The same on the command line", ui::command(&command)))
    };
    let neighbors = record_link("topic", topic, *partition, offset.saturating_sub(10).max(0));
    let edit = produce::can_edit(&record).then(|| produce::form(&request, topic, Some(&record)));
    let cancel = schedules::cancel_if_pending(&request, &record).await;
    let tools = html! {
        (cancel.unwrap_or_default())
        a .button href=(neighbors) { "Records around it" }
        @if let Some(form) = edit { (ui::dialog(&request, "Edit a copy", form)) }
        (ui::dialog(&request, "Produce again", produce::again_form(&request, &record)))
    };
    let page = Page::new("topics", format!("Record {partition}:{offset}"), body);
    Ok(page.parent(&**topic, topic_link("topic", topic)).tools(tools).into())
}

/// The record that the query's `name`, `partition` and `offset` identify, as it is stored.
pub(super) async fn find(request: &Request) -> Result<(ConsumerRecord, Query), Problem> {
    let params = request.query();
    let (name, partition) = (params.required("name")?, params.required("partition")?);
    params.number::<i32>("partition")?;
    let query = Query::new(request, name).await?;
    let Some(Start::Offset(offset)) = query.offset else {
        return Err(Problem::bad_request("'offset' must be a number"));
    };
    let until = Some(Start::Offset(offset.saturating_add(1)));
    // A link to a record also works while its transaction is open.
    let isolation = Isolation::ReadUncommitted;
    let query = Query { until, isolation, cursor: None, follow: false, ..query };
    let one = Query { filter: Default::default(), ..query.clone() };
    match Reader::open(one, Limits::SEARCH, 1).await?.without_decoding().next().await? {
        Some(record) => Ok((record, query)),
        None => Err(Problem::not_found(format!(
            "partition {partition} of {name} has no record at offset {offset}; it may have been \
             deleted or compacted"
        ))),
    }
}

/// The command that prints the record.
pub(super) fn command(record: &ConsumerRecord, is_committed: bool) -> CommandLine {
    let command =
        CommandLine::new("consume").arg(&record.topic).option("partition", record.partition);
    let command = command.option("offset", record.offset).option("count", 1).flag("json");
    if is_committed { command } else { command.option("isolation", "read-uncommitted") }
}

async fn part(
    request: &Request,
    title: &str,
    record: &ConsumerRecord,
    which: Part,
    query: &Query,
) -> Html {
    let Some(bytes) = which.of(record) else {
        let note = if title == "Value" { "null (a tombstone)" } else { "null" };
        return ui::card(title, html! { p .muted { (note) } });
    };
    let part = title.to_lowercase();
    let as_hex = request.query().get("hex") == Some(&part);
    let decoded = if as_hex { None } else { query.decoding.decode(record, which).await };
    let (block, form) = match &decoded {
        Some(Ok(decoded)) => {
            let schema = decoded.schema_id.map(|id| format!(", schema {id}")).unwrap_or_default();
            let form = format!("{}{schema}", decoded.format);
            (content::block(decoded.json.as_bytes(), false, &query.filter).0, form)
        }
        _ => {
            let (block, form) = content::block(bytes, as_hex, &query.filter);
            (block, form.into())
        }
    };
    html! {
        section .card {
            .row.part {
                h2 { (title) }
                (ui::badge(Tone::Neutral, &form))
                span .muted { (format::bytes(bytes.len() as i64)) }
                @if as_hex {
                    a href=(request.link_with(&[("hex", "")])) { "Default view" }
                } @else if form != "Binary" {
                    a href=(request.link_with(&[("hex", &part)])) { "Hex" }
                }
                a href=(request.link_with(&[("download", &part)])) { "Download" }
            }
            @if let Some(Err(error)) = &decoded {
                (ui::notice(Tone::Warning, html! { p .sentence { (ui::text(&error.to_string())) } }))
            }
            (block)
        }
    }
}

fn headers(record: &ConsumerRecord) -> Html {
    let start = |value: &Bytes| {
        content::line(&value[..value.len().min(MAX_HEADER_SIZE)], value.len() > MAX_HEADER_SIZE)
    };
    let hidden_count = record.headers.len().saturating_sub(MAX_HEADERS);
    html! {
        dl .facts.headers {
            @for (name, value) in record.headers.iter().take(MAX_HEADERS) {
                dt .mono { (ui::text(name)) }
                dd .mono {
                    @match value {
                        Some(value) => (start(value)),
                        None => span .muted { "null" },
                    }
                }
            }
        }
        @if hidden_count > 0 { p .muted { (hidden_count) " more are not shown." } }
    }
}
