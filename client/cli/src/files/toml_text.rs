//! Shared TOML handling: converting values to their command-line text, and reporting errors.

use toml::de::DeValue;

/// A value of a TOML file as text: numbers in decimal, lists with commas between their items;
/// `None` for what has no such form, dates and tables.
pub fn text_of_toml(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        // A number of any size: who takes it knows the limits.
        DeValue::Integer(number) if number.radix() == 10 => Some(number.as_str().to_owned()),
        DeValue::Integer(number) => {
            i64::from_str_radix(number.as_str(), number.radix()).ok().map(|n| n.to_string())
        }
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(value) => Some(value.to_string()),
        DeValue::Array(items) => {
            let items = items.iter().map(|item| text_of_toml(item.get_ref()));
            Some(items.collect::<Option<Vec<_>>>()?.join(","))
        }
        DeValue::Datetime(_) | DeValue::Table(_) => None,
    }
}

/// Where a text is no TOML, in bytes from its beginning, and why. Characters that look like those
/// of TOML and are others, as word processors and web pages have them, are named.
pub fn toml_error(text: &str, error: &toml::de::Error) -> (usize, String) {
    let position = error.span().map_or(0, |span| span.start).min(text.len());
    let mut reason = error.message().replace('\n', ", ");
    let begin = text.as_bytes()[..position].iter().rposition(|byte| *byte == b'\n');
    let line = text[begin.map_or(0, |at| at + 1)..].lines().next().unwrap_or_default();
    if let Some((found, name)) = line.chars().find_map(|c| Some((c, look_alike(c)?))) {
        reason.push_str(&format!("; the line has {name} (U+{:04X})", u32::from(found)));
    }
    (position, reason)
}

fn look_alike(found: char) -> Option<&'static str> {
    Some(match found {
        '\u{a0}' | '\u{202f}' => "a no-break space where TOML requires a plain space",
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => "an invisible character",
        '\u{2018}'..='\u{201f}' | '«' | '»' => "a typographic quote where TOML requires ' or \"",
        '\u{2010}'..='\u{2015}' | '\u{2212}' => "a dash where TOML requires -",
        '＝' => "a wide equals sign where TOML requires =",
        other if other.is_whitespace() && !other.is_ascii() => {
            "an unusual space where TOML requires a plain space"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use toml::de::DeTable;

    use super::*;

    #[test]
    fn errors_name_lookalike_unicode_characters() {
        for (text, line, word) in [
            (
                "a = 1\nb\u{a0}= 2\nc = 3",
                2,
                "no-break space where TOML requires a plain space (U+00A0)",
            ),
            ("a =\u{a0}1", 1, "no-break space"),
            ("a = 1\u{a0}", 1, "no-break space"),
            ("\u{a0}a = 1", 1, "no-break space"),
            ("a = “b”", 1, "typographic quote"),
            ("a = –1", 1, "dash"),
            ("a\u{200b} = 1", 1, "invisible"),
            ("a\u{3000}= 1", 1, "unusual space"),
        ] {
            let error = DeTable::parse(text).expect_err(text);
            let (position, reason) = toml_error(text, &error);
            assert!(reason.contains(word), "{text:?}: {reason}");
            assert_eq!(1 + text[..position].matches('\n').count(), line, "{text:?}");
        }
        let plain = "a = \"\u{a0}\"\nb = = 2";
        let (_, reason) = toml_error(plain, &DeTable::parse(plain).expect_err("no TOML"));
        assert!(!reason.contains("U+"), "{reason}");
    }
}
