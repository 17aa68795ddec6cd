//! Topic subscription by regular expression.

use std::collections::BTreeSet;
use std::sync::Arc;

use regex_lite::Regex;
use synod_wire::re2;
use tokio::time::Instant;

use super::fetching::Outcome;
use super::{Consumer, GroupProtocol};
use crate::cluster::Metadata;
use crate::{Cluster, Error};

/// A subscription to all topics whose names match.
pub(super) struct Pattern {
    regex: Regex,
    matched: BTreeSet<Arc<str>>,
    /// When to list the topics next; `None` while that request is in flight.
    look_at: Option<Instant>,
}

impl Pattern {
    /// The matching topics, excluding internal ones.
    fn matching(&self, metadata: &Metadata) -> BTreeSet<Arc<str>> {
        let wanted = metadata.topics().filter(|topic| !topic.is_internal);
        let wanted = wanted.filter(|topic| self.regex.is_match(&topic.name));
        wanted.map(|topic| topic.name.clone()).collect()
    }
}

/// Compiles an expression for whole topic names, in the syntax of `regex-lite` or else of RE2.
pub fn topic_regex(pattern: &str) -> Result<Regex, regex_lite::Error> {
    // Compile it unanchored first, so that an unbalanced parenthesis cannot escape the anchors.
    let alone = Regex::new(pattern).or_else(|_| Regex::new(&re2::for_topics(pattern)))?;
    Regex::new(&format!("^(?:{alone})$"))
}

impl Consumer {
    /// As [`Consumer::subscribe`], for all topics whose whole names match a regular expression.
    /// Created and deleted topics are detected within `metadata_max_age`. With the consumer
    /// protocol, the coordinator matches the expression (RE2 syntax) and detects them.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// consumer.subscribe_pattern("orders-[a-z]{2}").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] without a group or for a malformed expression, or the error of the
    /// metadata request. The subscription is then unchanged.
    pub async fn subscribe_pattern(&mut self, pattern: &str) -> Result<(), Error> {
        let regex =
            topic_regex(pattern).map_err(|error| Error::config(format!("'{pattern}': {error}")))?;
        if self.config.group.as_ref().is_some_and(|it| it.protocol == GroupProtocol::Consumer) {
            return self.subscribe_to(BTreeSet::new(), Some(pattern.into()));
        }
        let metadata = self.cluster.all_topics().await?;
        let mut pattern = Pattern { regex, matched: BTreeSet::new(), look_at: None };
        pattern.matched = pattern.matching(&metadata);
        pattern.look_at = Some(next_look(&self.cluster));
        self.subscribe_to(pattern.matched.clone(), None)?;
        self.pattern = Some(pattern);
        Ok(())
    }

    /// Starts listing the topics if that is due; otherwise returns when it is due.
    pub(super) fn look_for_topics(&mut self, now: Instant) -> Option<Instant> {
        let pattern = self.pattern.as_mut()?;
        let at = pattern.look_at?;
        if now < at {
            return Some(at);
        }
        pattern.look_at = None;
        let cluster = self.cluster.clone();
        self.in_flight.spawn(async move { Outcome::Listed(cluster.all_topics().await) });
        None
    }

    /// Handles the result of a topic listing, and updates the subscription if the matches changed.
    pub(super) fn handle_listed(&mut self, listed: Result<Arc<Metadata>, Error>) {
        let Some(pattern) = &mut self.pattern else { return };
        pattern.look_at = Some(next_look(&self.cluster));
        let matched = match listed {
            Ok(metadata) => pattern.matching(&metadata),
            Err(error) => {
                return tracing::debug!(
                    %error,
                    "cannot refresh the topics of the pattern subscription"
                );
            }
        };
        if matched != pattern.matched {
            pattern.matched.clone_from(&matched);
            if let Err(error) = self.subscribe_to(matched, None) {
                // It was subscribed before, so there is a group.
                tracing::error!(%error, "cannot update the pattern subscription");
            }
        }
    }
}

fn next_look(cluster: &Cluster) -> Instant {
    Instant::now() + cluster.config().metadata_max_age
}
