//! Users: their login, their sessions, and their connections to the cluster.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use hyper::http::request::Parts;
use synod_client::producer::Producer;
use synod_client::security::{Mechanism, Sasl};
use synod_client::{ClientConfig, Cluster, Error};
use tokio::sync::Mutex;

use crate::attempts::Attempts;
use crate::guard::header;
use crate::records::producer_config;
use crate::response::Problem;
use crate::settings::Settings;

/// How long a user's connections are reused. Connecting again notices a changed password, and
/// closing them leaves an unused console without any work.
const CONNECTION_AGE: Duration = Duration::from_secs(60);

/// How long a login lasts.
const SESSION_AGE: Duration = Duration::from_secs(12 * 3600);

/// Most sessions. One more ends the oldest session of the user who has the most.
const SESSIONS: usize = 1024;

/// Most characters of a rejected user name in the log.
const LOGGED_LENGTH: usize = 80;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl Credentials {
    fn of_basic(authorization: &str) -> Option<Self> {
        let (scheme, encoded) = authorization.split_once(' ')?;
        let text = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
        let (user, password) = text.split_once(':')?;
        let credentials = Self { user: user.into(), password: password.into() };
        scheme.eq_ignore_ascii_case("basic").then_some(credentials)
    }
}

/// A broker responds to the requests of a connection in order, and a controller operation waits
/// while the majority is lost. So these operations have connections of their own.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    General,
    Controller,
    /// For deferred regions, which send many requests.
    Background,
}

/// One user's Kafka client.
pub(crate) struct Client {
    pub(crate) credentials: Option<Credentials>,
    pub(crate) config: ClientConfig,
    /// The version from before the password was checked.
    password_version: u64,
    /// When a browser's session ends. Basic authentication has no end.
    ends: Cell<Option<Instant>>,
    /// By [`Purpose`].
    clusters: [Mutex<Option<Cluster>>; 3],
    /// Shared, because each producer opens connections and leaves state on the brokers.
    producer: RefCell<Option<Producer>>,
}

impl Client {
    fn new(
        credentials: Option<Credentials>,
        config: ClientConfig,
        password_version: u64,
    ) -> Rc<Self> {
        Rc::new(Self {
            password_version,
            ends: Cell::default(),
            credentials,
            config,
            clusters: Default::default(),
            producer: RefCell::default(),
        })
    }

    /// Whether the session has ended, the password has changed, or the user was deleted.
    pub(crate) fn is_revoked(&self, settings: &Settings) -> bool {
        let version = self.credentials.as_ref().map(|it| settings.password_versions.of(&it.user));
        version.is_some_and(|it| it != self.password_version)
            || self.ends.get().is_some_and(|end| Instant::now() >= end)
    }

    pub(crate) async fn cluster(self: &Rc<Self>) -> Result<Cluster, Error> {
        self.cluster_for(Purpose::General).await
    }

    pub(crate) async fn cluster_for(self: &Rc<Self>, purpose: Purpose) -> Result<Cluster, Error> {
        if let Some(cluster) = &*self.clusters[purpose as usize].lock().await {
            return Ok(cluster.clone());
        }
        // Not under the lock: while the cluster is unreachable, requests must fail side by side.
        let cluster = Cluster::connect(self.config.clone()).await?;
        let mut shared = self.clusters[purpose as usize].lock().await;
        if shared.is_none() {
            let client = Rc::downgrade(self);
            tokio::task::spawn_local(async move {
                tokio::time::sleep(CONNECTION_AGE).await;
                if let Some(client) = client.upgrade() {
                    *client.clusters[purpose as usize].lock().await = None;
                    client.discard_producer();
                }
            });
        }
        Ok(shared.get_or_insert(cluster).clone())
    }

    /// `cluster` is the result of [`Client::cluster`].
    pub(crate) fn producer(&self, cluster: Cluster) -> Result<Producer, Error> {
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => Producer::new(cluster, producer_config())?,
        };
        Ok(self.producer.borrow_mut().insert(producer).clone())
    }

    pub(crate) fn discard_producer(&self) {
        self.producer.take();
    }
}

/// What identifies a session: a browser's cookie, or the credentials of Basic authentication.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Key {
    Cookie(String),
    Basic(Credentials),
}

struct Session {
    client: Rc<Client>,
    began: Instant,
}

impl Drop for Session {
    /// Ends a browser's open streams.
    fn drop(&mut self) {
        self.client.ends.set(self.client.ends.get().map(|_| Instant::now()));
    }
}

pub(crate) struct Sessions {
    /// The client of all requests, if the console has no login.
    anonymous: Option<Rc<Client>>,
    open: RefCell<HashMap<Key, Session>>,
    attempts: Attempts,
}

impl Sessions {
    pub(crate) fn new(settings: &Settings) -> Self {
        let anonymous =
            (!settings.needs_login()).then(|| Client::new(None, settings.client.clone(), 0));
        Self { anonymous, open: RefCell::default(), attempts: Attempts::default() }
    }

