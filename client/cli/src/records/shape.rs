//! Converts the pieces of the input of `produce` to records.

use std::io;
use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, FutureExt, ready};
use futures_util::stream::{self, Stream, StreamExt};
use synod_client::producer::ProducerRecord;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::input::Piece;
use super::json::{self, Given};
use super::{Encoding, Part};

/// With more threads that encode, the one that sends the records is the limit.
const MAX_THREADS: usize = 8;

/// What a piece of the input holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Values, perhaps with keys.
    Plain,
    /// Values, by the first piece. That may also be a title or a comment above records.
    Text,
    /// What `consume --json` prints.
    Json,
}

/// How a piece of the input becomes a record.
#[derive(Clone, Default)]
pub(crate) struct Shape {
    /// `None`: the first piece shows it.
    pub(crate) form: Option<Form>,
    pub(crate) topic: Arc<str>,
    pub(crate) partition: Option<i32>,
    pub(crate) key: Option<Bytes>,
    pub(crate) key_delimiter: Option<Vec<u8>>,
    pub(crate) headers: Vec<(String, Option<Bytes>)>,
    pub(crate) empty_is_null: bool,
    pub(crate) encoding: Encoding,
}

/// What became of a piece, and the bytes that it took in the input.
pub(crate) type Shaped = (Result<Option<ProducerRecord>, String>, u64);

impl Shape {
    /// Converts groups of pieces in order. Encoding is worth the change to other threads.
    pub(crate) fn convert(
        mut self,
        mut groups: mpsc::Receiver<Vec<io::Result<Piece>>>,
    ) -> impl Stream<Item = Vec<Shaped>> {
        let encodes = self.encoding.covers(Part::Key) || self.encoding.covers(Part::Value);
        let core_count = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let converted = stream::poll_fn(move |task| groups.poll_recv(task)).map(move |group| {
            // Until a piece has shown the form, each group depends on the one before.
            if !encodes || self.form.is_none() {
                return Either::Left(ready(self.convert_group(group)));
            }
            let mut shape = self.clone();
            let work = spawn_blocking(move || shape.convert_group(group));
            Either::Right(work.map(|it| it.unwrap_or_else(|it| resume_unwind(it.into_panic()))))
        });
        converted.buffered(if encodes { core_count.min(MAX_THREADS) + 1 } else { 1 })
    }

    fn convert_group(&mut self, group: Vec<io::Result<Piece>>) -> Vec<Shaped> {
        let convert = |piece| match piece {
            Ok(Piece { bytes, size }) => (self.record(bytes), size),
            Err(error) => (Err(io::Error::to_string(&error)), 0),
        };
        group.into_iter().map(convert).collect()
    }

    /// `None`: an empty line between records in JSON.
    pub(crate) fn record(&mut self, piece: Bytes) -> Result<Option<ProducerRecord>, String> {
        if self.encoding.covers(Part::Value) && !self.empty_is_null && piece.trim_ascii().is_empty()
        {
            return Ok(None);
        }
        let form = match self.form {
            Some(form) => form,
            None if json::is_record(&piece)? => Form::Json,
            None if piece.trim_ascii().starts_with(b"{") => Form::Plain,
            None => Form::Text,
        };
        self.form = Some(form);
        let given = match form {
            Form::Text if json::is_record(&piece) == Ok(true) => {
                return Err("it is a record, but line 1 is not".into());
            }
            Form::Plain | Form::Text => self.plain(piece),
            Form::Json if piece.trim_ascii().is_empty() => return Ok(None),
            Form::Json => json::parse_record(&piece)?,
        };
        Ok(Some(self.build(self.encoded(given)?)))
    }

    /// A header that names the schema of the old bytes would win over the new prefix.
    pub(crate) fn encoded(&self, mut given: Given) -> Result<Given, String> {
        for part in [Part::Key, Part::Value].into_iter().filter(|part| self.encoding.covers(*part))
        {
            let (slot, default) = match part {
                Part::Key => (&mut given.key, self.key.clone()),
                Part::Value => (&mut given.value, None),
            };
            *slot = slot
                .take()
                .or(default)
                .map(|bytes| self.encoding.encode(part, bytes))
                .transpose()?;
            given.headers.retain(|(name, _)| name != part.header_name());
        }
        Ok(given)
    }

    pub(crate) fn build(&self, given: Given) -> ProducerRecord {
        let partition = match self.partition {
            None => given.partition,
            // kcat's word for "any" is -1.
            Some(partition) => Some(partition).filter(|&partition| partition >= 0),
        };
        let mut record = ProducerRecord::new(self.topic.clone());
        if let Some(key) = given.key.or_else(|| self.key.clone()) {
            record = record.key(key);
        }
        if let Some(value) = given.value {
            record = record.value(value);
        }
        if let Some(partition) = partition {
            record = record.partition(partition);
        }
        // Records without a timestamp have -1, and so have their copies.
        if let Some(timestamp) = given.timestamp.filter(|&timestamp| timestamp >= -1) {
            record = record.timestamp(timestamp);
        }
        for (name, value) in given.headers.iter().chain(&self.headers) {
            record = record.header(name, value.clone());
        }
        record
    }

    fn plain(&self, piece: Bytes) -> Given {
        let (key, value) = match self.key_delimiter.as_deref().and_then(|d| split(&piece, d)) {
            Some((key, value)) => (Some(key), value),
            None => (None, piece),
        };
        let is_given = |bytes: &Bytes| !(self.empty_is_null && bytes.is_empty());
        let (key, value) = (key.filter(is_given), Some(value).filter(is_given));
        Given { key, value, ..Given::default() }
    }
}

/// `NAME=VALUE`, or only the name of a header whose value is null.
pub(crate) fn parse_header(text: &str) -> (String, Option<Bytes>) {
    match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(Bytes::from(value.to_owned()))),
        None => (text.to_owned(), None),
    }
}

/// What lies before and after the first `delimiter`.
fn split(line: &Bytes, delimiter: &[u8]) -> Option<(Bytes, Bytes)> {
    let at = line.windows(delimiter.len()).position(|window| window == delimiter)?;
    Some((line.slice(..at), line.slice(at + delimiter.len()..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_splits_at_the_first_key_delimiter() {
        let line = Bytes::from_static(b"k::v::w");
        let (key, value) = split(&line, b"::").unwrap();
        assert_eq!((&key[..], &value[..]), (&b"k"[..], &b"v::w"[..]));
        assert!(split(&line, b"=").is_none());
        assert!(split(&Bytes::new(), b"=").is_none());
    }
}
