//! The sessions of users.

mod client;
mod cookie;
mod credentials;
mod grant;

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
pub(crate) use client::{Client, Purpose, User};
pub(crate) use cookie::Cookie;
pub(crate) use credentials::Credentials;
use hyper::http::request::Parts;
use synod_client::Error;
use tokio::sync::Mutex;

use crate::attempts::Attempts;
use crate::guard::header;
use crate::response::Problem;
use crate::settings::Settings;

const SESSION: Cookie = Cookie { name: "synod_session", age: Duration::from_secs(12 * 3600) };

/// Most sessions. One more ends the oldest session of the user who has the most.
const SESSIONS: usize = 1024;

/// After a failed refresh, requests fail for this long without calling the provider again.
const REFRESH_PAUSE: Duration = Duration::from_secs(1);

/// A token is replaced this long before it expires, so that it does not expire during a request.
const REFRESH_LEAD: Duration = Duration::from_secs(2);

/// What identifies a session.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Key {
    Cookie(String),
    /// With the signed caller, since programs on many hosts may use the same credentials.
    Header(Credentials, Option<Box<str>>),
    /// A caller of a console without a login.
    Anonymous(Option<Box<str>>),
}

#[derive(Clone)]
struct Session {
    client: Rc<Client>,
    began: Instant,
    /// Locked during its use, because a provider may accept a refresh token only once.
    refresh: Option<Rc<Mutex<Refresh>>>,
}

struct Refresh {
    token: String,
    last_failure: Option<(Instant, Problem)>,
}

#[derive(Default)]
pub(crate) struct Sessions {
    open: RefCell<HashMap<Key, Session>>,
    attempts: Attempts,
}

impl Sessions {
    /// Whether the browser has had a session, which may have ended.
    pub(crate) fn has_cookie(head: &Parts) -> bool {
        SESSION.get(head).is_some()
    }

    /// The client of the request's user, or `None` if the request does not identify one.
    pub(crate) async fn identify(
        &self,
        head: &Parts,
        peer: IpAddr,
        settings: &Settings,
    ) -> Result<Option<Rc<Client>>, Problem> {
        let caller = settings.caller(peer);
        if !settings.needs_login() {
            return Ok(Some(self.anonymous(caller, settings)));
        }
        let given =
            header(head, "authorization").and_then(|it| Credentials::of_header(it, settings));
        let key = match (given, SESSION.get(head)) {
            // A proxy may add its own token to a browser's requests.
            (None | Some(Credentials::Token(_)), Some(cookie)) => Key::Cookie(cookie),
            (Some(given), _) => Key::Header(given, caller.clone()),
            (None, None) => return Ok(None),
        };
        match self.refresh(&key, peer, settings).await {
            Err(problem) if problem.status == 401 => self.remove(&key),
            result => result?,
        }
        // A browser keeps its session when its address changes.
        if let Some(session) = self.open.borrow_mut().get_mut(&key) {
            session.client = session.client.for_caller(caller);
        }
        if let Some(Session { client, .. }) = self.get(&key)
            && !client.is_revoked(settings)
            && !matches!(client.cluster().await, Err(Error::Authentication { .. }))
        {
            return Ok(Some(client));
        }
        self.remove(&key);
        let Key::Header(credentials, _) = &key else { return Ok(None) };
        let client = credentials.authenticate(&self.attempts, peer, settings).await?;
        self.insert(key, client.clone(), None);
        Ok(Some(client))
    }

    fn anonymous(&self, caller: Option<Box<str>>, settings: &Settings) -> Rc<Client> {
        let key = Key::Anonymous(caller.clone());
        if let Some(session) = self.get(&key) {
            return session.client;
        }
        let client = Client::new(None, settings.client.clone(), None).for_caller(caller);
        self.insert(key, client.clone(), None);
        client
    }

    /// Replaces the session's token if it is about to expire. Only an error with status 401 is
    /// final.
    async fn refresh(&self, key: &Key, peer: IpAddr, settings: &Settings) -> Result<(), Problem> {
        let refresh = self.get(key).and_then(|it| it.refresh);
        let Some((refresh, provider)) = refresh.zip(settings.provider()) else { return Ok(()) };
        let mut refresh = refresh.lock().await;
        if !self.get(key).is_some_and(|it| it.client.ends_before(Instant::now() + REFRESH_LEAD)) {
            return Ok(());
        }
        if let Some((time, problem)) = &refresh.last_failure
            && time.elapsed() < REFRESH_PAUSE
        {
            return Err(problem.clone());
        }
        let renewal = async {
            let mut grant = provider.refresh(&refresh.token).await?;
            if let Some(next) = grant.refresh_token.take() {
                refresh.token = next;
            }
            Credentials::Grant(grant).authenticate(&self.attempts, peer, settings).await
        };
        let result = renewal.await;
        refresh.last_failure = result.as_ref().err().map(|it| (Instant::now(), it.clone()));
        let client = result?;
        if let Some(session) = self.open.borrow_mut().get_mut(key) {
            client.end_within(SESSION.age.saturating_sub(session.began.elapsed()));
            session.client = client;
        }
        Ok(())
    }

    /// Begins a browser's session, and returns the value of `Set-Cookie`.
    pub(crate) async fn log_in(
        &self,
        head: &Parts,
        peer: IpAddr,
        credentials: Credentials,
        refresh_token: Option<String>,
        settings: &Settings,
    ) -> Result<String, Problem> {
        let client = credentials.authenticate(&self.attempts, peer, settings).await?;
        let id = random_token()?;
        client.end_within(SESSION.age);
        self.log_out(head, settings);
        self.insert(Key::Cookie(id.clone()), client, refresh_token);
        Ok(SESSION.set(head, &id, settings))
    }

    /// Ends a browser's session, and returns the value of `Set-Cookie`.
    pub(crate) fn log_out(&self, head: &Parts, settings: &Settings) -> String {
        SESSION.get(head).into_iter().for_each(|id| self.remove(&Key::Cookie(id)));
        SESSION.set(head, "", settings)
    }

    fn get(&self, key: &Key) -> Option<Session> {
        self.open.borrow().get(key).filter(|it| it.began.elapsed() < SESSION.age).cloned()
    }

    /// Also ends a browser's open streams.
    fn remove(&self, key: &Key) {
        if let (Some(session), Key::Cookie(_)) = (self.open.borrow_mut().remove(key), key) {
            session.client.end_within(Duration::ZERO);
        }
    }

    fn insert(&self, key: Key, client: Rc<Client>, refresh_token: Option<String>) {
        self.open.borrow_mut().retain(|_, session| session.began.elapsed() < SESSION.age);
        self.surplus().iter().for_each(|it| self.remove(it));
        let refresh = refresh_token.map(|token| Refresh { token, last_failure: None });
        let refresh = refresh.map(|it| Rc::new(Mutex::new(it)));
        self.open.borrow_mut().insert(key, Session { client, began: Instant::now(), refresh });
    }

    fn surplus(&self) -> Option<Key> {
        let open = Some(self.open.borrow()).filter(|it| it.len() >= SESSIONS)?;
        let mut counts: HashMap<_, usize> = HashMap::new();
        open.values().for_each(|it| *counts.entry(&it.client.user).or_default() += 1);
        open.iter()
            .max_by_key(|(_, it)| (counts[&it.client.user], Reverse(it.began)))
            .map(|it| it.0.clone())
    }
}

/// A text that cannot be guessed.
pub(crate) fn random_token() -> Result<String, Problem> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes)
        .map_err(|error| Problem::new(500, format!("cannot get random numbers: {error}")))?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}
