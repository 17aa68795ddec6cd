//! Removes credentials from free text, such as log lines, client ids and the values of settings.
//!
//! The bundle never reads a file that holds credentials or records. This is the second defence,
//! for a secret that was typed in the wrong place.

use serde_json::Value;

pub(super) const REDACTED: &str = "[redacted]";

/// In `NAME=VALUE` or `NAME: VALUE`, a name with one of these endings has a secret value.
const SECRET_NAMES: [&str; 6] =
    ["password", "passwd", "secret", "token", "jaas.config", "authorization"];

/// Lines of a PEM body have 64 characters, except the last one.
const PEM_LINE_LENGTH: usize = 64;

/// Redacts every string, so that the JSON stays valid.
pub(super) fn json(value: Value) -> Value {
    match value {
        Value::String(it) => text(&it).into(),
        Value::Array(items) => items.into_iter().map(json).collect(),
        Value::Object(map) => map.into_iter().map(|(key, value)| (key, json(value))).collect(),
        other => other,
    }
}

pub(super) fn text(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    let mut lines = text.split('\n').peekable();
    while let Some(line) = lines.next() {
        let ends_pem = lines.peek().is_some_and(|next| next.trim().starts_with("-----END"));
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        let is_pem = line.trim().len() == PEM_LINE_LENGTH && line.trim().bytes().all(is_base64);
        match if ends_pem || is_pem { Some(0) } else { start_of_secret(line) } {
            Some(start) => {
                push_without_url_secrets(&mut clean, &line[..start]);
                clean.push_str(REDACTED);
            }
            None => push_without_url_secrets(&mut clean, line),
        }
        clean.extend(lines.peek().map(|_| '\n'));
    }
    clean
}

/// Where the first secret of a line begins. Its end is unknown, so the rest of the line is dropped.
fn start_of_secret(line: &str) -> Option<usize> {
    let lower = line.to_ascii_lowercase();
    let value = |(at, name): (usize, &str)| {
        let rest = lower[at + name.len()..].trim_start_matches(['"', '\'', '\\', ' ']);
        rest.starts_with(['=', ':']).then(|| line.len() - rest.len() + 1)
    };
    let named = SECRET_NAMES.iter().filter(|name| lower.contains(**name));
    let named = named.filter_map(|name| lower.match_indices(name).find_map(value));
    // A JWT begins with the Base64 of `{"`, and has three parts.
    let jwt = line.match_indices("eyJ").map(|(at, _)| at).find(|at| line[*at..].contains('.'));
    let bearer = lower.find("bearer ").filter(|at| !lower[..*at].ends_with("oauth"));
    named.chain(jwt).chain(bearer).chain(line.find("-----BEGIN")).min()
}

/// Appends `text` without the user, password, query and fragment of its URLs.
fn push_without_url_secrets(clean: &mut String, mut text: &str) {
    while let Some((before, after)) = text.split_once("://") {
        let end = after.find(|c: char| c.is_whitespace() || c == '"').unwrap_or(after.len());
        let url = &after[..end];
        let host = url.rfind('@').map_or(0, |at| at + 1);
        let query = url.find(['?', '#']).unwrap_or(url.len());
        clean.extend([before, "://"]);
        match url.get(host..query) {
            Some(public) => {
                clean.extend((host > 0).then_some([REDACTED, "@"]).into_iter().flatten());
                clean.push_str(public);
                clean.extend((query < url.len()).then_some(["?", REDACTED]).into_iter().flatten());
            }
            // Either the password contains a `?`, or the query contains an `@`.
            None => clean.push_str(REDACTED),
        }
        text = &after[end..];
    }
    clean.push_str(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_removed_in_each_form() {
        let pem = format!("a\n-----BEGIN KEY-----\n{}\nQQ==\n-----END KEY-----\nb", "k".repeat(64));
        for (given, expected) in [
            ("at https://u:p%40@h/keys?k=v failed", "at https://*@h/keys?* failed"),
            ("\"http://u:p@ss@h\" and ftp://h#f", "\"http://*@h\" and ftp://h?*"),
            ("http://h/?mail=a@b&key=k", "http://*"),
            ("http://u:p?w@h", "http://*"),
            ("é ssl.key.Password = a b\nnext", "é ssl.key.Password =*\nnext"),
            (r#"{\"client_secret\":\"s\"}"#, r#"{\"client_secret\":*"#),
            ("header Bearer abc", "header *"),
            ("id eyJhbGc.eyJzdWI.c2ln", "id *"),
            ("cannot read -----BEGIN KEY-----\\nabc", "cannot read *"),
            (&pem, "a\n*\n*\n*\n-----END KEY-----\nb"),
        ] {
            assert_eq!(text(given), expected.replace('*', REDACTED));
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for line in [
            "SSL://h:1,PLAINTEXT://[::1]:2\n",
            "1@h:9192,2@h:9193 User:alice@example.com",
            "requests{api_key=\"3\",topic=\"tokens\"} 7",
            "OAUTHBEARER needs http.token_file or a password",
        ] {
            assert_eq!(text(line), line);
        }
    }
}
