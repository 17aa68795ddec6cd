//! Keys, values and headers as markup. They are always text; binary data is shown as hex.

use std::fmt::Write;

use maud::{Markup, html};
use synod_client::cli::records::indent;
use synod_client::wire::security::Escaped;

use super::record_link;
use crate::records::{Preview, Row};
use crate::ui::{self, Tone, format};

/// Bytes of text that a record's page shows.
const MAX_TEXT_SIZE: usize = 128 << 10;

/// Bytes of binary data that a record's page shows.
const MAX_HEX_SIZE: usize = 16 << 10;

/// Bytes of binary data that a list shows.
const PREVIEW_HEX_SIZE: usize = 32;

/// The heading of a list of records.
pub(super) fn heading() -> Markup {
    html! {
        thead { tr {
            th scope="col" { "Time (UTC)" }
            th .number scope="col" { "Partition" }
            th .number scope="col" { "Offset" }
            th scope="col" { "Key" }
            th scope="col" { "Value" }
            th .number scope="col" { "Size" }
        } }
    }
}

pub(super) fn row(topic: &str, row: &Row) -> Markup {
    let size: usize = row.key.iter().chain(&row.value).map(|preview| preview.size).sum();
    html! {
        tr {
            td { a href=(record_link("record", topic, row.partition, row.offset)) { (time(row.timestamp)) } }
            td .number { (row.partition) }
            td .number { (row.offset) }
            td .mono { (preview(row.key.as_ref())) }
            td .mono { (preview(row.value.as_ref())) }
            td .number.muted { (format::bytes(size as i64)) }
        }
    }
}

pub(super) fn time(timestamp: i64) -> String {
    if timestamp < 0 { "no timestamp".into() } else { format::time(timestamp) }
}

fn preview(preview: Option<&Preview>) -> Markup {
    let Some(preview) = preview else { return html! { span .muted { "null" } } };
    html! {
        @if let Some(format) = preview.format { (ui::badge(Tone::Neutral, format)) " " }
        (line(&preview.start, preview.is_cut))
    }
}

/// Bytes on one line.
pub(super) fn line(bytes: &[u8], is_cut: bool) -> Markup {
    html! {
        @match text(bytes, is_cut) {
            Some("") => span .muted { "empty" },
            Some(text) => { (visible(text)) @if is_cut { "…" } }
            None => {
                (ui::badge(Tone::Neutral, "hex")) " " (hex(&bytes[..bytes.len().min(PREVIEW_HEX_SIZE)]))
                @if bytes.len() > PREVIEW_HEX_SIZE { "…" }
            }
        }
    }
}

/// A key or value in a form that suits its content, and the name of that form.
pub(super) fn block(bytes: &[u8], as_hex: bool) -> (Markup, &'static str) {
    let start = &bytes[..bytes.len().min(MAX_TEXT_SIZE)];
    let is_cut = start.len() < bytes.len();
    let (shown, is_cut, form) = match text(start, is_cut).filter(|_| !as_hex) {
        None => {
            (dump(&bytes[..bytes.len().min(MAX_HEX_SIZE)]), bytes.len() > MAX_HEX_SIZE, "Binary")
        }
        Some(text) => match indent(bytes, MAX_TEXT_SIZE) {
            None => (visible(text), is_cut, "Text"),
            Some(json) => {
                let start = &json.as_bytes()[..json.len().min(MAX_TEXT_SIZE)];
                (visible(&String::from_utf8_lossy(start)), json.len() > MAX_TEXT_SIZE, "JSON")
            }
        },
    };
    let markup = html! {
        pre .code { "\n" (shown) }
        @if is_cut { p .muted { "Only the start is shown. Download it to see the rest." } }
    };
    (markup, form)
}

/// The bytes as text, unless they look binary. A cut may have split the last character.
pub(super) fn text(bytes: &[u8], is_cut: bool) -> Option<&str> {
    let text = match str::from_utf8(bytes) {
        Err(error) if is_cut && error.error_len().is_none() => {
            str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        result => result.ok()?,
    };
    let is_binary = |byte: u8| byte < b' ' && !matches!(byte, b'\t' | b'\n' | b'\r' | 0x1b);
    (!text.bytes().any(is_binary)).then_some(text)
}

/// Escapes the characters that are invisible or reorder text, except line breaks and tabs.
fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            ' '..='~' | '\n' | '\t' => shown.push(c),
            _ if Escaped::is_needed(c) => shown.extend(c.escape_default()),
            _ => shown.push(c),
        }
    }
    shown
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

/// Offsets, hex digits and ASCII characters, 16 bytes to a line.
fn dump(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (index, line) in bytes.chunks(16).enumerate() {
        let ascii = line.iter().map(|it| if it.is_ascii_graphic() { char::from(*it) } else { '.' });
        // Writing to a string cannot fail.
        let _ =
            writeln!(dump, "{:06x}  {:47}  {}", index * 16, hex(line), String::from_iter(ascii));
    }
    dump
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_that_is_cut_in_half_does_not_make_text_binary() {
        let half = &"aé".as_bytes()[..2];
        assert_eq!((text(half, true), text(half, false)), (Some("a"), None));
        assert_eq!(text(b"\0\0\0\x01", false), None);
    }

    #[test]
    fn huge_values_are_truncated_in_every_format() {
        let json = format!("[\"{}\"]", "é".repeat(1 << 20));
        for (bytes, expected) in [
            (json.as_bytes(), "JSON"),
            (&json.as_bytes()[1..], "Text"),
            (&vec![0xff; 1 << 20][..], "Binary"),
        ] {
            let (markup, form) = block(bytes, false);
            assert_eq!(form, expected);
            assert!(markup.0.len() < 2 * MAX_TEXT_SIZE && markup.0.contains("Only the start"));
        }
    }
}
