//! A topic's records: browsing, searching and exporting.

use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::records::Filter;
use tokio::time::timeout;

use super::{content, produce, tail, topic_link, topic_page};
use crate::records::{Browse, Limits, Query, Reader};
use crate::request::{Request, link};
use crate::response::{Event, Problem, Response};
use crate::ui::{self, Field, Tone, format};

/// The parameter that turns the page into the stream of its records.
pub(super) const STREAM: &str = "stream";

/// How long the page waits for its records. Slower results follow in a stream that can be stopped.
const INLINE_TIME: Duration = Duration::from_millis(100);

const DECODERS: [(&str, &str); 6] = [
    ("", "Automatic"),
    ("schema", "Schema registry"),
    ("raw", "As stored"),
    ("hex", "Hex"),
    ("integer", "Integer"),
    ("float", "Float"),
];

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.query().required("name")?;
    let mut query = Query::new(&request, name).await;
    let skipped_count =
        query.as_mut().ok().filter(|it| !it.follow).map_or(0, Query::skip_leaderless);
    let (status, results) = match query {
        Ok(query) if request.query().flag(STREAM) => return Ok(stream_of(&request, query)),
        Ok(query) if query.follow => (200, tail::start(&request, &query).await),
        Ok(query) => (200, first_results(&request, query).await),
        // The form stays on the page, so that the user can correct it.
        Err(problem) if problem.code.is_none() && [400, 404].contains(&problem.status) => {
            (problem.status, ui::problem(&problem))
        }
        Err(problem) => return Err(problem),
    };
    let selection: Vec<_> = request.query().iter().filter(|(name, _)| is_selection(name)).collect();
    let tools = html! {
        (ui::button(&request, topic_link("topic-empty", name), "Empty topic", Tone::Bad))
        a .button href=(link("topic-export", &selection)) data-export
            title="Download the matching records as JSON lines" { "Export" }
        (ui::dialog(&request, "Produce a record", produce::form(&request, name, None)))
    };
    let body = html! {
        (search_form(&request, name))
        @if skipped_count > 0 {
            (ui::notice(Tone::Warning, html! {
                "Records are missing from this list: "
                a href=(topic_link("topic-partitions", name)) { "partitions without a leader" }
                " (" (skipped_count) ") cannot be read."
            }))
        }
        (results)
    };
    let page = topic_page(name, "topic", body);
    Ok(Response::from(page.tools(tools)).status(status))
}

/// The matching records as they are stored, in the format of `consume --json`.
pub(crate) async fn export(request: Request) -> Result<Response, Problem> {
    let name = request.query().required("name")?;
    let query = Query { follow: false, ..Query::new(&request, name).await? };
    let reader = Reader::open(query, Limits::EXPORT, u64::MAX).await?.without_decoding();
    let response = Response::stream("application/x-ndjson", reader.into_lines());
    Ok(response.download(&format!("{name}.jsonl")))
}

fn is_selection(parameter: &str) -> bool {
    let is_known = Query::PARAMETERS.contains(&parameter) || Filter::KINDS.contains(&parameter);
    parameter == "name" || is_known && !["cursor", "follow"].contains(&parameter)
}

fn search_form(request: &Request, name: &str) -> Html {
    let params = request.query();
    let field = |name, label, example| {
        Field::new(name, label).value(params.get(name).unwrap_or_default()).placeholder(example)
    };
    let is_tail = params.flag("follow");
    let has_more = params.iter().any(|(name, value)| {
        is_selection(name)
            && !["name", "contains", "decode"].contains(&name)
            && !["", "beginning"].contains(&value)
    });
    let view = |label, is_current: bool, offset, follow| {
        let changes = [("offset", offset), ("follow", follow), ("cursor", ""), ("until", "")];
        html! { a href=(request.link_with(&changes)) aria-current=[is_current.then_some("true")] { (label) } }
    };
    let has_start = params.get("offset").is_some();
    let isolations = [("", "Committed only"), ("read-uncommitted", "Also open and aborted")];
    html! {
        form .search action="topic" role="search" {
            (ui::hidden("name", name))
            @for kept in ["follow", "decode"] {
                @if let Some(value) = params.get(kept) { (ui::hidden(kept, value)) }
            }
            .row {
                nav .segments aria-label="Order" {
                    (view("Newest", !is_tail && !has_start, "", ""))
                    (view("Oldest", !is_tail && has_start, "beginning", ""))
                    (view("Live tail", is_tail, "", "true"))
                }
                input type="search" name="contains" value=[params.get("contains")] spellcheck="false"
                    placeholder="Search keys, values and headers" aria-label="Text to search for";
                button .button { "Search" }
            }
            details open[has_more] {
                summary { "More filters and decoders" }
                .filters {
                    (field("partition", "Partitions", "all, or 0,3").text())
                    (field("offset", "From offset or time", "42, -1h, 2026-01-31T12:00").text())
                    @if !is_tail { (field("until", "Before offset or time", "end").text()) }
                    (field("isolation", "Transactions", "").select(&isolations))
                    (field("key", "Key equals", "user-17").text())
                    (field("header", "Header", "name, or name=value").text())
                    (field("path", "JSON path", "$.items[*].price > 10").text())
                    (field("regex", "Regular expression", "(?i)timeout|denied").text())
                    (field("key_decoder", "Decode keys as", "").select(&DECODERS))
                    (field("value_decoder", "Decode values as", "").select(&DECODERS))
                }
            }
        }
    }
}

