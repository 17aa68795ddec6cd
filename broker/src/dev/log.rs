//! Copies the brokers' logs to stderr, together with the faults that were requested.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;

use jiff::Timestamp;
use synod_server::output::Stream;

#[derive(Debug)]
pub(super) struct Log(RefCell<Vec<Source>>);

#[derive(Debug)]
struct Source {
    broker: u32,
    file: BufReader<File>,
    /// A line whose end has not been written yet.
    line: Vec<u8>,
}

impl Log {
    /// Creates the file of each broker.
    pub(super) fn create(paths: impl Iterator<Item = (u32, PathBuf)>) -> io::Result<Log> {
        let source = |(broker, path)| {
            let file = File::options().read(true).append(true).create(true).open(path)?;
            Ok(Source { broker, file: BufReader::new(file), line: Vec::new() })
        };
        paths.map(source).collect::<io::Result<_>>().map(RefCell::new).map(Log)
    }

    /// Prints the lines that the brokers have written since the last call.
    pub(super) fn copy(&self) {
        for Source { broker, file, line } in self.0.borrow_mut().iter_mut() {
            while file.read_until(b'\n', line).is_ok() && line.ends_with(b"\n") {
                Stream::Stderr.print(format!("broker {broker}: {}", String::from_utf8_lossy(line)));
                line.clear();
            }
        }
    }

    /// Prints a line of the supervisor, after the brokers' earlier ones.
    pub(super) fn note(&self, text: &str) {
        self.copy();
        Stream::Stderr.print(format!("synod dev: {:.6} {text}\n", Timestamp::now()));
    }
}
