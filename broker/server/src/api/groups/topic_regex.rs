//! Regular expressions in the subscriptions of consumer groups.

use regex_lite::{Regex, RegexBuilder};
use synod_groups::groups::GroupRequest;
use synod_groups::groups::request::Resolution;
use synod_wire::security::ResourceType::Topic;
use synod_wire::{Str, re2};

use super::coordinator::ask;
use crate::context::Context;

/// Bytes of a compiled expression. Matching takes at most this size times the length of the name.
const COMPILED_SIZE: usize = 256 << 10;

/// Topics whose ACLs are checked before other tasks get a turn.
const CHECKS_AT_ONCE: usize = 1024;

/// Compiles RE2 syntax, without Unicode classes, to match whole names.
///
/// # Errors
/// The expression is malformed or too large.
pub fn compile(pattern: &str) -> Result<Regex, regex_lite::Error> {
    anchored(&re2::for_text(pattern))
}

/// As [`compile`], with Unicode classes.
pub(crate) fn compile_for_topics(pattern: &str) -> Result<Regex, regex_lite::Error> {
    anchored(&re2::for_topics(pattern))
}

fn anchored(pattern: &str) -> Result<Regex, regex_lite::Error> {
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(COMPILED_SIZE).build();
    // Alone first, since `a)(b` would be valid inside a group.
    build(pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// Sends the coordinator the matching topics that the client may describe. If that fails, a later
/// heartbeat reports the expression as stale again.
pub(crate) async fn resolve(context: &Context, group: Str, regex: Str) {
    let (image, pattern) = (context.image(), regex.clone());
    let image_end = image.end();
    let matching = tokio::task::spawn_blocking(move || {
        let regex = compile_for_topics(&pattern).ok()?;
        let names = image.topics().map(|topic| &*topic.name).filter(|name| regex.is_match(name));
        Some(names.map(Str::from).collect::<Vec<Str>>())
    });
    let Ok(Some(matching)) = matching.await else { return };
    let mut topics = Vec::new();
    for names in matching.chunks(CHECKS_AT_ONCE) {
        topics.extend(names.iter().filter(|name| context.may(Topic, name)).cloned());
        tokio::task::yield_now().await;
    }
    let resolution = Resolution { group: group.clone(), regex, topics, image_end };
    let _ = ask(context, &group, |reply| GroupRequest::Resolve(resolution, reply)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_match_whole_names() {
        for (pattern, name, matches) in [
            ("a|b", "b", true),
            ("a|b", "ab", false),
            ("(^a.*)|(^b)", "ax", true),
            (r"\Qa.b\E\d", "a.b1", true),
            (r"\Qa.b", "axb", false),
            (r"\\Q|x", "x", true),
            (r"orders\.[\w-.]+", "orders.eu-1.a", true),
            (r"[\w-_]+", "a-_", true),
            (r"[\d-z]", "a", false),
            ("[a-c-e]", "d", false),
            ("[+--]", "-", true),
            ("[][a&&b~~]+", "ab", true),
            ("[[:alpha:]-.]+", "a-.", true),
            ("${env}|{|a{2}", "aa", true),
            ("a{,2}|a{1, 2}|a{01}", "a", false),
            (r"\141\x{62}[\x61-\x63]\_", "abb_", true),
            (r"\p{Lu}[\pL\pN-]+\PL", "Ab-1.", true),
            (r"[\p{Greek}a]\P{Old_Italic}", "ab", true),
            (r"\p{Greek}", "a", false),
            (r"\p{^Ll}|\pS", "a", false),
        ] {
            let regex = compile_for_topics(pattern).expect(pattern);
            assert_eq!(regex.is_match(name), matches, "{pattern} {name}");
        }
    }

    #[test]
    fn malformed_and_huge_expressions_are_rejected() {
        for pattern in ["a)(b", "[", "a\\", "(?=a)", "((a{100}){100}){100}", &"(".repeat(9000)] {
            assert!(compile(pattern).is_err(), "{pattern}");
        }
    }
}
