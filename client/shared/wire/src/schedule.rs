//! The record headers of scheduled delivery, which Synod obeys on topics with `schedule.target`.
//!
//! ```
//! use synod_wire::schedule::{parse_delay, parse_time};
//!
//! assert_eq!(parse_delay("1h30m"), Some(5_400_000));
//! assert_eq!(parse_time("2001-09-09T03:46:40+02:00"), Some(1_000_000_000_000));
//! assert_eq!(parse_time("1000000000000"), Some(1_000_000_000_000));
//! ```

use crate::duration::{MILLISECOND, parse_duration, parse_whole};

/// The topic setting that names the topic to which due records are appended.
pub const TARGET: &str = "schedule.target";

/// The header with the time at which a record is due. See [`parse_time`].
pub const DELIVER_AT: &str = "synod-deliver-at";

/// The header with the time from a record's append until it is due. See [`parse_delay`].
pub const DELAY: &str = "synod-delay";

/// The header by which a later record of the same partition replaces or cancels a pending one.
pub const SCHEDULE_ID: &str = "synod-schedule-id";

/// Begins a schedule id that names a pending record by its position, whatever its own id is.
const POSITION_PREFIX: &str = "synod-position:";

/// The schedule id that replaces or cancels the record with this offset and due time. The time
/// keeps it from matching another record in a topic that was copied with other offsets.
///
/// ```
/// use synod_wire::schedule::{parse_position_id, position_id};
/// assert_eq!(parse_position_id(position_id(7, 1000).as_bytes()), Some((7, 1000)));
/// ```
pub fn position_id(offset: u64, due_ms: u64) -> String {
    format!("{POSITION_PREFIX}{offset}:{due_ms}")
}

/// The inverse of [`position_id`].
pub fn parse_position_id(id: &[u8]) -> Option<(u64, u64)> {
    let position = str::from_utf8(id.strip_prefix(POSITION_PREFIX.as_bytes())?).ok()?;
    let (offset, due_ms) = position.split_once(':')?;
    offset.parse().ok().zip(due_ms.parse().ok())
}

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// The milliseconds of one or more whole numbers with the units `ms`, `s`, `m`, `h`, `d` or `w`.
pub fn parse_delay(text: &str) -> Option<i64> {
    let text = text.trim();
    let has_unit = text.ends_with(char::is_alphabetic) || text == "0";
    let is_valid = has_unit && text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let is_newer = text.starts_with('P') || text.contains("us") || text.contains("ns");
    parse_whole(text, MILLISECOND).filter(|_| is_valid && !is_newer)?.try_into().ok()
}

/// The Unix time in milliseconds of a number of milliseconds, or of an ISO 8601 date and time with
/// `Z` or a UTC offset. Fractions of a millisecond are rounded up.
///
/// A date library would read some stored headers differently, such as those with a leap second or
/// with more than nine fractional digits.
pub fn parse_time(text: &str) -> Option<i64> {
    let text = text.trim();
    let Some((date, time)) = text.split_once(['T', 't', ' ']) else { return number(text) };
    let (time, zone) = split_while(time, |c| !matches!(c, 'Z' | 'z' | '+' | '-'));
    let offset = match zone.split_at_checked(1)? {
        ("Z" | "z", "") => 0,
        ("+", offset) => time_of_day(offset)?,
        ("-", offset) => -time_of_day(offset)?,
        _ => return None,
    };
    Some(days_since_1970(date)? * DAY + time_of_day(time)? - offset)
}

/// As [`parse_delay`], with the forms that brokers accept from cluster version 8: fractions, which
/// are rounded up, ISO 8601 (`PT30S`), and negative durations, which count as zero.
///
/// ```
/// assert_eq!(synod_wire::schedule::parse_any_delay("PT1M0.5S"), Some(60_500));
/// ```
pub fn parse_any_delay(text: &str) -> Option<i64> {
    parse_delay(text).or_else(|| {
        let text = text.trim();
        // Java prints a sign before each number, as in `PT-1M-30S`.
        let is_negative = text.trim_start_matches(['P', 'T']).starts_with('-');
        let magnitude = if is_negative { &text.replace('-', "") } else { text };
        let duration = parse_duration(magnitude, MILLISECOND);
        let nanos = duration.filter(|_| text.ends_with(char::is_alphabetic))?.as_nanos();
        if is_negative { Some(0) } else { nanos.div_ceil(1_000_000).try_into().ok() }
    })
}

/// As [`parse_time`], with the forms that brokers accept from cluster version 8: milliseconds with
/// a fraction, a space before the offset, `UTC` for `Z`, and the name of a zone after the offset.
///
/// ```
/// use synod_wire::schedule::parse_any_time;
///
/// assert_eq!(parse_any_time("1970-01-01T01:00+01:00[Europe/Paris]"), Some(0));
/// ```
pub fn parse_any_time(text: &str) -> Option<i64> {
    parse_time(text).or_else(|| {
        let text = text.trim();
        if let Some((whole, fraction)) = text.split_once('.')
            && let Some((whole, fraction)) = number(whole).zip(number(fraction))
        {
            return whole.checked_add((fraction > 0).into());
        }
        let unnamed = text.strip_suffix(']').and_then(|it| it.split_once('['));
        let text = unnamed.map_or(text, |(time, _)| time);
        match text.splitn(4, ' ').collect::<Vec<_>>()[..] {
            [date, time, "UTC"] => parse_time(&format!("{date} {time}Z")),
            [date, time, offset, ..] => parse_time(&format!("{date} {time}{offset}")),
            _ => parse_time(text),
        }
    })
}

