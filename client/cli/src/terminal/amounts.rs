//! Human-readable sizes, durations and counts.

/// A size for people.
pub(crate) fn bytes(size: Option<u64>) -> String {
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

/// A duration in its two largest units, such as `3h07m`.
pub(crate) fn duration(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ 60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        seconds @ 3600..86_400 => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
        seconds => format!("{}d{:02}h", seconds / 86_400, seconds / 3600 % 24),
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
        assert_eq!(shown, ["0s", "59s", "1m01s", "3h07m", "2d03h"]);
    }
}
