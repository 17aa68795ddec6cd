//! JSON that keeps the order of its members and all digits of its numbers.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::value::RawValue;

use crate::limits::JSON_DEPTH;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Tree {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Tree>),
    Object(Vec<(String, Tree)>),
}

impl Tree {
    /// Accepts comments, as Java's Avro does. The last of equally named members counts.
    pub(crate) fn parse(text: &str) -> Result<Tree, String> {
        let text = without_comments(text)?;
        let tree =
            serde_json::from_slice(&text).and_then(|raw: &RawValue| Tree::take(&mut raw.get()));
        tree.map_err(|error| format!("invalid JSON: {error}"))
    }

    /// Takes the value that `rest` begins with. The library has checked the syntax, but it would
    /// round numbers.
    fn take(rest: &mut &str) -> serde_json::Result<Tree> {
        Ok(match rest.as_bytes().first() {
            Some(b'"') => Tree::String(take_string(rest)?),
            Some(b'[') => {
                let mut items = Vec::new();
                while has_next(rest) {
                    items.push(Tree::take(rest)?);
                }
                Tree::Array(items)
            }
            Some(b'{') => {
                let mut members = Vec::new();
                while has_next(rest) {
                    let name = take_string(rest)?;
                    *rest = rest.trim_ascii_start()[":".len()..].trim_ascii_start();
                    members.push((name, Tree::take(rest)?));
                }
                Tree::Object(without_repeated_names(members))
            }
            _ => {
                let is_end = |byte: u8| matches!(byte, b',' | b']' | b'}' | ..=b' ');
                let word;
                (word, *rest) = rest.split_at(rest.bytes().position(is_end).unwrap_or(rest.len()));
                match word {
                    "null" => Tree::Null,
                    "true" | "false" => Tree::Bool(word == "true"),
                    digits => Tree::Number(digits.into()),
                }
            }
        })
    }

    /// A member that is not null.
    pub(crate) fn member(&self, name: &str) -> Option<&Tree> {
        self.member_or_null(name).filter(|value| **value != Tree::Null)
    }

    pub(crate) fn member_or_null(&self, name: &str) -> Option<&Tree> {
        self.members().iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// None unless it is an object.
    pub(crate) fn members(&self) -> &[(String, Tree)] {
        if let Tree::Object(members) = self { members } else { &[] }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Tree::String(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_array(&self) -> Option<&[Tree]> {
        if let Tree::Array(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Tree::Number(digits) = self { digits.parse().ok() } else { None }
    }

    /// What it is, for a message.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Tree::Null => "null",
            Tree::Bool(_) => "a boolean",
            Tree::Number(_) => "a number",
            Tree::String(_) => "a string",
            Tree::Array(_) => "an array",
            Tree::Object(_) => "an object",
        }
    }

    /// Sorts the members of all objects.
    pub(crate) fn sort(&mut self) {
        match self {
            Tree::Array(items) => items.iter_mut().for_each(Tree::sort),
            Tree::Object(members) => {
                members.sort_by(|left, right| left.0.cmp(&right.0));
                members.iter_mut().for_each(|(_, value)| value.sort());
            }
            _ => {}
        }
    }

    /// `indent` is set for one member or item on each line.
    fn write(&self, f: &mut fmt::Formatter<'_>, indent: Option<usize>) -> fmt::Result {
        let (open, close, children): (_, _, Vec<_>) = match self {
            Tree::Null => return f.write_str("null"),
            Tree::Bool(value) => return write!(f, "{value}"),
            Tree::Number(digits) => return f.write_str(digits),
            Tree::String(text) => return write_string(f, text),
            Tree::Array(items) => ('[', ']', items.iter().map(|item| (None, item)).collect()),
            Tree::Object(members) => {
                ('{', '}', members.iter().map(|(name, value)| (Some(name), value)).collect())
            }
        };
        let new_line = |f: &mut fmt::Formatter<'_>, indent: Option<usize>| match indent {
            Some(width) => write!(f, "\n{:width$}", ""),
            None => Ok(()),
        };
        let inner = indent.map(|width| width + 2);
        write!(f, "{open}")?;
        for (index, (name, value)) in children.iter().enumerate() {
            f.write_str(if index > 0 { "," } else { "" })?;
            new_line(f, inner)?;
            if let Some(name) = name {
                write_string(f, name)?;
                f.write_str(if indent.is_some() { ": " } else { ":" })?;
            }
            value.write(f, inner)?;
        }
        new_line(f, indent.filter(|_| !children.is_empty()))?;
        write!(f, "{close}")
    }
}

fn write_string(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_str(&serde_json::to_string(text).map_err(|_| fmt::Error)?)
}

/// Without white space, or indented with `{:#}`.
impl fmt::Display for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, f.alternate().then_some(0))
    }
}

