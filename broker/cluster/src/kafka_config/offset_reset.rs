//! The values of `share.auto.offset.reset`.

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

/// Parses an ISO 8601 duration as Java does, `PnDTnHnMn.nS`, but without signs.
fn duration_ms(text: &str) -> Option<u64> {
    let text = text.to_ascii_uppercase();
    let parts = text.strip_prefix('P').filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (days, time) = parts.split_once('T').unwrap_or((parts, ""));
    let time_units = [('H', 3_600_000), ('M', 60_000), ('S', 1000)];
    sum_ms(days, &[('D', 86_400_000)])?.checked_add(sum_ms(time, &time_units)?)
}

/// Adds up numbers with these units, which must come in order. Only seconds may have a fraction.
fn sum_ms(mut text: &str, units: &[(char, u64)]) -> Option<u64> {
    let mut sum = 0u64;
    for (unit, unit_ms) in units {
        let Some((number, rest)) = text.split_once(*unit) else { continue };
        let (whole, fraction) =
            number.split_once('.').filter(|_| *unit == 'S').unwrap_or((number, ""));
        let fraction = Some(fraction).filter(|it| it.len() <= 9)?;
        let fraction_ms = format!("0{fraction:0<9}").parse::<u64>().ok()? / 1_000_000;
        let whole_ms = whole.parse::<u64>().ok()?.checked_mul(*unit_ms)?;
        (sum, text) = (sum.checked_add(whole_ms)?.checked_add(fraction_ms)?, rest);
    }
    text.is_empty().then_some(sum)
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
        for text in ["", "P", "PT", "P1DT", "1H", "P1H", "PT-1S", "PT1M1H", "PT1.5H", "P1Y", huge] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
