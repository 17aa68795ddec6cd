//! Chooses dead letters by their reason, key and time.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde::{Deserialize, Serialize};
use synod_client::consumer::ConsumerRecord;

use super::letter::reason;
use crate::arguments::time;

/// A dead letter must meet all conditions. The progress of a redrive stores this type, so neither
/// the names of its fields nor their meaning may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
pub(super) struct LetterFilter {
    /// Take only dead letters whose reason contains this text, in any case
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// Take only dead letters with exactly this key
    #[arg(short, long, value_name = "KEY")]
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// Take only jobs that died at or after this time, such as -1h or 2026-01-31T12:00:00
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<i64>,
    /// Take only jobs that died before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<i64>,
}

impl LetterFilter {
    pub(super) fn is_empty(&self) -> bool {
        *self == LetterFilter::default()
    }

    pub(super) fn matches(&self, letter: &ConsumerRecord) -> bool {
        let has_reason = |text: &String| {
            reason(letter).is_some_and(|it| it.to_lowercase().contains(&text.to_lowercase()))
        };
        self.since.is_none_or(|since| letter.timestamp >= since)
            && self.until.is_none_or(|until| letter.timestamp < until)
            && self.key.as_ref().is_none_or(|key| letter.key.as_deref() == Some(key.as_bytes()))
            && self.reason.as_ref().is_none_or(has_reason)
    }
}
