//! Human-readable formatting of numbers and times.

use jiff::Timestamp;
use synod_cli::amounts;

/// `1,234,567`
pub(crate) fn count(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1 broker`, `3 brokers`
pub(crate) fn counted(number: i64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), if number == 1 { "" } else { "s" })
}

/// `1.5 MiB`
pub(crate) fn bytes(bytes: i64) -> String {
    amounts::bytes(bytes.try_into().ok())
}

/// `250ms`, `3m05s`, `4d`
pub(crate) fn duration(ms: i64) -> String {
    amounts::duration(ms.try_into().unwrap_or(0))
}

/// `2026-01-31 12:00:00.000`, in UTC, for milliseconds since 1970.
pub(crate) fn time(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(time) => format!("{time:.3}").replace('T', " ").replace('Z', ""),
        Err(_) => ms.to_string(),
    }
}

/// `12:00:00`, in UTC.
pub(crate) fn time_of_day(ms: i64) -> String {
    let seconds = (ms / 1000).rem_euclid(86_400);
    format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extreme_numbers_are_formatted() {
        assert_eq!([count(999), count(i64::MIN)], ["999", "-9,223,372,036,854,775,808"]);
        assert_eq!([bytes(1023), bytes(1536), bytes(-1)], ["1023 B", "1.5 KiB", "-"]);
        assert_eq!([duration(999), duration(4200), duration(7_800_000)], ["999ms", "4s", "2h10m"]);
        assert_eq!([time(1), time(i64::MAX)], ["1970-01-01 00:00:00.001", "9223372036854775807"]);
    }
}
