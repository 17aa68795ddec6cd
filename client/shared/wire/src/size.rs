//! Sizes with units, as the broker's settings and the command line accept them.

/// `B` is last, because every other unit ends with it.
const UNITS: [(&str, u64); 8] = [
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("b", 1),
];

/// Splits `64 MB` into `64` and the bytes of its unit. Underscores may group the digits.
pub fn split_unit(text: &str) -> (String, u64) {
    let text = text.trim().to_lowercase();
    let split = UNITS.iter().find_map(|(unit, size)| Some((text.strip_suffix(unit)?, *size)));
    let (number, size) = split.unwrap_or((&text, 1));
    (number.trim().replace('_', ""), size)
}

/// Parses `512`, `64KiB` or `10 MB` into bytes.
///
/// # Errors
/// The text is not a size, or the size does not fit 64 bits.
pub fn parse_size(text: &str) -> Result<u64, &'static str> {
    let (number, unit) = split_unit(text);
    let size = number.parse().ok().and_then(|number: u64| number.checked_mul(unit));
    size.ok_or("expected a size such as 65536, 64MB or 100MiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_units_of_the_settings() {
        for (text, size) in [
            ("0", 0),
            ("512B", 512),
            ("1_000", 1_000),
            ("64MB", 64_000_000),
            ("64 kib", 65_536),
            ("2TiB", 2 << 40),
        ] {
            assert_eq!(parse_size(text), Ok(size), "{text}");
        }
        for text in ["", "MB", "-1", "1.5MB", "1XB", "99999999999TiB"] {
            parse_size(text).expect_err(text);
        }
    }
}
