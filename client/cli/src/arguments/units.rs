//! Durations and sizes with units, such as `7d` and `1GiB`, as values of Kafka's settings.

use std::time::Duration;

use synod_wire::duration::{MILLISECOND, SECOND, parse_duration, parse_whole};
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

/// The value of a flag whose bare number means milliseconds. In the HTTP and SQS APIs the same
/// number means seconds.
#[derive(Clone, Debug)]
pub(crate) struct Milliseconds {
    pub(crate) count: u32,
    has_unit: bool,
}

impl Milliseconds {
    /// A smaller number without a unit was probably meant as seconds.
    const PLAUSIBLE_COUNT: u32 = 10_000;

    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let count = plain_setting_value("ms", text).ok().and_then(|ms| ms.parse().ok());
        let count = count.ok_or("expected a duration such as 500ms, 30s or 5m")?;
        Ok(Milliseconds { count, has_unit: text.contains(char::is_alphabetic) })
    }

    pub(crate) fn warning(&self, flag: &str) -> Option<String> {
        let Milliseconds { count, has_unit } = *self;
        (!has_unit && (1..Self::PLAUSIBLE_COUNT).contains(&count)).then(|| {
            let seconds = f64::from(count) / 1000.0;
            format!(
                "warning: {flag} {count} has no unit, and is taken as {seconds} seconds; write \
                 {count}s for seconds, or {count}ms if this is intended"
            )
        })
    }
}

/// Parses the time to live of a lease, in seconds.
pub(crate) fn parse_ttl(text: &str) -> Result<i64, &'static str> {
    let seconds = parse_whole(text, SECOND).and_then(|it| it.try_into().ok());
    seconds.filter(|it| *it >= 2).ok_or("expected at least 2 whole seconds, such as 30 or 5m")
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
    fn only_a_small_number_without_a_unit_gets_a_warning() {
        let warning = |text| Milliseconds::parse(text).expect(text).warning("backoff");
        assert!(warning("300").is_some_and(|it| it.contains("taken as 0.3 seconds; write 300s")));
        assert!(warning("3_600").is_some());
        for text in ["300ms", "3s", "0", "10000"] {
            assert_eq!(warning(text), None, "{text}");
        }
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
