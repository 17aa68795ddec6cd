//! Times on the command line.

use jiff::civil::DateTime;
use jiff::fmt::rfc2822;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

/// The forms that a time may have, for messages.
pub(crate) const FORMS: &str = "@SECONDS or @MILLISECONDS since 1970, -1h for an hour ago, \
     2026-01-31, or 2026-01-31T12:00:00 (UTC unless Z or +01:00 follows)";

/// Numbers from here on are ms since 1970 and no seconds: 1973 as the one, the year 5138 as the
/// other.
const FIRST_MILLIS: i64 = 100_000_000_000;

/// Numbers from here on are finer than ms.
const FIRST_MICROS: i64 = 1000 * FIRST_MILLIS;

/// Milliseconds since 1970 of any time that a command takes: seconds or ms since 1970 behind an
/// `@`, a time ago as `-1h`, a date, or a date and time; without a zone in UTC, as Kafka's tools
/// have it.
pub(crate) fn parse(text: &str) -> Result<i64, String> {
    since_1970(text, Timestamp::now())
        .ok_or_else(|| format!("'{text}' is not a valid time: expected {FORMS}"))
}

fn since_1970(text: &str, now: Timestamp) -> Option<i64> {
    let time = match text.strip_prefix('@') {
        Some(number) if is_count(number) => millis(number.parse().ok()?)?,
        rest => moment(rest.unwrap_or(text), now)?.as_millisecond(),
    };
    (time >= 0).then_some(time)
}

/// Eight digits are a date, and not some day of 1970.
fn is_count(text: &str) -> bool {
    !matches!(text.len(), 0 | 8) && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn millis(number: i64) -> Option<i64> {
    match number {
        ..FIRST_MILLIS => Some(number * 1000),
        FIRST_MILLIS..FIRST_MICROS => Some(number),
        _ => None,
    }
}

fn moment(text: &str, now: Timestamp) -> Option<Timestamp> {
    if text.starts_with('-') {
        let ago: Span = text.parse().ok()?;
        return Some(now.to_zoned_datetime(TimeZone::UTC).checked_add(ago).ok()?.timestamp());
    }
    let in_utc = || TimeZone::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    text.parse().ok().or_else(in_utc)
}

/// Milliseconds since 1970 of a date as HTTP writes it: `Sun, 06 Nov 1994 08:49:37 GMT`.
pub(crate) fn parse_http(text: &str) -> Option<i64> {
    rfc2822::DateTimeParser::new().parse_timestamp(text).ok().map(Timestamp::as_millisecond)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_dates_are_parsed() {
        assert_eq!(parse_http("Sun, 09 Sep 2001 01:46:40 GMT"), Some(1_000_000_000_000));
        for bad in ["", "Sun, ", "Sun, 09 Sep 2001 01:46:40", "Sun, 09 Foo 2001 01:46:40 GMT"] {
            assert_eq!(parse_http(bad), None, "{bad}");
        }
    }

    #[test]
    fn common_timestamp_formats_are_parsed() {
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T00:00:00Z", 951_782_400_000),
            ("2001-09-09T01:46:40Z", 1_000_000_000_000),
            ("2001-09-09T03:46:40.5+02:00", 1_000_000_000_500),
            ("2001-09-08 20:16:40.1234-05:30", 1_000_000_000_123),
            ("2001-09-09T01:46:40", 1_000_000_000_000),
            ("2001-09-09T01:46:40.000", 1_000_000_000_000),
            ("2001-09-09 01:46", 999_999_960_000),
            ("2001-09-09", 999_993_600_000),
            ("@2001-09-09", 999_993_600_000),
            ("20010909", 999_993_600_000),
            ("@20010909", 999_993_600_000),
            ("@0", 0),
            ("@17", 17_000),
            ("@1000000000", 1_000_000_000_000),
            ("@1000000000000", 1_000_000_000_000),
            ("@99999999999999", 99_999_999_999_999),
        ] {
            assert_eq!(parse(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn relative_time_is_subtracted_from_now() {
        let now = Timestamp::from_second(1_000_000_000).unwrap();
        let hour = 3_600_000;
        for (text, ago) in [
            ("-1h", hour),
            ("@-1h", hour),
            ("-90s", 90_000),
            ("-1h30m", hour + hour / 2),
            ("-2d", 48 * hour),
            ("-1w", 7 * 24 * hour),
            ("-PT1H", hour),
        ] {
            assert_eq!(since_1970(text, now), Some(1_000_000_000_000 - ago), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in [
            "",
            "yesterday",
            "01/02/2024",
            "2001-02-29T00:00:00Z",
            "2001-13-01",
            "2001-09-09T25:00:00Z",
            "2001-09-09T01:46:40+9:",
            "1000000000",
            "1h",
            "-5",
            "--1h",
            "-1h ago",
            "-99y",
            "@-1",
            "@",
            "@+5",
            "@20011309",
            "@1000000000000000",
            "@99999999999999999999",
            "1969-12-31",
            "1970-01-01T00:00:00+01:00",
            "2001-09-09T01:46:40.Z",
            "2001-09-09T01:+6:40Z",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
