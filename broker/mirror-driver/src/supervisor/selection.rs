//! The topics and groups that a mirror's settings select.

use regex_lite::Regex;
use synod_client::cluster::Topic;
use synod_cluster::metadata::is_internal;
use synod_server::compile_name_regex;
use synod_wire::mirror::{MirrorSettings, split_patterns};

use super::Notes;

pub(crate) struct Selection {
    pub(super) topics: Patterns,
    pub(super) groups: Patterns,
}

#[derive(Default)]
pub(super) struct Patterns {
    /// The list as one expression: a group id can contain `,` and `!`.
    whole: Option<Regex>,
    included: Vec<Regex>,
    excluded: Vec<Regex>,
}

impl Selection {
    pub(crate) fn new(settings: &MirrorSettings) -> Result<Selection, String> {
        let compile = |what: &str, list: &Option<String>| {
            let invalid = |error| format!("the regular expression for {what} is invalid: {error}");
            list.as_deref().map_or(Ok(Patterns::default()), Patterns::new).map_err(invalid)
        };
        Ok(Selection {
            topics: compile("topics", &settings.topics)?,
            groups: compile("groups", &settings.groups)?,
        })
    }

    pub(super) fn has_topic(&self, topic: &Topic) -> bool {
        self.topics.decide(&topic.name).unwrap_or(!topic.name.starts_with("__"))
            && !is_of_broker(topic)
    }

    /// Whether an application's topic is left out only because its name begins with `__`.
    pub(super) fn skips_by_default(&self, topic: &Topic) -> bool {
        self.topics.decide(&topic.name).is_none() && !self.has_topic(topic) && !is_of_broker(topic)
    }

    pub(super) fn has_group(&self, id: &str) -> bool {
        self.groups.decide(id).unwrap_or(true)
    }
}

fn is_of_broker(topic: &Topic) -> bool {
    topic.is_internal || is_internal(&topic.name)
}

impl Patterns {
    fn new(list: &str) -> Result<Patterns, String> {
        let compile = |text| compile_name_regex(text).map_err(|error| error.to_string());
        let mut patterns = Patterns { whole: Some(compile(list)?), ..Patterns::default() };
        for item in split_patterns(list) {
            match item.strip_prefix('!') {
                Some(item) => patterns.excluded.push(compile(item)?),
                None => patterns.included.push(compile(item)?),
            }
        }
        Ok(patterns)
    }

    /// `None` if the default applies.
    fn decide(&self, name: &str) -> Option<bool> {
        let is_included =
            self.included.iter().chain(&self.whole).any(|pattern| pattern.is_match(name));
        if self.excluded.iter().any(|pattern| pattern.is_match(name)) {
            Some(false)
        } else {
            (is_included || !self.included.is_empty()).then_some(is_included)
        }
    }

    /// It gives only the number of an expression, because the status hides the list from some
    /// users.
    pub(super) fn warn_of_unused<'a>(
        &self,
        flag: &str,
        names: impl Iterator<Item = &'a str>,
        notes: &mut Notes,
    ) {
        let names = Vec::from_iter(names);
        for (number, pattern) in (1..).zip(&self.included) {
            if !names.iter().any(|name| pattern.is_match(name)) {
                notes.warn(flag, format!("expression {number} matches nothing at the source"));
            }
        }
    }
}

#[test]
fn commas_separate_expressions_and_an_exclamation_mark_excludes() {
    for (list, name, expected) in [
        ("billing, audit", "audit", Some(true)),
        ("billing,audit", "billing,audit", Some(true)),
        ("billing,audit", "other", Some(false)),
        ("a{1,2},[,(]b,(c,d)", "aa", Some(true)),
        ("a{1,2},[,(]b,c", "c", Some(true)),
        ("log.*,!log-debug|log-trace", "log-trace", Some(false)),
        ("!log.*", "orders", None),
    ] {
        assert_eq!(Patterns::new(list).unwrap().decide(name), expected, "{list}: {name}");
    }
}

#[test]
fn expression_that_matches_nothing_is_reported_by_its_number() {
    let mut notes = Notes::default();
    let patterns = Patterns::new("billing,typo,!audit").unwrap();
    patterns.warn_of_unused("--topics", ["billing"].into_iter(), &mut notes);
    assert_eq!(notes.warnings, ["--topics: expression 2 matches nothing at the source"]);
}
