//! The common format of a data directory's small text files: a title, a format number, one field
//! per line and a final checksum line. They are text so that operators can identify a directory.

use std::str::{FromStr, Lines};

use super::meta::MetaError;

/// Appends the checksum line to `text`.
pub(super) fn seal(text: &str) -> String {
    format!("{text}crc32 {:08x}\n", crc32fast::hash(text.as_bytes()))
}

/// Returns the file's text, format number and remaining lines. `other` is the error for a wrong
/// title. The caller verifies the checksum, because a newer format may compute it differently.
pub(super) fn open<'a>(
    content: &'a [u8],
    title: &str,
    other: &'static str,
    newest_format: u32,
) -> Result<(&'a str, u32, Lines<'a>), MetaError> {
    let text = std::str::from_utf8(content).map_err(|_| MetaError::Corrupt("not valid UTF-8"))?;
    let mut lines = text.lines();
    if lines.next() != Some(title) {
        return Err(MetaError::Corrupt(other));
    }
    let format = field(lines.next(), "format").ok_or(MetaError::Corrupt("no format"))?;
    if format > newest_format {
        return Err(MetaError::Newer(format));
    }
    Ok((text, format, lines))
}

/// Parses the value in `line` if the line is the field `name`.
pub(super) fn field<T: FromStr>(line: Option<&str>, name: &str) -> Option<T> {
    line?.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()
}
