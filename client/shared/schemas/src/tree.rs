//! JSON that keeps the order of its members and all digits of its numbers.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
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
        let tree = serde_json::from_slice(&text).and_then(Tree::of);
        tree.map_err(|error| format!("invalid JSON: {error}"))
    }

    fn of(raw: &RawValue) -> serde_json::Result<Tree> {
        let text = raw.get();
        Ok(match text.as_bytes().first() {
            Some(b'n') => Tree::Null,
            Some(b't' | b'f') => Tree::Bool(text == "true"),
            Some(b'"') => Tree::String(serde_json::from_str(text)?),
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(text)?;
                Tree::Array(items.into_iter().map(Tree::of).collect::<Result<_, _>>()?)
            }
            Some(b'{') => {
                let Members(members) = serde_json::from_str(text)?;
                let members = members.into_iter().map(|(name, raw)| Ok((name, Tree::of(raw)?)));
                Tree::Object(members.collect::<serde_json::Result<_>>()?)
            }
            _ => Tree::Number(text.into()),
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

/// The members of an object in their order, with their values not yet parsed.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Members<'a>, A::Error> {
        let mut places = BTreeMap::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            let place = *places.entry(name.clone()).or_insert(self.0.len());
            match self.0.get_mut(place) {
                Some(member) => member.1 = value,
                None => self.0.push((name, value)),
            }
        }
        Ok(self)
    }
}
