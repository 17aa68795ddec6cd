//! Decoding of text files that may start with a byte-order mark.

use std::fs::File;
use std::io;
use std::io::Read;
use std::path::Path;

/// How text is encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8.
    Utf8,
    /// UTF-16, little-endian.
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
}

/// Byte-order marks, and what they tell.
pub const MARKS: [(&[u8], Encoding); 3] = [
    (b"\xef\xbb\xbf", Encoding::Utf8),
    (b"\xff\xfe", Encoding::Utf16Le),
    (b"\xfe\xff", Encoding::Utf16Be),
];

/// The text of a whole file, without its mark.
///
/// # Errors
/// It is not text in the encoding that it is marked with, which is UTF-8 without a mark.
pub fn text_of_file(bytes: &[u8]) -> io::Result<String> {
    let marked =
        MARKS.iter().find_map(|(mark, encoding)| Some((bytes.strip_prefix(*mark)?, *encoding)));
    match marked.unwrap_or((bytes, Encoding::Utf8)) {
        (text, Encoding::Utf8) => String::from_utf8(text.to_vec()).map_err(|error| {
            let valid = &text[..error.utf8_error().valid_up_to()];
            let line = 1 + valid.iter().filter(|byte| **byte == b'\n').count();
            invalid(format!("line {line} is not UTF-8: save the file in that encoding"))
        }),
        (text, encoding) => utf8_of_utf16(text, encoding),
    }
}

/// Decodes UTF-16 without a byte-order mark.
///
/// # Errors
/// The bytes are not valid UTF-16.
pub fn utf8_of_utf16(bytes: &[u8], encoding: Encoding) -> io::Result<String> {
    let unit = match encoding {
        Encoding::Utf16Be => u16::from_be_bytes,
        _ => u16::from_le_bytes,
    };
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    text.ok_or_else(|| {
        invalid("not valid UTF-16, although it starts with a UTF-16 byte order mark".into())
    })
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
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
