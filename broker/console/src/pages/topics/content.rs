//! Keys, values and headers as markup. They are always text; binary data is shown as hex.

use std::fmt::Write;
use std::ops::Range;

use maud::{Html, html};
use synod_cli::records::{Filter, indent, tokens};
use synod_client::wire::security::Escaped;

use super::record_link;
use crate::records::{Preview, Row};
use crate::request::{Request, encoded};
use crate::ui::{self, Tone, format};

/// Bytes of text that a record's page shows.
const MAX_TEXT_SIZE: usize = 128 << 10;

/// Bytes of binary data that a record's page shows.
const MAX_HEX_SIZE: usize = 16 << 10;

/// Bytes of binary data that a list shows.
const PREVIEW_HEX_SIZE: usize = 32;

/// The heading of a list of records.
pub(super) fn heading() -> Html {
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

pub(super) fn row(request: &Request, row: &Row) -> Html {
    let (topic, view) = (
        request.query().get("name").unwrap_or_default(),
        ["contains", "regex", "decode", "key_decoder", "value_decoder"],
    );
    let mut link = record_link("record", topic, row.partition, row.offset);
    link.extend(
        view.iter().filter_map(|it| Some(format!("&{it}={}", encoded(request.query().get(it)?)))),
    );
    let size: usize = row.key.iter().chain(&row.value).map(|preview| preview.size).sum();
    html! {
        tr {
            td { a href=(link) data-expand aria-expanded="false" { (time(row.timestamp)) } }
            td .number { (row.partition) }
            td .number { (row.offset) }
            td .mono { (preview(row.key.as_ref())) }
            td .mono {
                @if let Some(state) = row.state { (ui::badge(Tone::Bad, state)) " " }
                (preview(row.value.as_ref()))
            }
            td .number.muted { (format::bytes(size as i64)) }
        }
    }
}

pub(super) fn time(timestamp: i64) -> String {
    if timestamp < 0 { "no timestamp".into() } else { format::time(timestamp) }
}

fn preview(preview: Option<&Preview>) -> Html {
    let Some(preview) = preview else { return html! { span .muted { "null" } } };
    let Preview { bytes, found, is_cut, .. } = preview;
    html! {
        @if let Some(format) = preview.format { (ui::badge(Tone::Neutral, format)) " " }
        @if !preview.is_start { "…" }
        @match text(bytes, *is_cut).filter(|_| !found.is_empty()) {
            Some(text) => { (marked(text, found.clone())) @if *is_cut { "…" } }
            None => (line(bytes, *is_cut)),
        }
    }
}

/// Bytes on one line.
pub(super) fn line(bytes: &[u8], is_cut: bool) -> Html {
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
pub(super) fn block(bytes: &[u8], as_hex: bool, search: &Filter) -> (Html, &'static str) {
    let start = &bytes[..bytes.len().min(MAX_TEXT_SIZE)];
    let is_cut = start.len() < bytes.len();
    let (shown, is_cut, form) = match text(start, is_cut).filter(|_| !as_hex) {
        None => {
            let dump = dump(&bytes[..bytes.len().min(MAX_HEX_SIZE)]);
            (html! { (dump) }, bytes.len() > MAX_HEX_SIZE, "Binary")
        }
        Some(text) => match indent(bytes, MAX_TEXT_SIZE) {
            None => (searched(text, search), is_cut, "Text"),
            Some(json) if json.len() <= MAX_TEXT_SIZE => return (tree(&json, search), "JSON"),
            Some(json) => (
                searched(&String::from_utf8_lossy(&json.as_bytes()[..MAX_TEXT_SIZE]), search),
                true,
                "JSON",
            ),
        },
    };
    let markup = html! {
        pre .code { "\n" (shown) }
        @if is_cut { p .muted { "Only the start is shown. Download it to see the rest." } }
    };
    (markup, form)
}

/// Indented JSON in colors. Its objects and arrays can be collapsed.
fn tree(json: &str, search: &Filter) -> Html {
    let mut markup = String::new();
    for line in json.lines() {
        let parts = Vec::from_iter(tokens(line));
        let content = html! {
            (&line[..line.len() - line.trim_start().len()])
            @for (index, token) in parts.iter().enumerate() {
                @let is_key = parts.get(index + 1) == Some(&":");
                @match *token {
                    ":" => " ",
                    "{" | "}" | "[" | "]" | "," => (token),
                    _ if is_key => span .key { (searched(token, search)) ":" },
                    _ if token.starts_with('"') => span .string { (searched(token, search)) },
                    _ => span .literal { (searched(token, search)) },
                }
            }
        };
        let content = content.into_string();
        markup.extend(match parts[..] {
            [.., "{" | "["] => ["<details open><summary>", &content, "</summary>"],
            ["}" | "]", ..] => ["<div>", &content, "</div></details>"],
            _ => ["<div>", &content, "</div>"],
        });
    }
    html! { .code.json { (Html::from_already_escaped(markup)) } }
}

/// A match in the unescaped form marks the whole text.
fn searched(text: &str, search: &Filter) -> Html {
    let found = search.find(text.as_bytes());
    marked(
        text,
        found.map_or(0..0, |it| if it.0.len() == text.len() { it.1 } else { 0..text.len() }),
    )
}

fn marked(text: &str, Range { start, end }: Range<usize>) -> Html {
    let end = end.min(text.len());
    html! {
        @match text.get(start..end).filter(|it| !it.is_empty()) {
            Some(found) => { (visible(&text[..start])) mark { (visible(found)) } (visible(&text[end..])) }
            None => (visible(text)),
        }
    }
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
            let (markup, form) = block(bytes, false, &Filter::default());
            assert_eq!(form, expected);
            let markup = markup.into_string();
            assert!(markup.len() < 2 * MAX_TEXT_SIZE && markup.contains("Only the start"));
        }
    }
}
