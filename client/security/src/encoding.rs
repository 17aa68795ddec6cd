//! Decoding of text files that may start with a byte-order mark.

use std::io;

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
