//! Loads an issuer's keys (JWKS) from a file, or from a URL that is fetched periodically.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use hyper::Uri;
use rustls::ClientConfig;
use synod_cluster::config::OAuthConfig;
use synod_security::pem;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::jwt::Keys;
use super::tls;
use super::watched::{Content, Watched, Watcher};
use crate::limits::SECURITY_FILE_SIZE;

/// Keys of this age are fetched again before they are used.
const MAX_AGE: Duration = Duration::from_secs(3600);

/// Least time between two fetches: anybody can send a token with an unknown key.
const FETCH_PAUSE: Duration = Duration::from_secs(10);

const FETCH_TIMEOUT: Duration = Duration::from_secs(4);

type Fetched = Result<Keys, Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
pub(super) enum Jwks {
    File(Watched<Keys>),
    Url(Arc<Remote>),
}

#[derive(Debug)]
pub(super) struct Remote {
    url: Uri,
    client: synod_http::Client,
    /// The keys, and when they were fetched.
    known: ArcSwap<(Arc<Keys>, Instant)>,
    /// Held by whoever fetches.
    next_fetch: Arc<Mutex<Instant>>,
}

impl Jwks {
    /// A URL is first asked at the first login: a broker starts while its issuer is down.
    pub(super) fn load(config: &OAuthConfig, watcher: &mut Watcher) -> Result<Jwks, String> {
        let place = config.jwks.as_deref().ok_or("oauth.jwks is not set")?;
        let tls = match place.split_once("://") {
            Some(("https", _)) => Ok(trusting(config)?),
            // It may redirect to https.
            Some(("http", _)) => trusting(config),
            _ => {
                let path = Path::new(place.strip_prefix("file:").unwrap_or(place));
                return watcher.watch_file(path, Keys::parse).map(Jwks::File);
            }
        };
        let url =
            place.parse().map_err(|error| format!("oauth.jwks is not a valid URL: {error}"))?;
        let known = ArcSwap::from_pointee((Arc::default(), Instant::now()));
        let next_fetch = Arc::new(Mutex::new(Instant::now()));
        let client = synod_http::Client::new(tls).with_environment_proxies();
        let remote = Remote { url, client, known, next_fetch };
        Ok(Jwks::Url(Arc::new(remote)))
    }

    /// The keys, with the one of this id if it can be had.
    pub(super) async fn keys(&self, id: Option<&str>) -> Arc<Keys> {
        match self {
            Jwks::File(keys) => keys.current(),
            Jwks::Url(remote) => {
                let (keys, fetched) = &*remote.known.load_full();
                if keys.named(id).next().is_none() || fetched.elapsed() >= MAX_AGE {
                    remote.clone().refresh().await;
                }
                remote.known.load().0.clone()
            }
        }
    }
}

impl Remote {
    async fn refresh(self: Arc<Self>) {
        let mut next_fetch = self.next_fetch.clone().lock_owned().await;
        if Instant::now() < *next_fetch {
            return;
        }
        *next_fetch = Instant::now() + FETCH_PAUSE;
        // A task: the login that has used up the turn may be given up meanwhile.
        let fetch = tokio::spawn(async move {
            let fetched = timeout(FETCH_TIMEOUT, self.fetch()).await;
            match fetched.unwrap_or_else(|late| Err(late.into())) {
                Ok(keys) => self.known.store(Arc::new((keys.into(), Instant::now()))),
                Err(error) => {
                    tracing::error!(
                        %error,
                        "cannot fetch oauth.jwks; the keys fetched earlier, if any, stay in use"
                    )
                }
            }
            drop(next_fetch);
        });
        let _ = fetch.await;
    }

    async fn fetch(&self) -> Fetched {
        let body = self.client.download(&self.url, SECURITY_FILE_SIZE).await?;
        Ok(Keys::parse(str::from_utf8(&body)?)?)
    }
}

fn trusting(config: &OAuthConfig) -> Result<Arc<ClientConfig>, String> {
    let authorities = match &config.ca_file {
        Some(path) => Content::read(path)?.parse(pem::authorities)?,
        None => pem::system_authorities()?,
    };
    Ok(Arc::new(tls::dialing()?.with_root_certificates(authorities).with_no_client_auth()))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use rustls::ServerConfig;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::net::Stream;

    /// An issuer that has another key each time it is asked, three times.
    async fn issuer(listener: TcpListener, tls: Arc<ServerConfig>) {
        for id in 1..=3 {
            let (tcp, _) = listener.accept().await.unwrap();
            let Stream(mut stream) = Stream::accept(tcp, Some(tls.clone())).await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            assert!(request.starts_with(b"GET /keys?a HTTP/1.1"));
            let body = format!(r#"{{"keys": [{{"kty": "EC", "kid": "{id}"}}]}}"#);
            let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        }
    }

    #[tokio::test]
    async fn stale_or_missing_keys_are_fetched_again_with_a_rate_limit() {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
        let tls = ServerConfig::builder_with_provider(synod_security::provider());
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let key = made.signing_key.serialize_der().try_into().unwrap();
        let tls = tls.with_single_cert(vec![made.cert.der().clone()], key).unwrap();
        let authority = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&authority, made.cert.pem()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = OAuthConfig {
            jwks: Some(format!("https://{}/keys?a", listener.local_addr().unwrap()).into()),
            ca_file: Some(authority.path().into()),
            ..OAuthConfig::default()
        };
        tokio::spawn(issuer(listener, tls.into()));
        let jwks = Jwks::load(&config, &mut Watcher::default()).unwrap();
        let has_after = async |time, id| {
            tokio::time::pause();
            tokio::time::advance(time).await;
            tokio::time::resume();
            jwks.keys(Some(id)).await.named(Some(id)).count() == 1
        };
        assert!(jwks.keys(Some("1")).now_or_never().is_none(), "the first login is given up");
        assert!(has_after(Duration::ZERO, "1").await);
        assert!(!has_after(Duration::ZERO, "2").await, "not so soon");
        assert!(has_after(FETCH_PAUSE, "1").await && has_after(Duration::ZERO, "2").await);
        assert!(!has_after(MAX_AGE, "2").await, "withdrawn");
        assert!(has_after(MAX_AGE, "3").await, "the issuer is down");
    }
}
