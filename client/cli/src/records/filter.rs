//! Conditions on a record's key, headers and value.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memmem::Finder;
use regex_lite::{Regex, RegexBuilder};
use synod_client::consumer::ConsumerRecord;

use super::json_path::JsonPath;
use super::json_text::unescaped;

/// Bytes of a compiled regular expression. Matching takes time in proportion to it.
const MAX_REGEX_SIZE: usize = 16 << 10;

/// Bytes at the start of a key or value that a regular expression is applied to.
const MAX_REGEX_INPUT: usize = 1 << 20;

/// Conditions that a record must all meet.
#[derive(Debug, Clone, Default)]
pub struct Filter(Vec<Condition>);

#[derive(Debug, Clone)]
enum Condition {
    Key(String),
    Header(String, Option<String>),
    Contains(Box<Finder<'static>>),
    Regex(Regex),
    Path(JsonPath),
}

impl Filter {
    /// The kinds of conditions, from the cheapest to the most expensive.
    pub const KINDS: [&str; 5] = ["key", "header", "contains", "path", "regex"];

    /// Adds a condition of one of the [`KINDS`](Self::KINDS).
    ///
    /// # Errors
    /// Why the condition is invalid.
    pub fn add(&mut self, kind: &str, text: &str) -> Result<(), String> {
        self.0.push(match (kind, text.split_once('=')) {
            ("key", _) => Condition::Key(text.into()),
            ("header", Some((name, value))) => Condition::Header(name.into(), Some(value.into())),
            ("header", None) => Condition::Header(text.into(), None),
            ("contains", _) => Condition::Contains(Finder::new(text).into_owned().into()),
            ("path", _) => Condition::Path(JsonPath::parse(text)?),
            ("regex", _) => {
                let regex = RegexBuilder::new(text).size_limit(MAX_REGEX_SIZE).build();
                Condition::Regex(regex.map_err(|it| format!("invalid regular expression: {it}"))?)
            }
            _ => return Err(format!("unknown kind of filter '{kind}'")),
        });
        Ok(())
    }

    /// Whether every record matches.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether matching takes much longer than fetching.
    pub fn is_slow(&self) -> bool {
        self.0.iter().any(|it| matches!(it, Condition::Regex(_) | Condition::Path(_)))
    }

    /// Whether the record meets all conditions.
    pub fn matches(&self, record: &ConsumerRecord) -> bool {
        self.0.iter().all(|condition| condition.matches(record))
    }

    /// Where a searched text or pattern is in these bytes, or else in their unescaped form.
    pub fn find<'a>(&self, bytes: &'a [u8]) -> Option<(Cow<'a, [u8]>, Range<usize>)> {
        self.0.iter().find_map(|it| it.find(bytes))
    }

    /// Drops the records that do not match.
    pub fn retain(&self, records: &mut Vec<ConsumerRecord>) {
        records.retain(|record| self.matches(record));
    }
}

impl Condition {
    fn find<'a>(&self, bytes: &'a [u8]) -> Option<(Cow<'a, [u8]>, Range<usize>)> {
        let within = |bytes: &[u8]| match self {
            Self::Contains(finder) => finder.find(bytes).map(|at| at..at + finder.needle().len()),
            Self::Regex(regex) => {
                let text = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_REGEX_INPUT)]);
                // Replacement characters shift the positions.
                regex
                    .find(&text)
                    .map(|it| if matches!(text, Cow::Owned(_)) { 0..0 } else { it.range() })
            }
            _ => None,
        };
        match (within(bytes), self) {
            (Some(range), _) => Some((bytes.into(), range)),
            // No serializer escapes these.
            (_, Self::Contains(it)) if it.needle().iter().all(u8::is_ascii_alphanumeric) => None,
            _ => {
                let text = unescaped(bytes)?.into_bytes();
                within(&text).map(|range| (text.into(), range))
            }
        }
    }

    fn matches(&self, record: &ConsumerRecord) -> bool {
        let mut contents = record.value.iter().chain(&record.key);
        match self {
            Self::Key(key) => record.key.as_deref() == Some(key.as_bytes()),
            Self::Header(wanted, value) => record.headers.iter().any(|(name, actual)| {
                let is_equal = |value: &String| actual.as_deref() == Some(value.as_bytes());
                **name == **wanted && value.as_ref().is_none_or(is_equal)
            }),
            Self::Contains(_) => {
                let headers = record.headers.iter().flat_map(|(_, value)| value);
                contents.chain(headers).any(|bytes| self.find(bytes).is_some())
            }
            Self::Regex(_) => contents.any(|bytes| self.find(bytes).is_some()),
            Self::Path(path) => record.value.as_ref().is_some_and(|value| path.matches(value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::fixtures::record;

    #[test]
    fn a_record_must_meet_every_condition() {
        let mut record = record("t", 0, 0, Some("user-1"), Some(r#"{"total": 12}"#));
        record.headers = vec![("trace".into(), Some("a=b".into())), ("null".into(), None)];
        for (conditions, expected) in [
            (&[("key", "user-1"), ("path", "$.total > 10")][..], true),
            (&[("key", "user-1"), ("path", "$.total > 12")], false),
            (&[("key", "user")], false),
            (&[("header", "null"), ("header", "trace=a=b")], true),
            (&[("header", "null=")], false),
            (&[("contains", "total"), ("contains", "r-1"), ("contains", "a=b")], true),
            (&[("contains", "Total")], false),
            (&[("regex", r"(?i)TOTAL.*\d{2}"), ("regex", r"^user-\d$")], true),
            (&[("regex", r"\d{3}")], false),
        ] {
            let mut filter = Filter::default();
            conditions.iter().for_each(|(kind, text)| filter.add(kind, text).unwrap());
            assert_eq!(filter.matches(&record), expected, "{conditions:?}");
        }
    }

    #[test]
    fn text_is_found_in_json_that_escapes_it() {
        let record = record(
            "t",
            0,
            0,
            None,
            Some(r#"["M\u00FCller \ud83d\ude00 a\/b", "\\u00e9 \ud83d\é"]\"#),
        );
        for (text, expected) in [("Müller 😀 a/b", true), ("u00FC", true), ("é ", false)] {
            for kind in ["contains", "regex"] {
                let mut filter = Filter::default();
                filter.add(kind, text).unwrap();
                assert_eq!(filter.matches(&record), expected, "{kind} {text}");
            }
        }
    }

    #[test]
    fn malformed_and_huge_regular_expressions_are_errors() {
        for regex in ["(", "(a{100}){100}"] {
            assert!(Filter::default().add("regex", regex).is_err(), "{regex}");
        }
    }
}
