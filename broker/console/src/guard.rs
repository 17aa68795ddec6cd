//! Checks that keep other web sites from using the console through a user's browser.

use std::net::{IpAddr, SocketAddr};

use hyper::http::request::Parts;
use hyper::http::uri::Authority;

use crate::response::Problem;
use crate::settings::Settings;

/// The headers of every response. A handler may replace `cache-control`.
pub(crate) const HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("vary", "accept"),
];

pub(crate) fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    // A value that is not text must fail the checks, and not pass them as an absent header.
    head.headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// Rejects a host name that an attacker could have pointed at this port (DNS rebinding).
pub(crate) fn check_host(head: &Parts, settings: &Settings) -> Result<(), Problem> {
    let authority = header(head, "host").and_then(|host| host.parse::<Authority>().ok());
    let authority = authority.ok_or_else(|| Problem::bad_request("no valid Host header"))?;
    let host = authority.host().trim_end_matches('.');
    let is_known = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case("localhost")
        || settings.hosts.iter().any(|known| known.eq_ignore_ascii_case(host));
    match is_known {
        true => Ok(()),
        false => Err(Problem::new(
            403,
            format!("the host name '{host}' is not allowed; add it to the setting console.hosts"),
        )),
    }
}

/// Rejects a request that a page of another origin made (CSRF), unless it only follows a link.
/// Browsers send `Sec-Fetch-Site` or at least `Origin`; other programs send neither.
pub(crate) fn check_origin(head: &Parts) -> Result<(), Problem> {
    let is_link = head.method.is_safe() && header(head, "sec-fetch-mode") == Some("navigate");
    let is_own = match (header(head, "sec-fetch-site"), header(head, "origin")) {
        (Some(site), _) => ["same-origin", "none"].contains(&site) || is_link,
        (None, Some(origin)) => origin.split_once("://").map(|it| it.1) == header(head, "host"),
        (None, None) => true,
    };
    match is_own {
        true => Ok(()),
        false => Err(Problem::new(403, "requests from other web sites are not allowed")),
    }
}

/// The address of the caller. Each proxy appends the one that it sees, so everything before the
/// last address that is not a proxy's may be forged.
pub(crate) fn caller(head: &Parts, peer: IpAddr, settings: &Settings) -> Result<IpAddr, Problem> {
    let headers = head.headers.get_all("x-forwarded-for").into_iter();
    let mut forwarded = headers.flat_map(|value| value.to_str().unwrap_or("?").split(','));
    let mut caller = peer.to_canonical();
    while settings.proxies.contains(&caller)
        && let Some(text) = forwarded.next_back().map(str::trim)
    {
        let address = text.parse().or_else(|_| text.parse().map(|it: SocketAddr| it.ip()));
        let address: IpAddr =
            address.map_err(|_| Problem::bad_request("X-Forwarded-For has an invalid address"))?;
        caller = address.to_canonical();
    }
    Ok(caller)
}

pub(crate) fn check_peer(peer: IpAddr, settings: &Settings) -> Result<(), Problem> {
    let peer = peer.to_canonical();
    let is_listed = settings.anonymous_clients.as_ref().is_none_or(|it| it.contains(&peer));
    let message = || {
        format!("{peer} is not in console.anonymous_clients; add it, or a SASL listener for logins")
    };
    (is_listed || peer.is_loopback() || settings.needs_login())
        .then_some(())
        .ok_or_else(|| Problem::new(403, message()))
}

#[cfg(test)]
mod tests {
    use synod_client::ClientConfig;

    use super::*;

    fn head(method: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = hyper::Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn only_addresses_localhost_and_configured_names_are_hosts() {
        let mut settings = Settings::new(ClientConfig::new(["broker.test:1"]));
        settings.hosts.push("mq.example".into());
        let passes = |host| check_host(&head("GET", &[("host", host)]), &settings).is_ok();
        for host in ["127.0.0.1:9644", "[::1]:1", "192.0.2.1", "LOCALHOST:1", "MQ.example.:443"] {
            assert!(passes(host), "{host}");
        }
        for host in ["evil.example", "localhost.evil.example", "127.0.0.1.evil.example", "", "é"] {
            assert!(!passes(host), "{host}");
        }
        assert!(check_host(&head("GET", &[]), &settings).is_err());
    }

    #[test]
    fn only_a_listed_proxy_can_name_the_caller() {
        let mut settings = Settings::new(ClientConfig::new(["broker.test:1"]));
        settings.proxies = vec![[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        for (peer, forwarded, expected) in [
            ("192.0.2.9", "192.0.2.1", Some("192.0.2.9")),
            ("10.0.0.1", "192.0.2.1", Some("192.0.2.1")),
            ("::ffff:10.0.0.1", "forged, 192.0.2.1:4711, 10.0.0.2", Some("192.0.2.1")),
            ("10.0.0.1", "192.0.2.1, unknown", None),
        ] {
            let head = head("GET", &[("x-forwarded-for", forwarded)]);
            let found = caller(&head, peer.parse().unwrap(), &settings).ok();
            assert_eq!(found.map(|address| address.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn other_origins_can_only_link_to_pages() {
        let passes = |method, extra: &[(&str, &str)]| {
            check_origin(&head(method, &[&[("host", "mq:1")], extra].concat())).is_ok()
        };
        assert!(passes("POST", &[]));
        assert!(passes("POST", &[("origin", "http://mq:1")]));
        assert!(passes("POST", &[("sec-fetch-site", "same-origin"), ("origin", "https://proxy")]));
        for origin in ["http://mq:2", "http://mq", "null", "http://é"] {
            assert!(!passes("POST", &[("origin", origin)]), "{origin}");
        }
        for site in ["cross-site", "same-site"] {
            let link = [("sec-fetch-site", site), ("sec-fetch-mode", "navigate")];
            assert!(passes("GET", &link) && !passes("POST", &link));
            assert!(!passes("GET", &[("sec-fetch-site", site), ("sec-fetch-mode", "no-cors")]));
        }
    }
}
