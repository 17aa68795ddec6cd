//! Durations as people write them in flags, settings and record headers.
//!
//! ```
//! use synod_wire::duration::{SECOND, parse_duration, parse_whole};
//!
//! assert_eq!(parse_duration("1m30s", SECOND), Some(90 * SECOND));
//! assert_eq!(parse_duration("0.5", SECOND), Some(SECOND / 2));
//! assert_eq!(parse_whole("1.5h", SECOND), Some(5400));
//! ```

use std::time::Duration;

/// One millisecond.
pub const MILLISECOND: Duration = Duration::from_millis(1);

/// One second.
pub const SECOND: Duration = Duration::from_secs(1);

/// Parses one or more numbers with the units `ms`, `s`, `m` or `min`, `h`, `d` and `w`, or a single
/// number of `bare_unit`. A number may have a fraction, and underscores between its digits. Go's
/// smaller units and ISO 8601 durations such as `PT1H30M` are accepted too.
pub fn parse_duration(text: &str, bare_unit: Duration) -> Option<Duration> {
    let mut rest = text.trim();
    if let Some(iso) = rest.strip_prefix('P') {
        // Before the `T`, an `M` is a month, which has no fixed length.
        let (days, time) = iso.split_once('T').unwrap_or((iso, ""));
        let is_valid = (days.is_empty() || days.ends_with(['D', 'W']) && !days.contains('M'))
            && iso.ends_with(char::is_alphabetic);
        return parse_duration(&[days, time].concat().to_lowercase(), bare_unit)
            .filter(|_| is_valid);
    }
    if !rest.ends_with(char::is_alphabetic) {
        return scaled(rest, bare_unit);
    }
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let end = after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len());
        total = total.checked_add(scaled(number.trim(), unit(&after[..end])?)?)?;
        rest = &after[end..];
    }
    Some(total)
}

/// As [`parse_duration`], but returns a count of `unit`. `None` if that is not a whole number.
pub fn parse_whole(text: &str, unit: Duration) -> Option<u64> {
    let (nanos, unit) = (parse_duration(text, unit)?.as_nanos(), unit.as_nanos());
    nanos.checked_div(unit)?.try_into().ok().filter(|_| nanos.is_multiple_of(unit))
}

/// Whether the text is a number other than 0 without a unit.
pub fn lacks_unit(text: &str) -> bool {
    let is_bare = !text.trim().ends_with(char::is_alphabetic);
    is_bare && parse_duration(text, SECOND).is_some_and(|duration| !duration.is_zero())
}

/// Returns the text unless it [lacks a unit](lacks_unit). Only a limit on how long a command waits
/// goes without this check, because a wrong guess at its unit loses no data and repeats no job.
///
/// # Errors
/// It lacks one. The message suggests units.
pub fn require_unit(text: &str) -> Result<&str, String> {
    let number = text.trim();
    match lacks_unit(number) {
        true => Err(format!("a duration needs a unit: write {number}ms, {number}s or {number}m")),
        false => Ok(text),
    }
}

fn unit(name: &str) -> Option<Duration> {
    Some(match name {
        "ns" => Duration::from_nanos(1),
        "us" | "µs" => Duration::from_micros(1),
        "ms" => MILLISECOND,
        "s" => SECOND,
        "m" | "min" => 60 * SECOND,
        "h" => 3600 * SECOND,
        "d" => 86_400 * SECOND,
        "w" => 7 * 86_400 * SECOND,
        _ => return None,
    })
}

fn scaled(number: &str, unit: Duration) -> Option<Duration> {
    let number = number.replace('_', "");
    // Floating point would round a large whole number, such as Kafka's "unlimited".
    let nanos = match number.parse::<u128>() {
        Ok(count) => count.checked_mul(unit.as_nanos())?,
        Err(_) => {
            let count = number.parse::<f64>().ok().filter(|count| *count >= 0.0)?;
            // Rounding to microseconds removes the error of the binary fraction.
            ((count * unit.as_micros() as f64).round() as u128).checked_mul(1000)?
        }
    };
    let second = SECOND.as_nanos();
    Some(Duration::new((nanos / second).try_into().ok()?, (nanos % second) as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_parsed_exactly() {
        for (text, ms) in [
            ("0", 0),
            ("1_000", 1000),
            ("1e3", 1000),
            (" 2 w ", 1_209_600_000),
            ("1h 30min", 5_400_000),
            ("1d1m1s1ms", 86_461_001),
            ("365.1d", 31_544_640_000),
            (".25s", 250),
            ("9223372036854775807", i64::MAX as u64),
        ] {
            assert_eq!(parse_whole(text, MILLISECOND), Some(ms), "{text}");
        }
        assert_eq!(parse_whole("90s", 60 * SECOND), None);
    }

    #[test]
    fn only_a_number_other_than_zero_lacks_a_unit() {
        for text in ["300", " 30 ", "0.5", "1_000", "1e3"] {
            assert!(lacks_unit(text) && require_unit(text).is_err(), "{text}");
        }
        for text in ["0", "0.0", "300ms", "1h30m", "PT5M", "", "soon", "-1", "1h30"] {
            assert_eq!(require_unit(text), Ok(text));
        }
    }

    #[test]
    fn malformed_negative_and_huge_durations_are_rejected() {
        let huge = ["1e999", "1e30", "99999999999999999d", "18446744073709551615s1s"];
        let malformed =
            ["", "s", "_", "-1", "1h-1m", "1h30", "1M", "1y", "1,5s", "nan", "inf", "1é"];
        for text in huge.into_iter().chain(malformed) {
            assert_eq!(parse_duration(text, SECOND), None, "{text}");
        }
    }
}