impl From<&str> for Tree {
    fn from(text: &str) -> Tree {
        Tree::String(text.into())
    }
}

/// Replaces comments by spaces, so that errors keep their positions, and limits the nesting.
fn without_comments(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = text.as_bytes().to_vec();
    let mut depth = 0usize;
    let mut is_in_string = false;
    let mut at = 0;
    while at < bytes.len() {
        match (bytes[at], bytes.get(at + 1).copied()) {
            (b'\\', _) if is_in_string => at += 1,
            (b'"', _) => is_in_string = !is_in_string,
            _ if is_in_string => {}
            (b'[' | b'{', _) if depth == JSON_DEPTH => {
                return Err(format!("the JSON is nested more than {JSON_DEPTH} levels deep"));
            }
            (b'[' | b'{', _) => depth += 1,
            (b']' | b'}', _) => depth = depth.saturating_sub(1),
            (b'/', Some(second @ (b'/' | b'*'))) => {
                let closing = if second == b'/' { "\n" } else { "*/" };
                let length = text[at + 2..].find(closing).map(|length| length + closing.len());
                let end = length.map_or(bytes.len(), |length| at + 2 + length);
                let comment = bytes[at..end].iter_mut().filter(|byte| **byte != b'\n');
                comment.for_each(|byte| *byte = b' ');
                at = end - 1;
            }
            _ => {}
        }
        at += 1;
    }
    Ok(bytes)
}

/// Passes an opening bracket, a comma or a closing bracket, and tells whether an item follows.
fn has_next(rest: &mut &str) -> bool {
    let (mark, after) = rest.trim_ascii_start().split_at(1);
    *rest = after.trim_ascii_start();
    match mark {
        "[" | "{" if rest.starts_with([']', '}']) => has_next(rest),
        _ => !matches!(mark, "]" | "}"),
    }
}

fn take_string(rest: &mut &str) -> serde_json::Result<String> {
    let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
    let text = strings.next().transpose()?.unwrap_or_default();
    *rest = &rest[strings.byte_offset()..];
    Ok(text)
}

/// A name keeps its first place and its last value.
fn without_repeated_names(mut members: Vec<(String, Tree)>) -> Vec<(String, Tree)> {
    let mut order = Vec::from_iter(0..members.len());
    order.sort_by_key(|index| &members[*index].0);
    let mut repeated = BTreeSet::new();
    for [earlier, later] in order.array_windows().rev() {
        if members[*earlier].0 == members[*later].0 {
            members.swap(*earlier, *later);
            repeated.insert(*later);
        }
    }
    let mut indexes = 0..;
    members.retain(|_| indexes.next().is_some_and(|index| !repeated.contains(&index)));
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_order_and_digits_whatever_the_white_space() {
        let compact = r#"{"b":[[],{},[1.50,-1e400,true,null]],"a":"\"],ü\\","":{"c":false}}"#;
        let spaced = format!(" {:#} ", Tree::parse(compact).unwrap()).replace("[]", "[\t\r\n]");
        assert_eq!(Tree::parse(&spaced.replace("\":", "\" :")).unwrap().to_string(), compact);
        assert_eq!(Tree::parse(" 7 "), Ok(Tree::Number("7".into())));
    }

    #[test]
    fn repeated_name_keeps_its_first_place_and_its_last_value() {
        let tree = Tree::parse(r#"{"b":1,"a":2,"b":3,"c":4,"\u0062":5,"a":6}"#).unwrap();
        assert_eq!(tree.to_string(), r#"{"b":5,"a":6,"c":4}"#);
    }

    #[test]
    fn invalid_json_is_an_error() {
        for text in ["", "[", "[1,]", "{\"a\"}", "{1:2}", "\"\\ud800\"", "nul", "1 2", "[}"] {
            assert!(Tree::parse(text).unwrap_err().starts_with("invalid JSON"), "{text}");
        }
    }
}
