//! Certificate subjects as principal names: RFC 2253 in Java's spelling, `CN=alice,O=acme`.

/// The attributes that RFC 2253 has a keyword for, by object identifier.
pub const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Escapes an attribute's value, so that it cannot pass for several attributes.
pub fn escaped(value: &str) -> String {
    let inner =
        value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    let escape = |(at, c): (usize, char)| match c {
        '\0' => "\\00".to_owned(),
        c if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => format!("\\{c}"),
        c => c.into(),
    };
    value.char_indices().map(escape).collect()
}

/// Rewrites a subject from the spelling of `keytool` to that of principals. Other names, and
/// subjects that have that spelling, stay as they are.
///
/// ```
/// use synod_security::subject::normalized;
/// assert_eq!(normalized(r#"CN=till, O="Shop, Inc.""#), r"CN=till,O=Shop\, Inc.");
/// ```
pub fn normalized(name: &str) -> String {
    let Some(attributes) = attributes(name) else { return name.into() };
    let written = attributes.into_iter().map(|Attribute { keyword, value, separator }| {
        let quoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        let text = quoted.map(|it| it.replace("\\\"", "\"").replace("\\\\", "\\"));
        let text = text.as_deref().unwrap_or(value);
        if keyword.eq_ignore_ascii_case("EMAILADDRESS") && text.len() < 128 {
            // It has no keyword in RFC 2253, so it is written as DER: an IA5String.
            let hex = hex::encode(text);
            return format!("1.2.840.113549.1.9.1=#16{:02x}{hex}{separator}", text.len());
        }
        let value = if quoted.is_some() { escaped(text) } else { value.into() };
        format!("{keyword}={value}{separator}")
    });
    written.collect()
}

/// Why a [normalized] name that looks like a subject is unlikely to be any client's principal.
/// This is not certain, since principal mapping rules can produce any name.
pub fn likely_error(name: &str) -> Option<String> {
    const REVERSED: &str = "principals begin with the last attribute, usually CN, and use commas";
    let Some(attributes) = attributes(name) else {
        return name.strip_prefix('/').and_then(attributes).map(|_| REVERSED.into());
    };
    let keywords: Vec<_> = attributes.iter().map(|it| it.keyword).collect();
    let is_known = |word: &str| word.contains('.') || KEYWORDS.iter().any(|it| it.1 == word);
    match (keywords.iter().find(|it| !is_known(it)), &keywords[..]) {
        (Some(word), _) => Some(format!("principals do not have the keyword {word}")),
        (None, ["C" | "DC" | "O", .., "CN"]) => Some(REVERSED.into()),
        _ => None,
    }
}

struct Attribute<'a> {
    keyword: &'a str,
    /// With its quotes and escapes.
    value: &'a str,
    /// What follows it: a comma, a plus sign, or nothing.
    separator: &'a str,
}

/// `None`: the name is not a subject.
fn attributes(mut rest: &str) -> Option<Vec<Attribute<'_>>> {
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (keyword, after) = rest.split_once('=')?;
        let (keyword, after) = (keyword.trim(), after.trim_start());
        if keyword.is_empty() || !keyword.chars().all(|c| c.is_ascii_alphanumeric() || c == '.') {
            return None;
        }
        let (mut is_quoted, mut is_escaped) = (false, false);
        let (mut value_end, mut end) = (0, after.len());
        for (at, c) in after.char_indices() {
            if matches!(c, ',' | '+') && !is_quoted && !is_escaped {
                end = at;
                break;
            }
            if c != ' ' || is_escaped {
                value_end = at + c.len_utf8();
            }
            is_quoted ^= c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
        }
        let separator;
        (separator, rest) = after[end..].split_at(usize::from(end < after.len()));
        all.push(Attribute { keyword, value: &after[..value_end], separator });
    }
    let is_keyword = |word: &str| KEYWORDS.iter().any(|it| it.1.eq_ignore_ascii_case(word));
    all.iter().any(|it| is_keyword(it.keyword)).then_some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keytool_subjects_are_normalized_and_other_names_are_unchanged() {
        for (typed, wanted) in [
            ("CN=till, O=shop", "CN=till,O=shop"),
            ("CN = Till Eulen + UID = t , O = Zürich", "CN=Till Eulen+UID=t,O=Zürich"),
            (r#"CN="a, \"b\" ", C=CH"#, r#"CN=a\, \"b\"\ ,C=CH"#),
            ("EMAILADDRESS=a@b, CN=a", "1.2.840.113549.1.9.1=#1603614062,CN=a"),
        ] {
            assert_eq!(normalized(typed), wanted);
            assert_eq!((normalized(wanted).as_str(), likely_error(wanted)), (wanted, None));
        }
        for name in ["", "*", "alice", "Doe, Jane", "a=b, x=y", "CN=a, b", "URI:x://y?CN=a, O=b"] {
            assert_eq!((normalized(name).as_str(), likely_error(name)), (name, None));
        }
    }

    #[test]
    fn non_canonical_subjects_are_flagged_as_likely_errors() {
        for name in ["O=shop,CN=till", "/O=shop/CN=till", "cn=till", "CN=till,SERIALNUMBER=7"] {
            assert!(likely_error(name).is_some(), "{name}");
        }
    }
}
