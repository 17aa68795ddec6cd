//! Splits standard input or a file into records.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use memchr::memmem;
use tokio::sync::mpsc;

use crate::terminal::output::Failure;

/// Largest record that is read, in bytes.
pub(crate) const MAX_RECORD_SIZE: usize = 16 << 20;

/// Records are passed to the producer in groups, each from one read of at most this size.
const READ_SIZE: usize = 128 << 10;

/// Groups read ahead of the producer.
const READ_AHEAD: usize = 8;

/// Where records come from.
pub(crate) struct Input {
    reader: Box<dyn Read + Send>,
    /// Bytes of it, if it is a file.
    pub(crate) size: Option<u64>,
}

/// What ends a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cut {
    /// A line end as any system writes it. The input is text in the encoding that it is marked
    /// with.
    Line,
    /// These bytes, at least one; all others are taken as they are.
    At(Vec<u8>),
}

/// A piece of the input.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) bytes: Bytes,
    /// Bytes that it took in the input, with what ended it.
    pub(crate) size: u64,
}

impl Input {
    /// The file, or standard input.
    pub(crate) fn open(path: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = path else {
            return Ok(Self { reader: Box::new(io::stdin()), size: None });
        };
        let failed = |error| Failure::Failed(format!("cannot read {}: {error}", path.display()));
        let file = File::open(path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if metadata.is_dir() {
            return Err(failed(io::ErrorKind::IsADirectory.into()));
        }
        let size = metadata.is_file().then_some(metadata.len());
        Ok(Self { reader: Box::new(file), size })
    }

    /// Reads on a thread of its own, since reading standard input blocks. A group with an error
    /// is the last.
    pub(crate) fn read(self, cut: Cut) -> io::Result<mpsc::Receiver<Vec<io::Result<Piece>>>> {
        let (sender, receiver) = mpsc::channel(READ_AHEAD);
        let work = move || {
            let mut pieces = match Pieces::new(self.reader, cut) {
                Ok(pieces) => pieces,
                Err(error) => return drop(sender.blocking_send(vec![Err(error)])),
            };
            while let Some(first) = pieces.next(MAX_RECORD_SIZE).transpose() {
                let mut group = vec![first];
                pieces.take_buffered(&mut group);
                let failed = group.iter().any(Result::is_err);
                // The other end is gone when the command ends early.
                if sender.blocking_send(group).is_err() || failed {
                    return;
                }
            }
        };
        std::thread::Builder::new().name("input".into()).spawn(work)?;
        Ok(receiver)
    }
}

struct Pieces {
    reader: BufReader<Box<dyn Read + Send>>,
    encoding: &'static Encoding,
    cut: Cut,
    /// The delimiter, which begins at a multiple of `step`.
    end: Vec<u8>,
    step: usize,
}

impl Pieces {
    fn new(input: Box<dyn Read + Send>, cut: Cut) -> io::Result<Self> {
        let mut reader = BufReader::with_capacity(READ_SIZE, input);
        let mark = if cut == Cut::Line { Encoding::for_bom(reader.fill_buf()?) } else { None };
        let (encoding, mark_size) = mark.unwrap_or((UTF_8, 0));
        reader.consume(mark_size);
        let (end, step) = match &cut {
            Cut::At(delimiter) => (delimiter.clone(), 1),
            Cut::Line if encoding == UTF_16LE => (b"\n\0".into(), 2),
            Cut::Line if encoding == UTF_16BE => (b"\0\n".into(), 2),
            Cut::Line => (b"\n".into(), 1),
        };
        Ok(Self { reader, encoding, cut, end, step })
    }

    /// The next piece; `None` at the end. A last one needs no end of its own.
    fn next(&mut self, max_size: usize) -> io::Result<Option<Piece>> {
        let bytes = read_until(&mut self.reader, &self.end, self.step, max_size)?;
        (!bytes.is_empty()).then(|| self.piece(bytes.into())).transpose()
    }

    /// Adds the complete pieces that were already read. They share one allocation.
    fn take_buffered(&mut self, group: &mut Vec<io::Result<Piece>>) {
        let (buffer, mut start) = (Bytes::copy_from_slice(self.reader.buffer()), 0);
        for at in memmem::find_iter(&buffer, &self.end).filter(|at| at.is_multiple_of(self.step)) {
            let end = at + self.end.len();
            group.push(self.piece(buffer.slice(start..end)));
            start = end;
        }
        self.reader.consume(start);
    }