    /// The client of the request's user, or `None` if the request does not identify one.
    pub(crate) async fn identify(
        &self,
        head: &Parts,
        peer: IpAddr,
        settings: &Settings,
    ) -> Result<Option<Rc<Client>>, Problem> {
        if self.anonymous.is_some() {
            return Ok(self.anonymous.clone());
        }
        let basic = header(head, "authorization").and_then(Credentials::of_basic);
        let Some(key) = basic.map(Key::Basic).or_else(|| cookie(head)) else { return Ok(None) };
        let known = self.open.borrow().get(&key).map(|it| (it.client.clone(), it.began));
        if let Some((client, began)) = known {
            let is_revoked = client.is_revoked(settings)
                || matches!(client.cluster().await, Err(Error::Authentication { .. }));
            if !is_revoked && began.elapsed() < SESSION_AGE {
                return Ok(Some(client));
            }
            self.open.borrow_mut().remove(&key);
        }
        let Key::Basic(credentials) = &key else { return Ok(None) };
        let client = authenticate(&self.attempts, credentials.clone(), peer, settings).await?;
        self.insert(key, client.clone());
        Ok(Some(client))
    }

    /// Begins a browser's session, and returns the value of `Set-Cookie`.
    pub(crate) async fn log_in(
        &self,
        head: &Parts,
        peer: IpAddr,
        credentials: Credentials,
        settings: &Settings,
    ) -> Result<String, Problem> {
        let client = authenticate(&self.attempts, credentials, peer, settings).await?;
        let token = random_token()?;
        client.ends.set(Some(Instant::now() + SESSION_AGE));
        self.log_out(head);
        self.insert(Key::Cookie(token.clone()), client);
        Ok(set_cookie(head, &token, SESSION_AGE))
    }

    /// Ends a browser's session, and returns the value of `Set-Cookie`.
    pub(crate) fn log_out(&self, head: &Parts) -> String {
        if let Some(key) = cookie(head) {
            self.open.borrow_mut().remove(&key);
        }
        set_cookie(head, "", Duration::ZERO)
    }

    fn insert(&self, key: Key, client: Rc<Client>) {
        let mut open = self.open.borrow_mut();
        open.retain(|_, session| session.began.elapsed() < SESSION_AGE);
        if open.len() >= SESSIONS {
            let mut counts: HashMap<_, usize> = HashMap::new();
            for session in open.values() {
                *counts.entry(&session.client.credentials).or_default() += 1;
            }
            let rank = |it: &Session| (counts[&it.client.credentials], std::cmp::Reverse(it.began));
            if let Some(evicted) = open.iter().max_by_key(|it| rank(it.1)).map(|it| it.0.clone()) {
                open.remove(&evicted);
            }
        }
        open.insert(key, Session { client, began: Instant::now() });
    }
}

/// Has the cluster check a password. A user may have credentials for only some mechanisms. The
/// result is logged here, because the audit log has only the broker's own address.
async fn authenticate(
    attempts: &Attempts,
    credentials: Credentials,
    peer: IpAddr,
    settings: &Settings,
) -> Result<Rc<Client>, Problem> {
    let Credentials { user, password } = &credentials;
    let attempt = attempts.begin(peer).await;
    let version = settings.password_versions.of(user);
    for mechanism in &settings.mechanisms {
        let sasl = match mechanism {
            Mechanism::Plain => Sasl::plain(user, password),
            Mechanism::Scram(scram) => Sasl::scram(*scram, user, password),
            Mechanism::OAuthBearer => continue,
        };
        let client =
            Client::new(Some(credentials.clone()), settings.client.clone().sasl(sasl), version);
        match client.cluster().await {
            Ok(_) => {
                tracing::info!(?user, %peer, "a user authenticated to the console");
                attempt.succeed();
                return Ok(client);
            }
            Err(Error::Authentication { .. } | Error::Config(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let user: String = user.chars().take(LOGGED_LENGTH).collect();
    tracing::info!(?user, %peer, "rejected a login to the console: wrong user name or password");
    Err(Problem::new(401, "the user name or the password is wrong"))
}

/// Browsers share cookies between the ports of a host, where each may be another broker's.
fn cookie_name(head: &Parts) -> String {
    let port = header(head, "host").and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
    port.map_or("synod_session".into(), |port| format!("synod_session_{port}"))
}

fn cookie(head: &Parts) -> Option<Key> {
    let name = cookie_name(head) + "=";
    // Cookies of other programs on this host need not be ASCII.
    let headers = head.headers.get_all("cookie").into_iter();
    let mut cookies = headers.flat_map(|it| it.as_bytes().split(|&byte| byte == b';'));
    let token = cookies.find_map(|it| it.trim_ascii().strip_prefix(name.as_bytes()))?;
    Some(Key::Cookie(String::from_utf8_lossy(token).into()))
}

fn set_cookie(head: &Parts, token: &str, age: Duration) -> String {
    let is_https = header(head, "origin").is_some_and(|origin| origin.starts_with("https:"));
    let (name, age, secure) =
        (cookie_name(head), age.as_secs(), if is_https { "; Secure" } else { "" });
    format!("{name}={token}; Path=/; Max-Age={age}; HttpOnly; SameSite=Lax{secure}")
}

/// A text that cannot be guessed.
pub(crate) fn random_token() -> Result<String, Problem> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes)
        .map_err(|error| Problem::new(500, format!("cannot get random numbers: {error}")))?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}
