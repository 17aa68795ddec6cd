//! Regular expressions in the subscriptions of consumer groups.

use regex_lite::{Regex, RegexBuilder};
use synod_wire::Str;
use synod_wire::security::ResourceType::Topic;

use super::coordinator::ask;
use crate::context::Context;
use synod_node::groups::GroupRequest;
use synod_node::groups::request::Resolution;

/// Bytes of a compiled expression. Matching takes at most this size times the length of the name.
const COMPILED_SIZE: usize = 256 << 10;

/// Topics whose ACLs are checked before other tasks get a turn.
const CHECKS_AT_ONCE: usize = 1024;

/// Compiles RE2 syntax, without Unicode classes, to match whole names.
///
/// # Errors
/// The expression is malformed or too large.
pub fn compile(pattern: &str) -> Result<Regex, regex_lite::Error> {
    let pattern = unquote(pattern);
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(COMPILED_SIZE).build();
    // Alone first, since `a)(b` would be valid inside a group.
    build(&pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// Replaces `\Q...\E`, which Java's `Pattern.quote` writes, with escapes.
fn unquote(mut rest: &str) -> String {
    let mut pattern = String::new();
    while let Some((plain, escaped)) = rest.split_once('\\') {
        pattern.push_str(plain);
        if let Some(quoted) = escaped.strip_prefix('Q') {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            pattern.push_str(&regex_lite::escape(literal));
            rest = after;
        } else {
            let mut chars = escaped.chars();
            pattern.extend(['\\'].into_iter().chain(chars.next()));
            rest = chars.as_str();
        }
    }
    pattern + rest
}

/// Sends the coordinator the matching topics that the client may describe. If that fails, a later
/// heartbeat reports the expression as stale again.
pub(super) async fn resolve(context: &Context, group: Str, regex: Str) {
    let (image, pattern) = (context.image(), regex.clone());
    let image_end = image.end();
    let matching = tokio::task::spawn_blocking(move || {
        let regex = compile(&pattern).ok()?;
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
        ] {
            assert_eq!(compile(pattern).unwrap().is_match(name), matches, "{pattern} {name}");
        }
    }

    #[test]
    fn malformed_and_huge_expressions_are_rejected() {
        for pattern in ["a)(b", "[", "a\\", "(?=a)", "((a{100}){100}){100}", &"(".repeat(9000)] {
            assert!(compile(pattern).is_err(), "{pattern}");
        }
    }
}
