//! The live tail of a topic.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use maud::{Html, html};
use synod_client::cluster::Isolation;
use tokio::time::{Instant, timeout};

use super::content;
use super::records::STREAM;
use crate::records::{Cursor, Limits, PAGE_SIZE, Query, Row, Scan};
use crate::request::Request;
use crate::response::{Event, Problem, Response};
use crate::ui::{self, format};

/// Shortest time between two updates. Each has at most a page of the newest records.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long the page waits to learn where the partitions end.
const START_TIMEOUT: Duration = Duration::from_millis(100);

/// The empty table that the stream fills.
pub(super) async fn start(request: &Request, query: &Query) -> Html {
    // With a cursor, the records that arrive before the browser opens the stream are shown too.
    let ranges = timeout(START_TIMEOUT, query.remaining()).await.ok().and_then(Result::ok);
    let cursor = ranges.and_then(|ranges| Cursor::at_starts(&ranges).to_text()).unwrap_or_default();
    html! {
        .row.status {
            (status("Waiting for new records…"))
            span .halted { "Stopped. " a href=(request.link_with(&[])) { "Start again" } }
            button .button type="button" data-stop { "Stop" }
        }
        @if query.isolation == Isolation::ReadUncommitted {
            p .muted { "These records may be aborted later. Open one to see its state." }
        }
        .table { table .records {
            (content::heading())
            tbody data-stream=(request.link_with(&[(STREAM, "true"), ("cursor", &cursor)])) data-limit="500" {}
        } }
    }
}

fn status(text: &str) -> Html {
    html! { span #tail-status .running { (text) } }
}

/// After an error the stream ends, and the browser opens it again at the last id.
pub(super) fn stream(request: Request, query: Query) -> Response {
    let tail =
        Tail { request, scan: None, query, count: 0, skipped: 0, next_update: Instant::now() };
    let events = stream::unfold(Some(tail), async |tail| {
        let mut tail = tail?;
        Some(match tail.update().await {
            Ok(events) => (events, Some(tail)),
            Err(problem) => {
                let markup = html! { #tail-status { (ui::problem(&problem)) } };
                (vec![Event::new("replace", markup)], None)
            }
        })
    });
    Response::events(events.flat_map(stream::iter).boxed_local())
}

struct Tail {
    request: Request,
    query: Query,
    /// Absent before the first update.
    scan: Option<Scan>,
    count: i64,
    skipped: i64,
    next_update: Instant,
}

impl Tail {
    async fn update(&mut self) -> Result<Vec<Event>, Problem> {
        let Some(scan) = &mut self.scan else {
            let mut scan = Scan::new(self.query.clone(), Limits::TAIL)?;
            scan.assign(self.query.remaining().await?).await?;
            let event = Event::new("replace", status("Waiting for new records…"));
            return Ok(vec![event.at(&Cursor::at_starts(&self.scan.insert(scan).unread))]);
        };
        let (mut newest, mut count) = (VecDeque::new(), 0);
        while newest.is_empty() || Instant::now() < self.next_update {
            let wait = match newest.is_empty() {
                true => Duration::from_secs(10),
                false => self.next_update.saturating_duration_since(Instant::now()),
            };
            let matches = scan.next(wait).await?;
            count += matches.len();
            for record in &matches[matches.len().saturating_sub(PAGE_SIZE)..] {
                newest.push_front(Row::new(record, &self.query).await);
            }
            newest.truncate(PAGE_SIZE);
        }
        self.next_update = Instant::now() + INTERVAL;
        self.count += count as i64;
        self.skipped += (count - newest.len()) as i64;
        let mut text = format!("Live: {} new", format::count(self.count));
        if self.skipped > 0 {
            text += &format!(", of which {} came too fast to show", format::count(self.skipped));
        }
        let rows = html! { @for row in &newest { (content::row(&self.request, row)) } };
        let rows = Event::new("prepend", rows).at(&Cursor::at_starts(&scan.unread));
        Ok(vec![rows, Event::new("replace", status(&text))])
    }
}
