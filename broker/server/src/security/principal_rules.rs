//! Maps a certificate's subject to a user name, like Kafka's `ssl.principal.mapping.rules`.

use std::str::FromStr;

use regex_lite::{Captures, Regex};

/// The first rule that fits the whole subject counts.
#[derive(Debug)]
pub(super) struct PrincipalRules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    subject: Regex,
    replacement: String,
    case: fn(&str) -> String,
}

impl PrincipalRules {
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        let name = self.0.iter().find_map(|rule| {
            let mut name = String::new();
            rule.subject.captures(subject)?.expand(&rule.replacement, &mut name);
            Some((rule.case)(&name))
        });
        name.filter(|name| !name.is_empty())
    }
}

impl FromStr for PrincipalRules {
    type Err = String;

    fn from_str(mut text: &str) -> Result<PrincipalRules, String> {
        let regex =
            |text: &str| Regex::new(text).map_err(|it| format!("tls.principal_rules: {it}"));
        let form =
            regex(r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)")?;
        let special = regex(r"\$(\d+)|\\(.)")?;
        let mut rules = Vec::new();
        while !text.trim().is_empty() {
            let found = form.captures(text).ok_or_else(|| {
                format!(
                    "tls.principal_rules: expected RULE:REGEX/REPLACEMENT/ or DEFAULT at {text:?}"
                )
            })?;
            let part = |index, default| found.get(index).map_or(default, |it| it.as_str());
            // In Java's replacements a group's number ends with its digits, and `\` escapes.
            let replacement =
                special.replace_all(part(2, "$0"), |it: &Captures<'_>| match it.get(1) {
                    Some(group) => format!("${{{}}}", group.as_str()),
                    None => it[2].replace('$', "$$"),
                });
            let case = match part(3, "") {
                "L" => str::to_lowercase,
                "U" => str::to_uppercase,
                _ => str::to_owned,
            };
            let subject = regex(&format!("^(?:{})$", part(1, "(?s).*")))?;
            rules.push(Rule { subject, replacement: replacement.into(), case });
            text = &text[found[0].len()..];
        }
        Ok(PrincipalRules(rules))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_rule_that_matches_the_whole_subject_applies() {
        let text = r"RULE:CN=(\w+),OU=apps/$1_app/L, RULE:^CN=(.*?),O=a\/b$/b\/$1/U";
        let name = |rules: &str, subject| rules.parse::<PrincipalRules>().unwrap().apply(subject);
        assert_eq!(name(text, "CN=Shop,OU=apps").unwrap(), "shop_app");
        assert_eq!(name(text, "CN=bob,O=a/b").unwrap(), "B/BOB");
        assert_eq!(name(text, "CN=Shop,OU=apps,O=other"), None);
        assert_eq!(name(&format!("{text},DEFAULT"), "CN=x").unwrap(), "CN=x");
        for bad in ["RULE:a/b", "RULE:(/b/", "RULE:a/b/X", "default"] {
            assert!(bad.parse::<PrincipalRules>().unwrap_err().starts_with("tls.principal_rules"));
        }
    }
}
