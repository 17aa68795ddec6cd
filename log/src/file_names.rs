//! Names of a log's files.

use std::path::{Path, PathBuf};

/// Suffix of a segment's data file.
pub(crate) const LOG_SUFFIX: &str = ".log";
/// Suffix of a segment's index file.
pub(crate) const INDEX_SUFFIX: &str = ".index";

/// Name of a file that belongs to `offset`.
pub(crate) fn file_name(offset: u64, suffix: &str) -> String {
    format!("{offset:020}{suffix}")
}

/// Like [`Path::join`], but allocates once and leaves no spare capacity. For long-lived paths.
pub(crate) fn join(dir: &Path, name: &str) -> PathBuf {
    let mut path = PathBuf::with_capacity(dir.as_os_str().len() + 1 + name.len());
    path.push(dir);
    path.push(name);
    path
}

/// The offset in a name made by [`file_name`].
pub(crate) fn parse_file_name(name: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_suffix(suffix)?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        assert_eq!(file_name(42, LOG_SUFFIX), "00000000000000000042.log");
        assert_eq!(parse_file_name("00000000000000000042.log", LOG_SUFFIX), Some(42));
        assert_eq!(
            parse_file_name(&file_name(u64::MAX, INDEX_SUFFIX), INDEX_SUFFIX),
            Some(u64::MAX)
        );
        for wrong in ["42.log", "0000000000000000004x.log", "99999999999999999999.log", ".log"] {
            assert_eq!(parse_file_name(wrong, LOG_SUFFIX), None, "{wrong}");
        }
    }
}
