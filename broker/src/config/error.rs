//! Configuration errors. Each message is one line that includes the remedy.

use super::layers::Source;
use std::fmt;

/// Every problem found in one pass over all layers; at least one.
#[derive(Debug)]
pub struct ConfigError {
    /// The problems, in the order of the layers.
    pub problems: Vec<Problem>,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The file or a variable cannot be read.
    Unreadable {
        /// What cannot be read.
        what: String,
        /// The system's words.
        reason: String,
    },
    /// The file is not TOML.
    Syntax {
        /// Where.
        at: Source,
        /// What the parser says.
        reason: String,
    },
    /// No setting has this key.
    UnknownKey {
        /// Where it stands.
        at: Source,
        /// The key as written.
        key: String,
        /// The nearest known key, when one is near.
        nearest: Option<String>,
    },
    /// A value that its setting cannot take.
    BadValue {
        /// Where it stands.
        at: Source,
        /// The setting's key.
        key: String,
        /// The value as written, escaped and cut.
        value: String,
        /// What would do.
        expected: String,
    },
    /// A duration that is a number without a unit.
    MissingUnit {
        /// Where it stands.
        at: Source,
        /// The setting's key.
        key: String,
        /// The number.
        value: String,
        /// The name of the likely unit.
        unit: &'static str,
        /// The corrected line, variable or flag.
        line: String,
    },
    /// A value under `[topic_defaults]` that the topic setting cannot take.
    BadTopicDefault {
        /// Where it stands.
        at: Source,
        /// The words that a Kafka tool would get; they name setting, value and what is expected.
        reason: String,
    },
    /// Ports that are weaker than the strictest listener. The text has the remedies.
    OpenPorts(String),
    /// A key of Kafka's that cannot be applied.
    KafkaKey {
        /// Where it stands.
        at: Source,
        /// The key.
        key: String,
        /// Why not, and what to do.
        reason: String,
    },
}

/// Longest value that a problem quotes, in characters.
const QUOTED_LENGTH: usize = 80;

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Unreadable { what, reason } => write!(f, "cannot read {what}: {reason}"),
            Problem::Syntax { at, reason } => write!(f, "{at}: not valid TOML: {reason}"),
            Problem::UnknownKey { at, key, nearest: Some(nearest) } => {
                write!(f, "{at}: unknown key {key:?}; did you mean {nearest:?}?")
            }
            Problem::UnknownKey { at, key, nearest: None } => write!(
                f,
                "{at}: unknown key {key:?}; `synod config show-default` lists all settings"
            ),
            Problem::BadValue { at, key, value, expected } => {
                write!(f, "{at}: {key} = {value:?}: expected {expected}")
            }
            Problem::MissingUnit { at, key, value, unit, line } => write!(
                f,
                "{at}: {key} = {value} needs a unit (ms, s, m, h, d or w); if you mean {unit}, \
                 write: {line}"
            ),
            Problem::BadTopicDefault { at, reason } => write!(f, "{at}: topic_defaults: {reason}"),
            Problem::OpenPorts(text) => f.write_str(text),
            Problem::KafkaKey { at, key, reason } => write!(f, "{at}: Kafka's {key}: {reason}"),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().enumerate() {
            let line = if index == 0 { "" } else { "\n" };
            write!(f, "{line}{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}

/// A value as a problem shows it: of bounded length; `{:?}` escapes it.
pub(super) fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTED_LENGTH) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The known key nearest to `wrong`, if one is near enough to be what was meant.
pub(super) fn nearest<'a>(wrong: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wrong = wrong.to_ascii_lowercase().replace('-', "_");
    let wrong_leaf = leaf(&wrong);
    // A key with another unit is another setting: retention.bytes does not replace retention.days.
    let unit = |key: &str| key.rsplit(['.', '_']).next().unwrap_or_default().to_owned();
    let known = known.filter(|key| {
        !["ms", "minutes", "hours", "bytes"].contains(&&*unit(key))
            || edit_distance(&unit(&wrong), &unit(key)) <= 1
    });
    let scored = known.map(|key| {
        // The right name in the wrong section, or in none, is one step away.
        let whole = edit_distance(&wrong, key);
        let no_section = edit_distance(&wrong, leaf(key)) + 1;
        let other_section = edit_distance(wrong_leaf, leaf(key)) + 1;
        // Of two sections with that name, the one that begins alike.
        let alike = key.bytes().zip(wrong.bytes()).take_while(|(a, b)| a == b).count();
        (whole.min(no_section).min(other_section), std::cmp::Reverse(alike), key)
    });
    let (distance, _, key) = scored.min()?;
    let tolerance = (wrong_leaf.chars().count() / 3).max(2);
    (distance <= tolerance).then_some(key)
}

fn leaf(key: &str) -> &str {
    // Kafka's own names contain dots, so only the first part can be a section.
    key.split_once('.').map_or(key, |(_, leaf)| leaf)
}

/// Insertions, deletions, substitutions and swaps of neighbours that turn `a` into `b`.
pub(super) fn edit_distance(a: &str, b: &str) -> usize {
    strsim::osa_distance(&a.chars().take(64).collect::<String>(), b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_counts_the_four_edits() {
        for (a, b, distance) in [
            ("listen", "listen", 0),
            ("lsiten", "listen", 1),
            ("isten", "listen", 1),
            ("listten", "listen", 1),
            ("lixten", "listen", 1),
            ("", "abc", 3),
            ("kitten", "sitting", 3),
        ] {
            assert_eq!(edit_distance(a, b), distance, "{a} {b}");
        }
    }

    #[test]
    fn nearest_key_is_near_or_none() {
        let known = ["listen", "peer_listen", "limits.frame_size", "topic_defaults.retention.ms"];
        let find = |wrong| nearest(wrong, known.into_iter());
        assert_eq!(find("lisen"), Some("listen"));
        assert_eq!(find("peer-listen"), Some("peer_listen"));
        assert_eq!(find("frame_size"), Some("limits.frame_size"));
        assert_eq!(find("limit.frame_sise"), Some("limits.frame_size"));
        assert_eq!(find("retention.ms"), Some("topic_defaults.retention.ms"));
        assert_eq!(find("zookeeper_connect"), None);
    }
}
