//! The bundle's tar.gz file. All text enters it here, and is redacted and limited on the way.

use std::fmt;
use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use synod_cli::{Diagnostic, escaped_json};

use super::redact;

/// Largest file, and largest sum of all files, before compression.
const FILE_SIZE: usize = 32 << 20;
const TOTAL_SIZE: usize = 256 << 20;

/// Reasons that are listed for one file.
const REASONS: usize = 10;

/// All or part of a file that could not be collected.
#[derive(Debug)]
pub(super) struct Missing {
    file: String,
    is_partial: bool,
    reason: String,
}

impl Missing {
    pub(super) fn json(&self) -> Value {
        json!({ "file": self.file, "partial": self.is_partial, "reason": self.reason })
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_partial { "is incomplete" } else { "was not collected" };
        write!(f, "{} {state}: {}", self.file, self.reason)
    }
}

pub(super) struct Archive {
    /// The directory that it unpacks to.
    directory: String,
    /// Seconds since the Unix epoch.
    time: i64,
    files: Vec<(String, String)>,
    missing: Vec<Missing>,
    free_size: usize,
}

impl Archive {
    pub(super) fn new(directory: String, time: i64) -> Archive {
        Archive { directory, time, files: Vec::new(), missing: Vec::new(), free_size: TOTAL_SIZE }
    }

    pub(super) fn add(&mut self, Diagnostic { name, content, mut errors, .. }: Diagnostic) {
        let mut content = match serde_json::from_str(&content) {
            Ok(json) if name.ends_with(".json") => {
                escaped_json(&format!("{:#}\n", redact::json(json)))
            }
            _ => redact::text(&content),
        };
        if errors.len() > REASONS {
            let more = errors.drain(REASONS..).count();
            errors.push(format!("and {more} more errors"));
        }
        let limit = FILE_SIZE.min(self.free_size);
        if content.len() > limit {
            let end = content.as_bytes()[..limit].iter().rposition(|byte| *byte == b'\n');
            errors.push(format!("its {} bytes exceed the size limit", content.len()));
            content = content[..end.map_or(0, |end| end + 1)].to_owned();
        }
        self.free_size -= content.len();
        let is_partial = !content.is_empty();
        let missing =
            |it: String| Missing { file: name.clone(), is_partial, reason: redact::text(&it) };
        self.missing.extend(errors.into_iter().map(missing));
        if is_partial {
            self.files.push((name, content));
        }
    }

    /// Adds `manifest.json`, and returns the compressed archive.
    pub(super) fn finish(mut self) -> io::Result<(Vec<u8>, Vec<Missing>)> {
        self.files.sort();
        self.missing.sort_by(|a, b| a.file.cmp(&b.file));
        let manifest = json!({
            "files": self.files.iter().map(|(name, _)| name).collect::<Vec<_>>(),
            "missing": self.missing.iter().map(Missing::json).collect::<Vec<_>>(),
        });
        self.files.insert(0, ("manifest.json".into(), escaped_json(&format!("{manifest:#}\n"))));
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (name, content) in &self.files {
            let mut header = tar::Header::new_ustar();
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(self.time.unsigned_abs());
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, format!("{}/{name}", self.directory), content.as_bytes())?;
        }
        Ok((tar.into_inner()?.finish()?, self.missing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_beyond_the_size_limit_is_cut_at_a_line_and_listed_as_missing() {
        let mut archive = Archive { free_size: 10, ..Archive::new("d".into(), 0) };
        archive.add(Diagnostic::new("a.txt", Ok("one\ntwo\nthrée\n".into())));
        archive.add(Diagnostic::new("b.txt", Ok("four\n".into())));
        assert_eq!(archive.files, [("a.txt".into(), "one\ntwo\n".into())]);
        let missing: Vec<_> = archive.missing.iter().map(Missing::to_string).collect();
        let expected = [
            "a.txt is incomplete: its 15 bytes exceed the size limit",
            "b.txt was not collected: its 5 bytes exceed the size limit",
        ];
        assert_eq!(missing, expected);
    }
}
