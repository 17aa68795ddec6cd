//! Durations and sizes with units, such as `7d` and `1GiB`, as values of Kafka's settings.

use std::time::Duration;

use synod_wire::duration::{MILLISECOND, SECOND, parse_duration, parse_whole, require_unit};
use synod_wire::size::parse_size;

/// Converts a value with a unit to the plain number that Kafka's setting `name` takes: `7d` becomes
/// `604800000` for `retention.ms`, and `168` for `log.retention.hours`. The name gives the unit.
/// Every other value is returned unchanged, for the broker to validate.
///
/// # Errors
/// The unit does not fit the setting, or the result is not a whole number that fits 64 bits.
pub fn plain_setting_value(name: &str, value: &str) -> Result<String, String> {
    let text = value.trim();
    if !text.starts_with(|c: char| c.is_ascii_digit()) || text.parse::<f64>().is_ok() {
        return Ok(value.to_owned());
    }
    let number = match name.rsplit('.').next().unwrap_or_default() {
        "ms" => duration(text, MILLISECOND),
        "seconds" => duration(text, SECOND),
        "minutes" => duration(text, 60 * SECOND),
        "hours" => duration(text, 3600 * SECOND),
        _ if is_in_bytes(name) => parse_size(text).or(Err(
            "a size such as 65536, 64KiB or 1GiB (units: B, KB, MB, GB, KiB, MiB, GiB, TiB)",
        )),
        _ => return Ok(value.to_owned()),
    };
    number.map(|it| it.to_string()).map_err(|expected| format!("{name} takes {expected}"))
}

fn is_in_bytes(name: &str) -> bool {
    name.split('.').any(|word| word == "bytes")
        || [".buffer.size", ".throttled.rate", ".copy.rate"].iter().any(|it| name.ends_with(it))
}

/// A duration as a count of the setting's unit.
fn duration(text: &str, unit: Duration) -> Result<u64, &'static str> {
    const EXPECTED: &str =
        "a duration such as 90s, 12h or 7d (units: ms, s, m, h, d, w); -1 usually means unlimited";
    parse_duration(text, unit).filter(|it| it.as_millis() <= u64::MAX.into()).ok_or(EXPECTED)?;
    parse_whole(text, unit).ok_or("only whole multiples of the unit in its name")
}

/// Parses the value of a flag that sets a config in milliseconds.
pub(crate) fn parse_milliseconds(text: &str) -> Result<u32, String> {
    let ms = parse_whole(require_unit(text)?, MILLISECOND).and_then(|it| it.try_into().ok());
    ms.ok_or_else(|| "expected a duration such as 500ms, 30s or 5m".into())
}

/// Parses a time after which work is ended.
pub(crate) fn parse_time_limit(text: &str) -> Result<Duration, String> {
    let limit = parse_duration(require_unit(text)?, SECOND).filter(|it| *it >= MILLISECOND);
    let limit = limit.filter(|it| *it <= 86_400 * SECOND);
    limit.ok_or_else(|| "expected a duration from 1ms to 1d, such as 30s or 5m".into())
}

/// Parses the time to live of a lease, and returns its seconds.
pub(crate) fn parse_ttl(text: &str) -> Result<i64, String> {
    let seconds = parse_whole(require_unit(text)?, SECOND).and_then(|it| it.try_into().ok());
    let seconds = seconds.filter(|it| *it >= 2);
    seconds.ok_or_else(|| "expected at least 2 whole seconds, such as 30s or 5m".into())
}

/// Parses the argument `NAME=VALUE`. The value may be empty, and may have a unit.
pub(crate) fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => {
            Ok((name.to_owned(), plain_setting_value(name, value)?))
        }
        _ => Err("expected NAME=VALUE".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_with_a_unit_is_converted_to_the_unit_of_the_setting() {
        for (name, value, plain) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", " 2 w ", "1209600000"),
            ("retention.ms", "1.5d", "129600000"),
            ("segment.ms", "10m", "600000"),
            ("flush.ms", "1_000", "1000"),
            ("log.retention.hours", "7d", "168"),
            ("log.retention.hours", "1_000", "1000"),
            ("offsets.retention.minutes", "2h", "120"),
            ("sasl.login.refresh.buffer.seconds", "5min", "300"),
            ("segment.bytes", "1GiB", "1073741824"),
            ("max.message.bytes", "2mb", "2000000"),
            ("log.cleaner.io.max.bytes.per.second", "1MiB", "1048576"),
            ("synod.copy.rate", "10MB", "10000000"),
        ] {
            assert_eq!(plain_setting_value(name, value).as_deref(), Ok(plain), "{name}={value}");
        }
    }

    #[test]
    fn duration_that_can_end_work_needs_a_unit() {
        let errors = [
            parse_milliseconds("300").err(),
            parse_time_limit("300").err(),
            parse_ttl("300").err(),
        ];
        for error in errors {
            assert!(error.is_some_and(|it| it.ends_with("write 300ms, 300s or 300m")));
        }
        assert_eq!(["300s", "0"].map(parse_milliseconds), [Ok(300_000), Ok(0)]);
        assert_eq!(parse_time_limit("0.1s"), Ok(100 * MILLISECOND));
        assert_eq!(parse_ttl("5m"), Ok(300));
    }

    #[test]
    fn other_values_are_unchanged() {
        for (name, value) in [
            ("retention.ms", "-1"),
            ("retention.ms", "86400000"),
            ("retention.ms", ""),
            ("retention.ms", "soon"),
            ("log.cleaner.io.max.bytes.per.second", "1.0E8"),
            ("leader.replication.throttled.replicas", "0:1,1:2"),
            ("fence.lock", "7d"),
        ] {
            assert_eq!(plain_setting_value(name, value).as_deref(), Ok(value), "{name}={value}");
        }
    }

    #[test]
    fn a_wrong_unit_is_an_error() {
        for (name, value, expected) in [
            ("retention.ms", "1GiB", "retention.ms takes a duration"),
            ("retention.ms", "1M", "retention.ms takes a duration"),
            ("retention.ms", "99999999999999999d", "retention.ms takes a duration"),
            ("retention.bytes", "7d", "retention.bytes takes a size"),
            ("retention.bytes", "5m", "retention.bytes takes a size"),
            ("log.roll.hours", "90m", "log.roll.hours takes only whole multiples"),
        ] {
            let error = plain_setting_value(name, value).expect_err(value);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
