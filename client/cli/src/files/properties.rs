//! Reads Java's properties files.

use synod_security::encoding::text_of_file;

/// One entry of a properties file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Property {
    /// The key.
    pub key: String,
    /// The value, without the spaces around it.
    pub value: String,
    /// The line on which the entry begins, from 1.
    pub line: usize,
}

/// The entries of a file in their order, as `java.util.Properties` reads them. Unlike Java, this
/// reads UTF-8, and accepts byte order marks and spaces after the backslash that continues a line.
/// In the values of the `verbatim` keys, a backslash has no special meaning.
///
/// # Errors
/// The file is not text.
pub fn read_properties(file: &[u8], verbatim: &[&str]) -> Result<Vec<Property>, String> {
    let text = text_of_file(file).map_err(|error| error.to_string())?;
    if text.contains('\0') {
        return Err("not a text file; save it as UTF-8".into());
    }
    let text = text.replace("\r\n", "\n");
    // Files that were concatenated have a byte order mark in the middle.
    let lines = text.split(['\n', '\r']).map(|it| it.trim_start_matches('\u{feff}').trim());
    let mut lines = lines.zip(1..);
    let mut entries = Vec::new();
    while let Some((first, line)) =
        lines.find(|(it, _)| !it.is_empty() && !it.starts_with(['#', '!']))
    {
        let is_verbatim = verbatim.contains(&split(first).0);
        let mut whole = first.to_owned();
        while !is_verbatim && whole.bytes().rev().take_while(|it| *it == b'\\').count() % 2 == 1 {
            whole.pop();
            whole.push_str(lines.next().map_or("", |next| next.0));
        }
        let (key, value) = split(&whole);
        let value = if is_verbatim { value.to_owned() } else { unescaped(value) };
        entries.push(Property { key: unescaped(key), value: value.trim().to_owned(), line });
    }
    Ok(entries)
}

fn split(entry: &str) -> (&str, &str) {
    let end = entry.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
    let (key, rest) = entry.split_at(end.unwrap_or(entry.len()));
    let rest = rest.trim_start();
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest))
}

pub(crate) fn unescaped(text: &str) -> String {
    // Two of Java's `\uXXXX` may make one character.
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match (c == '\\').then(|| chars.next()).flatten() {
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('f') => '\x0c',
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                units.push(u16::from_str_radix(&digits, 16).unwrap_or(0xfffd));
                continue;
            }
            other => other.unwrap_or(c),
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}
