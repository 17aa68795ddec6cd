//! Decoding of text files that may start with a byte-order mark.

use std::char::REPLACEMENT_CHARACTER;
use std::fs::File;
use std::io;
use std::io::Read;
use std::path::Path;

/// The text of a whole file, without its mark.
///
/// # Errors
/// It is not text in the encoding that it is marked with, which is UTF-8 without a mark.
pub fn text_of_file(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if !is_malformed {
        return Ok(text.into_owned());
    }
    let line = 1 + text.lines().take_while(|line| !line.contains(REPLACEMENT_CHARACTER)).count();
    let reason = format!("line {line} is not {}: save the file as UTF-8", encoding.name());
    Err(io::Error::new(io::ErrorKind::InvalidData, reason))
}

/// The one line of a file. Spaces are part of it, line ends and other blank lines are not.
pub fn secret(file: &[u8]) -> Result<String, String> {
    let text = text_of_file(file).map_err(|error| error.to_string())?;
    let mut lines: Vec<_> = text.split(['\r', '\n']).filter(|it| !it.is_empty()).collect();
    if lines.len() > 1 {
        lines.retain(|it| !it.trim().is_empty());
    }
    match lines[..] {
        [] => Err("it is empty".into()),
        [line] if !line.contains('\0') => Ok(line.to_owned()),
        _ => Err("expected a single line of text".into()),
    }
}

/// The [`secret`] in a file. An error names the file.
pub fn read_secret(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(1 << 20).read_to_end(&mut bytes));
    read.map_err(|it| it.to_string())
        .and_then(|_| secret(&bytes))
        .map_err(|it| format!("{}: {it}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_selects_the_encoding_and_malformed_text_names_its_line() {
        for (file, expected) in [
            (&b"\xc3\xa4"[..], Ok("ä")),
            (b"\xef\xbb\xbf\xc3\xa4", Ok("ä")),
            (b"\xff\xfe\xe4\0", Ok("ä")),
            (b"\xfe\xff\0\xe4", Ok("ä")),
            (b"a\r\n\xe4\n", Err("line 2 is not UTF-8: save the file as UTF-8")),
            (b"\xff\xfea\0b", Err("line 1 is not UTF-16LE: save the file as UTF-8")),
        ] {
            let text = text_of_file(file).map_err(|error| error.to_string());
            assert_eq!(text.as_deref().map_err(String::as_str), expected);
        }
    }
}