async fn first_results(request: &Request, query: Query) -> Html {
    let read = async {
        let mut browse = Browse::open(query).await?;
        while !browse.has_ended() {
            browse.read_round().await?;
        }
        Ok(results(request, &browse))
    };
    match timeout(INLINE_TIME, read).await {
        Ok(results) => results.unwrap_or_else(|problem| failure(&problem)),
        Err(_) => html! {
            div data-stream=(request.link_with(&[(STREAM, "true")])) {
                #results { (running("Searching…")) }
            }
        },
    }
}

fn stream_of(request: &Request, query: Query) -> Response {
    if query.follow {
        return tail::stream(request.clone(), query);
    }
    let request = request.clone();
    let updates = stream::once(Browse::open(query)).flat_map(move |opened| {
        stream::unfold(Some((request.clone(), opened)), async |state| {
            let (request, browse) = state?;
            let read = async {
                let mut browse = browse?;
                browse.read_round().await.map(|()| browse)
            };
            Some(match read.await {
                Err(problem) => (failure(&problem), None),
                Ok(browse) if browse.has_ended() => (results(&request, &browse), None),
                Ok(browse) => (results(&request, &browse), Some((request, Ok(browse)))),
            })
        })
    });
    let events = updates.map(|markup| Event::new("replace", markup));
    Response::events(events.chain(stream::iter([Event::new("end", "")])).boxed_local())
}

fn results(request: &Request, browse: &Browse) -> Html {
    let (scan, count) = (&browse.scan, browse.rows().len());
    let is_search = !scan.query.filter.is_empty();
    let examined = format!(
        "{} of {} records ({})",
        format::count(browse.total.min(scan.record_count as i64)),
        format::count(browse.total),
        format::bytes(scan.size as i64)
    );
    let later = browse.cursor().filter(|_| browse.has_ended()).map(|cursor| cursor.to_text());
    let label = match (browse.is_complete(), browse.is_newest_first) {
        (false, _) => "Continue the search",
        (true, true) => "Older",
        (true, false) => "Newer",
    };
    html! {
        #results {
            @if !browse.has_ended() {
                (running(&format!("Searched {examined}…")))
            } @else if !browse.is_complete() {
                (ui::notice(Tone::Warning, html! { "The search reached its limit after " (examined) "." }))
            } @else if is_search {
                p .muted role="status" {
                    @if browse.has_overflowed { "More than " } @else if later.is_some() { "At least " }
                    (count) " found in " (examined)
                }
            }
            @if count > 0 {
                .table { table .records {
                    (content::heading())
                    tbody { @for row in browse.rows() { (content::row(request, row)) } }
                } }
            } @else if browse.is_complete() && !scan.query.partitions.is_empty() {
                (nothing(request, &scan.query.topic.name))
            }
            @if browse.has_ended() {
                nav .pager aria-label="Pages" {
                    @if !is_search && count > 0 {
                        span .muted { (count) " of " (format::count(browse.total)) " records" }
                    }
                    @match later {
                        Some(Some(cursor)) => a .button rel="next"
                            href=(request.link_with(&[("cursor", &cursor), (STREAM, "")])) { (label) },
                        Some(None) => span .muted { "Choose partitions or a time to see more." },
                        None => {}
                    }
                }
            }
        }
    }
}

fn running(status: &str) -> Html {
    html! {
        .row.status role="status" {
            span .running { (status) }
            span .halted { "Stopped. The results may be incomplete." }
            button .button type="button" data-stop { "Stop" }
        }
    }
}

fn failure(problem: &Problem) -> Html {
    html! { #results { (ui::problem(problem)) } }
}

fn nothing(request: &Request, name: &str) -> Html {
    let is_narrowed = |(parameter, value): (&str, &str)| {
        parameter != "name" && is_selection(parameter) && !["", "beginning"].contains(&value)
    };
    if request.query().iter().any(is_narrowed) || request.query().get("cursor").is_some() {
        let advice = html! { a href=(topic_link("topic", name)) { "Show the newest records" } };
        return ui::empty("No matching records", advice);
    }
    let command = format!("echo hello | {}", request.shown(&CommandLine::new("produce").arg(name)));
    let advice =
        html! { p { "Produce one with the button above, or run:" } (ui::command(&command)) };
    ui::empty("No records yet", advice)
}
