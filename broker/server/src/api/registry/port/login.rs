//! Finds out who has sent a request: by a password, a bearer token or the connection's certificate.

use std::cell::{OnceCell, RefCell};
use std::net::{IpAddr, SocketAddr};

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue, ORIGIN, USER_AGENT};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use synod_registry::ApiError;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::Port;
use crate::context::Context;
use crate::limits::LOGIN_FAILURE_DELAY;
use crate::net::Stream;
use crate::security::audit::note_login;
use crate::security::{ANONYMOUS, Failure, bearer, check_password, check_token, tokens};

/// The authentication of one connection's requests.
pub(super) struct Login<'a> {
    port: &'a Port,
    peer: SocketAddr,
    /// The user of the client's certificate.
    certified: OnceCell<String>,
    /// The last header with a correct password, and a token that holds until that is changed.
    /// Hashing the password for each request would take milliseconds.
    verified: RefCell<Option<(HeaderValue, String)>>,
    succeeded: Notify,
}

impl<'a> Login<'a> {
    pub(super) fn new(port: &'a Port, peer: SocketAddr) -> Login<'a> {
        Login {
            port,
            peer,
            certified: OnceCell::new(),
            verified: RefCell::new(None),
            succeeded: Notify::new(),
        }
    }

    /// Returns after the first request that is admitted.
    pub(super) async fn succeeded(&self) {
        self.succeeded.notified().await;
    }

    pub(super) fn note_certificate(&self, stream: &Stream) {
        let outcome = stream.certificate().map(|shown| self.port.listener.user_of(Some(shown)));
        if let Some(user) = outcome.and_then(|outcome| self.note("TLS", outcome)) {
            self.certified.get_or_init(|| user);
        }
    }

    pub(super) async fn context_of(&self, head: &Parts) -> Result<Context, ApiError> {
        let Port { broker, listener, needs_login, .. } = self.port;
        let unauthorized = |message: &str| ApiError { error_code: 40101, message: message.into() };
        let arrived = Instant::now();
        // Some clients always send credentials, also to a cluster that has no users.
        let header = head.headers.get(AUTHORIZATION).filter(|_| self.has_users());
        let (user, groups) = match (header, self.certified.get()) {
            (Some(header), _) => {
                let Some(identity) = self.check(header).await else {
                    sleep_until(arrived + LOGIN_FAILURE_DELAY).await;
                    return Err(unauthorized("Authentication failed."));
                };
                identity
            }
            (None, Some(user)) => (user.clone(), Vec::new()),
            (None, None) if *needs_login => {
                return Err(unauthorized(
                    "The request needs a user's password or token, as Kafka's clients do.",
                ));
            }
            (None, None) => (ANONYMOUS.into(), Vec::new()),
        };
        check_browser(head, user == ANONYMOUS)?;
        self.succeeded.notify_one();
        let context =
            Context::new(broker.clone(), Some(listener.clone()), broker.kafka_address(), self.peer);
        context.note_user(&user);
        context.set_groups(groups);
        Ok(context)
    }

    fn has_users(&self) -> bool {
        let Port { broker, needs_login, oauth, .. } = self.port;
        *needs_login || oauth.is_some() || !broker.image().security().users.is_empty()
    }

    /// The user and their groups.
    async fn check(&self, header: &HeaderValue) -> Option<(String, Vec<String>)> {
        let text = header.to_str().unwrap_or_default();
        if let Some((token, listener)) = bearer(text).zip(self.port.oauth.as_ref()) {
            let checked = check_token(token, listener).await;
            let groups = checked.as_ref().map(|(_, groups, _)| groups.clone()).unwrap_or_default();
            return Some((self.note("OAUTHBEARER", checked.map(|(user, ..)| user))?, groups));
        }
        let image = self.port.broker.image();
        let known = self.verified.borrow().clone().filter(|(known, _)| known == header);
        if let Some(user) = known.and_then(|(_, token)| tokens::verify(image.security(), &token, 0))
        {
            return Some((user, Vec::new()));
        }
        let checked = match credentials(text) {
            Some((user, password)) => check_password(image.security(), &user, &password).await,
            None => Err(Failure::new(
                "",
                "the Authorization header has no password, or a token that no listener takes",
            )),
        };
        let user = self.note("PLAIN", checked)?;
        let token = tokens::issue(image.security(), &user, i64::MAX);
        self.verified.replace(token.map(|token| (header.clone(), token)));
        Some((user, Vec::new()))
    }

    fn note(&self, mechanism: &str, outcome: Result<String, Failure>) -> Option<String> {
        note_login(
            self.port.broker.metrics(),
            &self.port.listener,
            self.peer.ip(),
            mechanism,
            outcome,
        )
    }
}

/// The user and the password in `Basic BASE64`.
fn credentials(authorization: &str) -> Option<(String, String)> {
    let (_, encoded) =
        authorization.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
    let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    decoded.split_once(':').map(|(user, password)| (user.into(), password.into()))
}

/// Keeps web pages from using the registry through a browser. Browsers name the page's origin
/// in every request that changes something. A page can read only by giving this port its own name.
fn check_browser(head: &Parts, is_anonymous: bool) -> Result<(), ApiError> {
    let text =
        |name| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_address = text(HOST).parse::<Authority>().is_ok_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
    });
    let is_browser =
        text(USER_AGENT).starts_with("Mozilla/") && !text(USER_AGENT).contains("PowerShell");
    let message = if head.headers.contains_key(ORIGIN) {
        "Requests from web pages are not allowed."
    } else if is_browser && is_anonymous && !is_address {
        "In a browser, use the registry's IP address or localhost."
    } else {
        return Ok(());
    };
    Err(ApiError { error_code: 40301, message: message.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_may_contain_a_colon() {
        assert_eq!(credentials("basic bWU6YTpi"), Some(("me".into(), "a:b".into())));
        for header in ["", "Basic", "Basic !", "Basic bWU=", "Bearer bWU6YTpi"] {
            assert_eq!(credentials(header), None, "{header}");
        }
    }

    #[test]
    fn programs_pass_but_web_pages_do_not() {
        let passes = |headers: &[(&str, &str)], is_anonymous| {
            let request =
                headers.iter().fold(hyper::Request::builder(), |request, (name, value)| {
                    request.header(*name, *value)
                });
            check_browser(&request.body(()).unwrap().into_parts().0, is_anonymous).is_ok()
        };
        let browser = ("user-agent", "Mozilla/5.0");
        assert!(passes(&[("host", "registry.test:8081"), ("user-agent", "curl/8")], true));
        assert!(passes(&[("host", "[::1]:8081"), browser], true));
        assert!(passes(&[("host", "registry.test"), browser], false));
        assert!(!passes(&[("host", "page.test:8081"), browser], true));
        assert!(!passes(&[("host", "localhost:8081"), ("origin", "https://page.test")], false));
    }
}
