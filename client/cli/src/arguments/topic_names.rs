//! Topic names on the command line: patterns, and suggestions for mistyped names.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::Duration;

use regex_lite::Regex;
use synod_client::admin::Admin;
use synod_client::cluster::Topic;
use synod_client::consumer::pattern::topic_regex;
use synod_client::{Cluster, Error};
use synod_wire::ErrorCode;
use tokio::time::timeout;

use crate::terminal::output::{Failure, complain};
use crate::terminal::prompt;

/// Longest time by which the search for a suggestion delays an error.
const SUGGESTION_TIME: Duration = Duration::from_secs(2);

/// Most edits between a mistyped name and its suggestion.
const MAX_EDITS: usize = 3;

/// Regular expressions, one of which must match the whole name of a topic.
pub(crate) struct Patterns {
    text: String,
    regex: Regex,
}

impl Patterns {
    pub(crate) fn new(patterns: &[impl AsRef<str>]) -> Result<Self, Failure> {
        let compile = |text: &str| {
            topic_regex(text).map_err(|error| {
                Failure::usage(format!(
                    "'{text}' is not a regular expression such as 'orders.*': {error}"
                ))
            })
        };
        // Each is compiled alone, so that an unbalanced parenthesis cannot escape the anchors.
        let patterns: Vec<_> = patterns.iter().map(AsRef::as_ref).collect();
        patterns.iter().try_for_each(|it| compile(it).map(drop))?;
        let text = patterns.join("|");
        Ok(Self { regex: compile(&text)?, text })
    }

    /// The patterns as one regular expression.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn is_match(&self, name: &str) -> bool {
        self.regex.is_match(name)
    }

    /// The names of the matching topics, in order. Internal topics never match.
    pub(crate) async fn matches(&self, cluster: &Cluster) -> Result<Vec<String>, Failure> {
        let metadata = cluster.retry(|| cluster.all_topics()).await?;
        let topics = metadata.topics().filter(|it| !it.is_internal && self.is_match(&it.name));
        Ok(topics.map(|it| it.name.to_string()).collect())
    }

    /// As [`Patterns::matches`], but fails if there are none.
    pub(crate) async fn some_matches(&self, cluster: &Cluster) -> Result<Vec<String>, Failure> {
        let names = self.matches(cluster).await?;
        if names.is_empty() { Err(self.no_match()) } else { Ok(names) }
    }

    pub(crate) fn no_match(&self) -> Failure {
        Failure::failed(format!(
            "no topic matches '{}'; a pattern is a regular expression for the whole name, such as \
             'orders.*'",
            self.text
        ))
    }
}

/// Shows the topics that a pattern has matched, and asks whether to `verb` them.
pub(crate) fn confirm(verb: &str, matches: &[String]) -> Result<(), Failure> {
    if !prompt::is_possible() {
        let names = matches.join(", ");
        return Err(Failure::usage(format!(
            "the pattern matches {names}; pass --yes to {verb} them"
        )));
    }
    let names: String = matches.iter().map(|name| format!("  {name}\n")).collect();
    let count = matches.len();
    prompt::confirm(false, &format!("Matching topics ({count}):\n{names}Really {verb} them?"))
}

/// The current state of a topic. The error for an unknown one has a suggestion.
pub(crate) async fn find(cluster: &Cluster, name: &str) -> Result<Arc<Topic>, Error> {
    let admin = Admin::new(cluster.clone());
    suggesting(cluster, name, admin.topic(name).await).await
}

/// Adds a suggestion to the result of a request, if it failed because the topic does not exist.
///
/// # Errors
/// The error of `result`.
pub async fn suggesting<T>(
    cluster: &Cluster,
    name: &str,
    result: Result<T, Error>,
) -> Result<T, Error> {
    // A secured cluster reports an unknown name as forbidden.
    const CODES: [ErrorCode; 3] = [
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::INVALID_TOPIC_EXCEPTION,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ];
    match result {
        Err(Error::Broker { code, context, mut message }) if CODES.contains(&code) => {
            if let Some(suggestion) = suggestion(cluster, name).await {
                message = format!("{}; {suggestion}", message.trim_end_matches('.')).into();
            }
            Err(Error::Broker { code, context, message })
        }
        other => other,
    }
}

/// Warns a user at a terminal of a probable typo, in a command that accepts an unknown topic.
pub(crate) async fn warn_if_mistyped(cluster: &Cluster, name: &str) {
    if io::stderr().is_terminal()
        && let Some(suggestion) = suggestion(cluster, name).await
    {
        complain(&format!("warning: topic {name} does not exist; {suggestion}"));
    }
}

/// What the user may have meant by `name`, if no topic has that name.
pub(crate) async fn suggestion(cluster: &Cluster, name: &str) -> Option<String> {
    if name.contains(['*', '?', '[', '|']) {
        return Some(
            "topic list, describe, alter, delete and consume take a pattern with --regex".into(),
        );
    }
    let metadata = timeout(SUGGESTION_TIME, cluster.all_topics()).await.ok()?.ok()?;
    did_you_mean(name, metadata.topics().map(|it| &*it.name))
}

/// Suggests the nearest of the `known` names, unless `name` is one of them or none is near.
pub(crate) fn did_you_mean<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    let known: BTreeSet<_> = known.collect();
    let typed = name.to_lowercase();
    let edits = |it: &str| strsim::osa_distance(&typed, &it.to_lowercase());
    let similar = known.iter().filter(|it| it.len().abs_diff(name.len()) <= MAX_EDITS);
    let (edits, nearest) = similar.map(|it| (edits(it), it)).min()?;
    let is_near = edits <= (name.len() / 3).min(MAX_EDITS);
    (is_near && !known.contains(name)).then(|| format!("did you mean {nearest}?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_suggested_and_only_for_an_unknown_one() {
        let suggest = |name| did_you_mean(name, ["a", "Orders", "orders", "payments"].into_iter());
        assert_eq!(suggest("paymnets").as_deref(), Some("did you mean payments?"));
        assert_eq!(suggest("PAYMENT").as_deref(), Some("did you mean payments?"));
        for name in ["orders", "b", "invoices", ""] {
            assert_eq!(suggest(name), None, "{name}");
        }
    }

    #[test]
    fn a_pattern_must_match_the_whole_name() {
        let patterns = Patterns::new(&["a|b", "log-.*"]).unwrap();
        assert!(["a", "b", "log-1"].iter().all(|name| patterns.is_match(name)));
        assert!(!["ab", "ba", "syslog-1"].iter().any(|name| patterns.is_match(name)));
        for bad in ["*", "a)|(b", "["] {
            assert!(matches!(Patterns::new(&[bad]), Err(Failure::Usage(_))), "{bad}");
        }
    }
}
