//! Times and record contents in the cells of a table.

use jiff::Timestamp;

/// Characters of a key or a value that a table shows.
const SHOWN_LENGTH: usize = 80;

pub(crate) fn time_text(ms: i64) -> Option<String> {
    Timestamp::from_millisecond(ms).ok().map(|time| format!("{time:.0}"))
}

pub(crate) fn excerpt(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let more = if text.chars().nth(SHOWN_LENGTH).is_some() { "…" } else { "" };
    String::from_iter(text.chars().take(SHOWN_LENGTH)) + more
}

/// An error on one line. A traceback has its cause in its first or its last line.
pub fn summary(error: &str) -> Option<String> {
    let lines = error.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut lines = lines.map(|line| excerpt(line.as_bytes()));
    let first = lines.next()?;
    Some(lines.next_back().map_or(first.clone(), |last| format!("{first} … {last}")))
}
