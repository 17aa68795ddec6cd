//! The progress line of a measurement, with its current speed.

use std::time::Instant;

use synod_cli::progress;

/// Shows how far a measurement has come.
#[derive(Debug)]
pub(crate) struct Progress {
    line: progress::Progress,
    what: &'static str,
    begin: Instant,
    /// The time, records and bytes of the previous line, for the current speed.
    shown: (Instant, u64, u64),
}

impl Progress {
    /// Of `total` records, if their number is known.
    pub(crate) fn new(what: &'static str, total: Option<u64>) -> Self {
        let (line, begin) = (progress::Progress::new_if(true, what, total), Instant::now());
        Self { line, what, begin, shown: (begin, 0, 0) }
    }

    /// Whether the line is shown.
    pub(crate) fn is_on(&self) -> bool {
        self.line.is_on()
    }

    /// Shows so many records and bytes, if it is time.
    pub(crate) fn show(&mut self, records: u64, bytes: u64) {
        self.line.show_with(records, || {
            let before = std::mem::replace(&mut self.shown, (Instant::now(), records, bytes));
            let since = before.0.elapsed().as_secs_f64().max(1e-9);
            let record_rate = records.saturating_sub(before.1) as f64 / since;
            let byte_rate = bytes.saturating_sub(before.2) as f64 / since / 1e6;
            let what = self.what;
            let elapsed = self.begin.elapsed().as_secs_f64();
            format!(
                "{what} {elapsed:.1} s, {records} records, {record_rate:.0}/s, {byte_rate:.1} MB/s"
            )
        });
    }
}
