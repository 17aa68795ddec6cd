//! Decimals: a big-endian integer in two's complement, and the number of digits after the point.

/// Longer decimals stay bytes: converting them takes quadratic time.
pub(super) const SIZE: usize = 64;

pub(super) fn to_text(bytes: &[u8], scale: u8) -> Option<String> {
    if bytes.len() > SIZE {
        return None;
    }
    let mut magnitude = bytes.to_vec();
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    if is_negative {
        negate(&mut magnitude);
    }
    let scale = usize::from(scale);
    let mut digits = Vec::new();
    while digits.len() <= scale || magnitude.iter().any(|byte| *byte != 0) {
        let mut remainder = 0;
        for byte in &mut magnitude {
            let value = remainder << 8 | u16::from(*byte);
            *byte = (value / 10) as u8;
            remainder = value % 10;
        }
        digits.push(char::from(b'0' + remainder as u8));
    }
    if scale > 0 {
        digits.insert(scale, '.');
    }
    digits.extend(is_negative.then_some('-'));
    Some(digits.into_iter().rev().collect())
}

/// In `size` bytes, or else as few as possible. Nothing is rounded.
pub(super) fn from_text(text: &str, scale: u8, size: Option<usize>) -> Result<Vec<u8>, String> {
    const TOO_LARGE: &str = "the decimal is too large for its type";
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let fraction = fraction.trim_end_matches('0');
    let scale = usize::from(scale);
    if fraction.len() > scale || text.contains(['e', 'E']) {
        return Err(format!("expected at most {scale} digits after the point, and no exponent"));
    }
    let mut bytes = vec![0; SIZE + 1];
    for digit in format!("{whole}{fraction:0<scale$}").bytes() {
        let mut carry = u16::from(digit - b'0');
        for byte in bytes.iter_mut().rev() {
            let value = u16::from(*byte) * 10 + carry;
            *byte = value as u8;
            carry = value >> 8;
        }
        if bytes[0] != 0 {
            return Err(TOO_LARGE.into());
        }
    }
    if text.starts_with('-') {
        negate(&mut bytes);
    }
    let is_padding = |pair: &&[u8]| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff]);
    let needed = bytes.len() - bytes.windows(2).take_while(is_padding).count();
    match size.unwrap_or(needed) {
        size if size < needed || size > SIZE => Err(TOO_LARGE.into()),
        size => Ok(bytes.split_off(bytes.len() - size)),
    }
}

fn negate(bytes: &mut [u8]) {
    let mut carries = true;
    for byte in bytes.iter_mut().rev() {
        let (sum, overflows) = (!*byte).overflowing_add(carries.into());
        *byte = sum;
        carries = overflows;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_agree_with_machine_integers() {
        for number in [0i64, 1, -1, 127, 128, -128, -129, 50_000, i64::MAX, i64::MIN] {
            let text = number.to_string();
            assert_eq!(to_text(&number.to_be_bytes(), 0).unwrap(), text);
            assert_eq!(from_text(&text, 0, Some(8)).unwrap(), number.to_be_bytes());
        }
    }

    #[test]
    fn digits_are_padded_to_the_scale_and_never_rounded() {
        assert_eq!(from_text("-0.05", 4, None).unwrap(), [0xfe, 0x0c]);
        assert_eq!(to_text(&[0xfe, 0x0c], 4).unwrap(), "-0.0500");
        for (text, size) in
            [("0.123", None), ("1e2", None), ("1.28", Some(1)), (&"9".repeat(200), None)]
        {
            assert!(from_text(text, 2, size).is_err(), "{text}");
        }
    }
}
