//! The values of `share.auto.offset.reset`.

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

/// Where a share group starts in a partition that is new to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this old.
    ByDuration {
        ms: u64,
    },
}

impl OffsetReset {
    /// Reads a value of the group config.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => Some(Self::ByDuration { ms: duration_ms(text.strip_prefix("by_duration:")?)? }),
        }
    }
}

/// An ISO 8601 duration that is not negative. As in Java, a day has 24 hours.
fn duration_ms(text: &str) -> Option<u64> {
    let span = SpanParser::new().parse_span(text).ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iso_8601_durations_are_parsed_and_anything_else_is_rejected() {
        for (text, ms) in
            [("PT1H", 3_600_000), ("P2D", 172_800_000), ("p1dt1m0.25s", 86_460_250), ("PT0S", 0)]
        {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        let huge = "P999999999999999D";
        for text in ["", "P", "PT", "P1DT", "1H", "P1H", "PT-1S", "PT1M1H", "P1Y", huge] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
