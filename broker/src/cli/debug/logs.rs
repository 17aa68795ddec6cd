//! The most recent part of a broker's log.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::{Command, Stdio};

use synod_server::AUDIT;

/// Bytes that are kept from the end of a log.
const TAIL_SIZE: usize = 8 << 20;

/// Lines that are requested from the systemd journal.
const JOURNAL_LINES: &str = "--lines=30000";

pub(super) fn of_file(path: &Path) -> Result<String, String> {
    let read = || {
        let mut file = File::open(path)?;
        // A pipe cannot seek, and is read to its end. One more byte shows that the start is cut.
        let start = file.metadata()?.len().saturating_sub(TAIL_SIZE as u64 + 1);
        if start > 0 {
            file.seek(SeekFrom::Start(start))?;
        }
        tail(file, TAIL_SIZE)
    };
    let text = read().map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    // Other programs may write to the same file, and a wrong path may name a segment.
    let mut follows_panic = false;
    let own = text.split_inclusive('\n').filter(|line| {
        let is_panic = line.starts_with("thread '") && line.contains(" panicked at ");
        std::mem::replace(&mut follows_panic, is_panic) || is_panic || is_from_broker(line)
    });
    Some(without_audit_events(own))
        .filter(|text| !text.is_empty())
        .ok_or_else(|| format!("{} contains no log lines of a broker", path.display()))
}

pub(super) fn of_journal(unit: &str) -> Result<String, String> {
    let mut command = Command::new("journalctl");
    command.args([&format!("--unit={unit}"), JOURNAL_LINES, "--output=cat", "--quiet"]);
    let output = command.stdin(Stdio::null()).output();
    match output.and_then(|it| tail(&it.stdout[..], TAIL_SIZE)) {
        Ok(text) if !text.is_empty() => Ok(without_audit_events(text.split_inclusive('\n'))),
        Ok(_) => Err(format!("the journal has no readable entries for {unit}; pass --log-file")),
        Err(error) => Err(format!("cannot run journalctl: {error}; pass --log-file")),
    }
}

/// The whole lines among the last `size` bytes.
fn tail(mut source: impl Read, size: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut is_cut = false;
    while source.by_ref().take(size as u64).read_to_end(&mut bytes)? > 0 {
        is_cut |= bytes.len() > size;
        bytes.drain(..bytes.len().saturating_sub(size));
    }
    let text = String::from_utf8_lossy(&bytes);
    Ok(if is_cut { text.split_once('\n').map_or("", |it| it.1) } else { &text }.to_owned())
}

/// Whether a broker has written this line, as an event or as its last error.
fn is_from_broker(line: &str) -> bool {
    // Text may have a prefix, such as that of syslog or of `docker compose logs`.
    let levels = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
    let is_event = levels.iter().any(|it| line.contains(it))
        && [" synod_", "\"target\":\"synod_"].iter().any(|it| line.contains(it));
    (is_event || line.starts_with("synod: ")) && !line.contains('\0')
}

/// A failed authentication is logged with the user name, which may be a mistyped password.
fn without_audit_events<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let marks = [format!(" {AUDIT}: "), format!("\"target\":\"{AUDIT}\"")];
    lines.filter(|line| !marks.iter().any(|it| line.contains(it))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_begins_with_a_whole_line() {
        let tail = |size| tail(&b"first\nsecond\nthird\n"[..], size).expect("a slice");
        assert_eq!(
            [19, 18, 8, 3].map(tail),
            ["first\nsecond\nthird\n", "second\nthird\n", "third\n", ""]
        );
    }
}
