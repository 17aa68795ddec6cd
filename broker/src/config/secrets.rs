//! Keeps the secrets in the values of settings out of everything that is printed.

const REDACTED: &str = "[redacted]";

/// The value of a setting without its secrets. It may be invalid, so it is not parsed strictly.
pub(super) fn redacted(key: &str, value: &str) -> String {
    // A private key that was given in place of its path, or a password.
    if value.contains("-----BEGIN") || key.ends_with("password") && !value.starts_with("file:") {
        return REDACTED.into();
    }
    let is_url = key.ends_with("url") || key.ends_with("jwks") && value.contains("://");
    if is_url { redacted_url(value) } else { value.into() }
}

/// Removes the credentials and the query. A user name alone may be a token.
fn redacted_url(url: &str) -> String {
    let scheme = url.split_once("://").filter(|it| it.0.chars().all(char::is_alphabetic));
    let (scheme, rest) = url.split_at(scheme.map_or(0, |it| it.0.len() + "://".len()));
    let host = rest.rfind('@').unwrap_or(0);
    let query = rest.find('?').map_or(rest.len(), |at| at + 1);
    let mark = |is_removed| if is_removed { REDACTED } else { "" };
    match rest.get(host..query) {
        Some(public) => [scheme, mark(host > 0), public, mark(query < rest.len())].concat(),
        // Either the password contains a `?`, or the query contains an `@`.
        None => [scheme, REDACTED].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_credentials_and_queries_of_urls_are_removed() {
        for (key, given, expected) in [
            ("console.registry_url", "https://me:p@s s/@host/a", "https://*@host/a"),
            ("console.registry_url", "me:p://w@host", "*@host"),
            ("console.registry_url", "http://me:p?w@host", "http://*"),
            ("console.registry_url", "http://host:8081", "http://host:8081"),
            ("listener.a.oauth.jwks", "https://host/keys?key=k", "https://host/keys?*"),
            ("oauth.jwks", "/etc/synod@1/keys", "/etc/synod@1/keys"),
            ("cluster", "1@host:9192", "1@host:9192"),
        ] {
            assert_eq!(redacted(key, given), expected.replace('*', REDACTED));
        }
    }
}
