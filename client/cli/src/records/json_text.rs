//! Walks JSON as text, so that numbers keep all their digits and objects their order.

use serde::de::IgnoredAny;

/// Levels beyond this one are not indented further.
const MAX_INDENT: usize = 32;

/// Indents a JSON object or array, stopping soon after `max_size` bytes. `None`: it is neither.
pub fn indent(bytes: &[u8], max_size: usize) -> Option<String> {
    let mut rest = valid(bytes).filter(|text| text.starts_with(['{', '[']))?;
    let (mut out, mut depth, mut previous) = (String::new(), 0, "");
    while !rest.is_empty() && out.len() <= max_size {
        let token = take_token(&mut rest);
        let (has_opened, closes) = (matches!(previous, "{" | "["), matches!(token, "}" | "]"));
        depth = depth + usize::from(has_opened) - usize::from(closes);
        if has_opened != closes || previous == "," {
            out.push('\n');
            out.extend(std::iter::repeat_n("  ", depth.min(MAX_INDENT)));
        }
        out.push_str(if token == ":" { ": " } else { token });
        previous = token;
    }
    Some(out)
}

/// The text without surrounding white space, if it is JSON. The functions below require that.
pub(super) fn valid(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    serde_json::from_str::<IgnoredAny>(text).ok().map(|_| text.trim_ascii())
}

/// The members of an object with their quoted keys, or the items of an array.
pub(super) fn children(mut rest: &str) -> impl Iterator<Item = (Option<&str>, &str)> {
    let is_object = rest.starts_with('{');
    std::iter::from_fn(move || {
        if !matches!(take_token(&mut rest), "{" | "[" | ",") || rest.starts_with(['}', ']']) {
            return None;
        }
        let key = is_object.then(|| (take_token(&mut rest), take_token(&mut rest)).0);
        Some((key, take_value(&mut rest)))
    })
}

/// The punctuation marks, strings and literals.
pub fn tokens(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json.trim_ascii();
    std::iter::from_fn(move || Some(take_token(&mut rest)).filter(|it| !it.is_empty()))
}

fn take_value<'a>(rest: &mut &'a str) -> &'a str {
    let (all, mut depth) = (*rest, 0);
    loop {
        match take_token(rest) {
            "{" | "[" => depth += 1,
            "}" | "]" => depth -= 1,
            _ => {}
        }
        if depth <= 0 || rest.is_empty() {
            return all[..all.len() - rest.len()].trim_ascii_end();
        }
    }
}

/// Takes a punctuation mark, a string or a literal, and the white space after it.
fn take_token<'a>(rest: &mut &'a str) -> &'a str {
    let bytes = rest.as_bytes();
    let size = match bytes.first() {
        None => 0,
        Some(b'{' | b'}' | b'[' | b']' | b',' | b':') => 1,
        Some(b'"') => {
            let mut at = 1;
            while let Some(byte) = bytes.get(at).filter(|byte| **byte != b'"') {
                at += if *byte == b'\\' { 2 } else { 1 };
            }
            at + 1
        }
        Some(_) => rest.find([',', '}', ']', ' ', '\t', '\r', '\n']).unwrap_or(rest.len()),
    };
    let (token, after) = rest.split_at_checked(size).unwrap_or((rest, ""));
    *rest = after.trim_ascii_start();
    token
}

/// The text with JSON's escapes replaced by their characters. `None`: it has no backslash.
pub(super) fn unescaped(bytes: &[u8]) -> Option<String> {
    memchr::memchr(b'\\', bytes)?;
    let (mut rest, mut text) = (str::from_utf8(bytes).ok()?, String::with_capacity(bytes.len()));
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        let unit =
            |at: usize| u16::from_str_radix(rest.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        let (c, size) = match (
            char::decode_utf16([0, 6].into_iter().map_while(unit)).next(),
            rest.as_bytes().get(1),
        ) {
            (Some(Ok(c)), _) => (c, 6 * c.len_utf16()),
            (_, Some(byte @ (b'"' | b'\\' | b'/'))) => (char::from(*byte), 2),
            (_, Some(b'n')) => ('\n', 2),
            (_, Some(b't')) => ('\t', 2),
            _ => ('\\', 1),
        };
        text.push(c);
        rest = &rest[size..];
    }
    Some(text + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_keeps_digits_order_and_escapes() {
        let json =
            br#" {"z":123456789012345678901234567890.10, "a":[ ],"s":["\"],\\",{},[1e400]]} "#;
        let expected = r#"{
  "z": 123456789012345678901234567890.10,
  "a": [],
  "s": [
    "\"],\\",
    {},
    [
      1e400
    ]
  ]
}"#;
        assert_eq!(indent(json, 1000).unwrap(), expected);
    }

    #[test]
    fn other_text_is_not_indented_and_deep_nesting_is_cut() {
        for text in [&b""[..], b"17", b"{", b"[1] x", b"{'a': 1}", b"[\"\xff\"]"] {
            assert_eq!(indent(text, 1000), None);
        }
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert!((1000..1100).contains(&indent(deep.as_bytes(), 1000).unwrap().len()));
    }
}
