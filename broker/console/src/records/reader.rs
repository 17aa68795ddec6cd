//! Reads matching records one by one, each partition in order, as `synod consume` does.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use synod_cli::records::write_record;
use synod_client::consumer::ConsumerRecord;

use super::{Cursor, Limits, Query, Scan};
use crate::response::Problem;

pub(crate) struct Reader {
    scan: Scan,
    matches: std::vec::IntoIter<ConsumerRecord>,
    /// Records that may still be returned.
    count: u64,
    cursor: Cursor,
    decodes: bool,
}

impl Reader {
    pub(crate) async fn open(query: Query, limits: Limits, count: u64) -> Result<Self, Problem> {
        let ranges = query.remaining().await?;
        let cursor = Cursor::at_starts(&ranges);
        let mut scan = Scan::for_count(query, limits, count)?;
        scan.assign(ranges).await?;
        Ok(Self { scan, matches: Vec::new().into_iter(), count, cursor, decodes: true })
    }

    /// Returns the records as they are stored, even if the filter is applied to decoded ones.
    pub(crate) fn without_decoding(self) -> Self {
        Self { decodes: false, ..self }
    }

    /// Where to continue after the last record that was returned.
    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Whether all matching records have been returned.
    pub(crate) fn is_complete(&self) -> bool {
        self.matches.len() == 0 && self.scan.is_at_end()
    }

    /// `None` at the end, after `count` records, or at a limit.
    pub(crate) async fn next(&mut self) -> Result<Option<ConsumerRecord>, Problem> {
        while self.count > 0 {
            if let Some(mut record) = self.matches.next() {
                if self.decodes {
                    self.scan.decode(&mut record).await?;
                }
                self.count -= 1;
                self.cursor.0.insert(record.partition, record.offset + 1);
                return Ok(Some(record));
            }
            self.cursor = Cursor::at_starts(&self.scan.unread);
            if self.scan.is_at_end() || self.scan.is_at_limit() {
                break;
            }
            let wait = Duration::from_millis(if self.scan.query.follow { 10_000 } else { 20 });
            self.matches = self.scan.next(wait).await?.into_iter();
        }
        Ok(None)
    }

    /// The lines of `consume --json`. If they end early, the last line is an error.
    pub(crate) fn into_lines(self) -> LocalBoxStream<'static, Bytes> {
        let lines = stream::unfold(Some(self), async |reader| {
            let mut reader = reader?;
            let problem = match reader.next().await {
                Ok(Some(record)) => {
                    let mut line = Vec::new();
                    write_record(&mut line, &record);
                    return Some((line, Some(reader)));
                }
                Ok(None) if reader.count == 0 || reader.is_complete() => return None,
                Ok(None) => Problem::new(413, "the export reached its limit; use synod consume"),
                Err(problem) => problem,
            };
            Some((format!("{}\n", problem.to_json()).into_bytes(), None))
        });
        lines.ready_chunks(64).map(|lines| lines.concat().into()).boxed_local()
    }
}
