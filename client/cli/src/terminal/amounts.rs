//! Human-readable sizes, durations and counts.

/// A size for people.
pub fn bytes(size: Option<u64>) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let Some(size) = size else { return "-".into() };
    let mut unit = 0;
    let mut rest = size as f64;
    while rest >= 1024.0 && unit + 1 < UNITS.len() {
        rest /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{size} B") } else { format!("{rest:.1} {}", UNITS[unit]) }
}

/// A duration in its two largest units, such as `3h07m` or `4d`.
pub fn duration(ms: u64) -> String {
    match ms / 1000 {
        0 if ms > 0 => format!("{ms}ms"),
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ 60..3600 => two_units(seconds / 60, 'm', seconds % 60, 's'),
        seconds @ 3600..86_400 => two_units(seconds / 3600, 'h', seconds / 60 % 60, 'm'),
        seconds => two_units(seconds / 86_400, 'd', seconds / 3600 % 24, 'h'),
    }
}

fn two_units(large: u64, large_unit: char, small: u64, small_unit: char) -> String {
    match small {
        0 => format!("{large}{large_unit}"),
        _ => format!("{large}{large_unit}{small:02}{small_unit}"),
    }
}

/// Such as `1 topic` or `2 topics`.
pub(crate) fn counted<T: std::fmt::Display + PartialEq + From<u8>>(count: T, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1.into() { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_with_binary_units() {
        assert_eq!(bytes(None), "-");
        assert_eq!(bytes(Some(1023)), "1023 B");
        assert_eq!(bytes(Some(1536)), "1.5 KiB");
        assert_eq!(bytes(Some(u64::MAX)), "16384.0 PiB");
    }

    #[test]
    fn a_duration_is_shown_in_its_two_largest_units() {
        let shown = [999, 59_999, 61_000, 11_220_000, 183_600_000].map(duration);
        assert_eq!(shown, ["999ms", "59s", "1m01s", "3h07m", "2d03h"]);
    }
}
