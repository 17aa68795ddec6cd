//! `/api/v1/topics/{topic}/records`

use futures_util::stream::{self, StreamExt};
use synod_cli::records::{Filter, write_matched_receipt, write_record};

use crate::records::{self, Limits, Query, Reader};
use crate::request::Request;
use crate::response::{Event, Problem, Response};

const JSON_LINES: &str = "application/x-ndjson";

/// Records of a response unless `count` is given.
const DEFAULT_COUNT: u64 = 1000;

/// A response that is not streamed ends with the record that reaches this size.
const MAX_RESPONSE_SIZE: usize = 16 << 20;

pub(crate) async fn produce(request: Request) -> Result<Response, Problem> {
    check_parameters(&request, &["partition", "format"])?;
    let format = request.query().get("format").map(str::parse).transpose();
    let format = format.map_err(Problem::bad_request)?;
    let media_type = request.header("content-type").and_then(|it| it.split(';').next());
    let is_given =
        |it: &&str| media_type.is_some_and(|given| given.trim().eq_ignore_ascii_case(it));
    if format.is_none()
        && ![JSON_LINES, "application/jsonl", "application/json"].iter().any(is_given)
    {
        let message =
            format!("send one record per line with Content-Type: {JSON_LINES}, or set 'format'");
        return Err(Problem::new(415, message));
    }
    let (topic, partition) =
        (request.params().required("topic")?, request.query().number("partition")?);
    let mut lines = Vec::new();
    for (receipt, matched) in
        records::produce(&request, topic, partition, request.body(), format).await?
    {
        write_matched_receipt(&mut lines, &receipt, matched);
    }
    Ok(Response::bytes(JSON_LINES, lines))
}

pub(crate) async fn read(request: Request) -> Result<Response, Problem> {
    check_parameters(&request, &[&Query::PARAMETERS[..], &Filter::KINDS, &["count"]].concat())?;
    let count = request.query().number("count")?;
    let query = Query::new(&request, request.params().required("topic")?).await?;
    if query.follow {
        let reader = Reader::open(query, Limits::TAIL, count.unwrap_or(u64::MAX)).await?;
        return Ok(match request.wants_events() {
            true => events(reader),
            false => Response::stream(JSON_LINES, reader.into_lines()),
        });
    }
    let mut reader = Reader::open(query, Limits::SEARCH, count.unwrap_or(DEFAULT_COUNT)).await?;
    let mut lines = Vec::new();
    while lines.len() < MAX_RESPONSE_SIZE
        && let Some(record) = reader.next().await?
    {
        write_record(&mut lines, &record);
    }
    let response = Response::bytes(JSON_LINES, lines);
    let response = response.header("synod-complete", reader.is_complete().to_string());
    Ok(match reader.cursor().to_text() {
        Some(cursor) => response.header("synod-cursor", cursor),
        None => response,
    })
}

/// One event for each record. The first event only has the id from which a client would resume.
fn events(reader: Reader) -> Response {
    let first = Event::new("start", "{}").at(reader.cursor());
    let records = stream::unfold(Some(reader), async |reader| {
        let mut reader = reader?;
        Some(match reader.next().await.transpose()? {
            Ok(record) => {
                let mut line = Vec::new();
                write_record(&mut line, &record);
                let event = Event::new("", String::from_utf8_lossy(line.trim_ascii_end()));
                (event.at(reader.cursor()), Some(reader))
            }
            Err(problem) => (Event::new("error", problem.to_json().to_string()), None),
        })
    });
    Response::events(stream::iter([first]).chain(records).boxed_local())
}

/// A misspelled filter must not return all records.
fn check_parameters(request: &Request, known: &[&str]) -> Result<(), Problem> {
    match request.query().iter().find(|(name, _)| !known.contains(name)) {
        None => Ok(()),
        Some((name, _)) => {
            let known = known.join(", ");
            Err(Problem::bad_request(format!("unknown parameter '{name}': expected {known}")))
        }
    }
}
