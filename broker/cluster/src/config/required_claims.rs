//! The setting `oauth.required_claims`.

use std::fmt;
use std::str::FromStr;

use super::NotAValue;

/// Conditions that every token must meet, written as `tid=acme,groups=dev|ops,roles`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredClaims {
    text: Box<str>,
    pub all: Vec<RequiredClaim>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredClaim {
    pub name: String,
    /// The claim must have one of these values. Empty: any value.
    pub values: Vec<String>,
}

impl FromStr for RequiredClaims {
    type Err = NotAValue;

    fn from_str(text: &str) -> Result<Self, NotAValue> {
        // Other settings are separated by semicolons. Here one would hide a condition in a value.
        if split(text, ';').count() > 1 {
            return Err(NotAValue);
        }
        let all = split(text, ',').map(condition).collect::<Result<_, _>>()?;
        Ok(Self { text: text.into(), all })
    }
}

impl fmt::Display for RequiredClaims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn condition(text: &str) -> Result<RequiredClaim, NotAValue> {
    let Some((name, values)) = text.split_once('=') else {
        return Ok(RequiredClaim { name: unescape(text)?, values: Vec::new() });
    };
    let values = split(values, '|').map(unescape).collect::<Result<_, _>>()?;
    Ok(RequiredClaim { name: unescape(name)?, values })
}

/// Splits at each separator that does not follow a backslash.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut previous = ' ';
    text.split(move |current| {
        let is_separator = current == separator && previous != '\\';
        previous = current;
        is_separator
    })
}

/// Other backslashes are kept, as in the group `ACME\staff`.
fn unescape(text: &str) -> Result<String, NotAValue> {
    let text = text.trim();
    if text.is_empty() || text.contains(char::is_control) {
        return Err(NotAValue);
    }
    Ok(text.replace(r"\,", ",").replace(r"\|", "|").replace(r"\;", ";"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_can_be_escaped_and_empty_parts_are_rejected() {
        let parsed: RequiredClaims = r"roles, groups = CN=a\,O=b | ACME\x\|y".parse().unwrap();
        assert_eq!(parsed.all[0], RequiredClaim { name: "roles".into(), values: vec![] });
        assert_eq!(parsed.all[1].values, ["CN=a,O=b", r"ACME\x|y"]);
        for text in [" ", ",", "a=", "=b", "a=b|", "a=b,", "a=b|c;d=e", "a=b|c\nd=e"] {
            assert!(text.parse::<RequiredClaims>().is_err(), "{text}");
        }
    }
}