    /// Removes the delimiter, and converts text to UTF-8.
    fn piece(&self, mut bytes: Bytes) -> io::Result<Piece> {
        let size = bytes.len() as u64;
        if bytes.ends_with(&self.end) {
            bytes.truncate(bytes.len() - self.end.len());
        }
        if self.encoding != UTF_8 {
            let text = self.encoding.decode_without_bom_handling_and_without_replacement(&bytes);
            let reason = "not valid UTF-16, although it starts with a UTF-16 byte order mark";
            let text = text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, reason))?;
            bytes = text.into_owned().into();
        }
        if self.cut == Cut::Line && bytes.ends_with(b"\r") {
            bytes.truncate(bytes.len() - 1);
        }
        Ok(Piece { bytes, size })
    }
}

/// The bytes up to and with the next `end` that begins at a multiple of `step`, or to the end of
/// the input.
fn read_until(
    reader: &mut impl BufRead,
    end: &[u8],
    step: usize,
    max_size: usize,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let last = end[end.len() - 1];
    let limit = max_size + end.len();
    loop {
        let remaining = limit.saturating_sub(bytes.len());
        let read = reader.by_ref().take(remaining as u64).read_until(last, &mut bytes)?;
        let is_whole = bytes.ends_with(end) && bytes.len().is_multiple_of(step);
        if is_whole || (read == 0 && remaining > 0) {
            return Ok(bytes);
        }
        if bytes.len() >= limit {
            let reason = format!("larger than {max_size} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn pieces(input: &[u8], cut: &Cut) -> io::Result<Vec<String>> {
        let reader: Box<dyn Read + Send> = Box::new(Cursor::new(input.to_vec()));
        let mut pieces = Pieces::new(reader, cut.clone())?;
        let mut found = Vec::new();
        let mut size = 0;
        while let Some(piece) = pieces.next(10)? {
            found.push(String::from_utf8(piece.bytes.to_vec()).unwrap());
            size += piece.size;
        }
        assert!(input.len() as u64 - size <= 3, "all but a mark");
        Ok(found)
    }

    #[test]
    fn groups_have_the_same_pieces_as_single_reads() {
        // In UTF-16, the bytes of a line end also occur between these two characters.
        let text = format!("\u{feff}{}last", "a\r\n\n\u{a01}\u{100}---b--\n".repeat(READ_SIZE / 8));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let utf8 = text.into_bytes();
        for (bytes, cut) in [(&utf8, Cut::Line), (&utf16, Cut::Line), (&utf8, Cut::At("--".into()))]
        {
            let reader = || Box::new(Cursor::new(bytes.clone()));
            let mut single = Pieces::new(reader(), cut.clone()).unwrap();
            let mut groups = Input { reader: reader(), size: None }.read(cut).unwrap();
            for piece in std::iter::from_fn(|| groups.blocking_recv()).flatten() {
                assert_eq!(piece.ok(), single.next(100).unwrap());
            }
            assert_eq!(single.next(100).unwrap(), None);
        }
    }

    #[test]
    fn lines_may_end_with_lf_or_crlf() {
        let lines = |input: &str| pieces(input.as_bytes(), &Cut::Line).unwrap();
        assert_eq!(lines("a\n\nb\n"), ["a", "", "b"]);
        assert_eq!(lines("a\nb"), ["a", "b"]);
        assert_eq!(lines("a\r\n\r\nb\r\n"), ["a", "", "b"]);
        assert_eq!(lines("a\rb\r\r\n"), ["a\rb\r"]);
        assert_eq!(lines(""), [""; 0]);
        assert_eq!(lines("\n"), [""]);
        assert_eq!(lines("0123456789\nx"), ["0123456789", "x"]);
    }

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        let text = "\u{feff}aä\r\n\u{10a}😀\u{a00}\r\nb";
        let expected = ["aä", "\u{10a}😀\u{a00}", "b"];
        assert_eq!(pieces(text.as_bytes(), &Cut::Line).unwrap(), expected);
        let units = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let (little, big) = (units(u16::to_le_bytes), units(u16::to_be_bytes));
        assert_eq!(pieces(&little, &Cut::Line).unwrap(), expected);
        assert_eq!(pieces(&big, &Cut::Line).unwrap(), expected);
        let error = pieces(&little[..little.len() - 1], &Cut::Line).unwrap_err();
        assert!(error.to_string().contains("UTF-16"), "{error}");
    }

    #[test]
    fn custom_delimiter_preserves_all_other_bytes() {
        let cut = |input: &str, end: &str| {
            pieces(input.as_bytes(), &Cut::At(end.as_bytes().to_vec())).unwrap()
        };
        assert_eq!(cut("a;b;;c;;", ";;"), ["a;b", "c"]);
        assert_eq!(cut("\u{feff}a\r\nb\r\n", "\n"), ["\u{feff}a\r", "b\r"]);
    }

    #[test]
    fn oversized_record_is_rejected_in_bounded_memory() {
        let mut endless = BufReader::new(io::repeat(b'x'));
        let error = read_until(&mut endless, b"\n", 1, 1 << 20).unwrap_err();
        assert!(error.to_string().contains("larger than 1048576 bytes"), "{error}");
    }
}