/// `YYYY-MM-DD` or `YYYYMMDD`.
fn days_since_1970(mut date: &str) -> Option<i64> {
    let year = field(&mut date, "", 4)?;
    let (month, day) = (field(&mut date, "-", 2)?, field(&mut date, "-", 2)?);
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let lengths = [31, 28 + i64::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let (length, before) = lengths.get(..usize::try_from(month).ok()?)?.split_last()?;
    let leap_days = |year: i64| year / 4 - year / 100 + year / 400;
    let years = (year - 1970) * 365 + leap_days(year - 1) - leap_days(1969);
    (date.is_empty() && (1..=*length).contains(&day))
        .then(|| years + before.iter().sum::<i64>() + day - 1)
}

/// `hh[:mm[:ss[.fraction]]]`, with or without colons, in milliseconds.
fn time_of_day(mut time: &str) -> Option<i64> {
    let mut total = 0;
    for (separator, scale, max) in [("", HOUR, 23), (":", MINUTE, 59), (":", 1000, 60)] {
        total += field(&mut time, separator, 2).filter(|count| *count <= max)? * scale;
        if time.is_empty() {
            return Some(total);
        }
    }
    let fraction = time.strip_prefix(['.', ',']).filter(|digits| digits.len() <= 18)?;
    let (count, scale) = (i128::from(number(fraction)?), 10i128.pow(fraction.len() as u32));
    Some(total + i64::try_from((count * 1000 + scale - 1) / scale).ok()?)
}

/// Takes a number of `width` digits from the start of `text`, after an optional separator.
fn field(text: &mut &str, separator: &str, width: usize) -> Option<i64> {
    let (digits, rest) = text.strip_prefix(separator).unwrap_or(text).split_at_checked(width)?;
    *text = rest;
    number(digits)
}

fn number(digits: &str) -> Option<i64> {
    digits.parse().ok().filter(|_| !digits.starts_with(['+', '-']))
}

fn split_while(text: &str, is_part: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !is_part(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_need_whole_numbers_with_units() {
        for (text, ms) in [("0", 0), ("250ms", 250), (" 30s", 30_000), ("1w1d2min", 691_320_000)] {
            assert_eq!(parse_delay(text), Some(ms), "{text}");
        }
        for text in ["", "30", "s", "-1s", "+1s", "1.5h", "1h30", "1y", "9223372036854775807s", "é"]
        {
            assert_eq!(parse_delay(text), None, "{text}");
        }
    }

    #[test]
    fn forms_that_standard_libraries_print_are_accepted() {
        for (text, ms) in [
            ("PT30S", 30_000),
            ("P1DT2H", 93_600_000),
            ("PT-1M-30S", 0),
            ("59.999s", 59_999),
            ("1m0.0001s", 60_001),
            ("250µs", 1),
            ("-1s", 0),
        ] {
            assert_eq!(parse_any_delay(text), Some(ms), "{text}");
        }
        for text in ["", "30", "-30", "P", "PT", "P1M", "P1Y", "PT30", "1h-1m", "-", "é"] {
            assert_eq!(parse_any_delay(text), None, "{text}");
        }
        for text in [
            "2001-09-09T03:46:40+02:00[Europe/Paris]",
            "2001-09-09 03:46:40 +0200",
            "2001-09-09 03:46:40 +0200 CEST m=+0.1",
            "2001-09-09 01:46:40 UTC",
            "1000000000000.0",
            "999999999999.25",
        ] {
            assert_eq!(parse_any_time(text), Some(1_000_000_000_000), "{text}");
        }
        for text in ["2001-09-09T03:46:40[Europe/Paris]", "2001-09-09 03:46:40 CEST", "1.", "]"] {
            assert_eq!(parse_any_time(text), None, "{text}");
        }
    }

    #[test]
    fn times_are_milliseconds_or_iso_8601_with_a_zone() {
        for (text, ms) in [
            ("0", 0),
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T00:00Z", 951_782_400_000),
            ("2100-03-01T00:00:00+00", 4_107_542_400_000),
            ("2001-09-08 20:16:40.5-05:30", 1_000_000_000_500),
            ("20010909T034640+0200", 1_000_000_000_000),
            ("2001-09-09T01:46:40.123000001Z", 1_000_000_000_124),
        ] {
            assert_eq!(parse_time(text), Some(ms), "{text}");
        }
        for text in [
            "",
            "-1",
            "1e12",
            "99999999999999999999",
            "tomorrow",
            "2001-09-09",
            "2001-09-09T01:46:40",
            "2001-02-29T00:00:00Z",
            "2001-00-01T00:00:00Z",
            "2001-13-01T00:00:00Z",
            "2001-09-09T24:00:00Z",
            "2001-09-09T01:46:40.Z",
            "2001-09-09T01:46:40Zulu",
            "2001-09-09T0é:46:40Z",
        ] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }
}
