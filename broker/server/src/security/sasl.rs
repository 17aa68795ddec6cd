//! SASL mechanisms: responds to a client's tokens until it is authenticated.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::json;
use synod_cluster::security::SecurityImage;
use synod_wire::security::{Mechanism, ScramMechanism};
use tokio::sync::Semaphore;

use super::Listener;
use super::claims::token_user;
use super::jwt::Token;
use super::scram::{Account, Challenge};
use crate::clock::unix_time_ms;
use crate::random::random_id;

/// Passwords that are hashed at once: anybody can ask for that, and logs need the threads, too.
static HASHING: Semaphore = Semaphore::const_new(2);

/// Why an authentication failed.
#[derive(Debug)]
pub(crate) struct Failure {
    /// Whom it claimed to be, if it came so far.
    pub(crate) user: String,
    pub(crate) reason: String,
    /// Whether the client gets the reason too, and not only the audit log.
    pub(crate) is_public: bool,
}

impl Failure {
    pub(crate) fn new(user: &str, reason: impl ToString) -> Failure {
        Failure { user: user.into(), reason: reason.to_string(), is_public: false }
    }
}

/// A login that waits for the client's next token.
#[derive(Debug)]
pub(crate) enum Exchange {
    Begun(Mechanism),
    Scram(Box<Challenge>),
    /// The client was told that its bearer token is refused, and has to acknowledge that.
    Refused(Failure),
}

#[derive(Debug)]
pub(crate) enum Step {
    More(Exchange),
    /// `lifetime`: how long the proof holds, if not for ever.
    Done {
        user: String,
        groups: Vec<String>,
        lifetime: Option<Duration>,
    },
}

impl Exchange {
    /// Takes a token, and says what it is answered.
    pub(crate) async fn step(
        self,
        token: &[u8],
        listener: &Listener,
        security: &SecurityImage,
    ) -> Result<(String, Step), Failure> {
        let token = str::from_utf8(token)
            .map_err(|_| Failure::new("", "the message is not valid UTF-8"))?;
        let done = |user| Step::Done { user, groups: Vec::new(), lifetime: None };
        match self {
            Exchange::Begun(Mechanism::Plain) => {
                Ok((String::new(), done(plain(token, security).await?)))
            }
            Exchange::Begun(Mechanism::Scram(mechanism)) => {
                let nonce = random_id().map_err(|error| Failure::new("", error))?;
                let find = |user: &str| Account::find(security, user, &[mechanism]);
                let (next, answer) =
                    Challenge::new(token, &BASE64_URL_SAFE_NO_PAD.encode(nonce), find)?;
                Ok((answer, Step::More(Exchange::Scram(Box::new(next)))))
            }
            Exchange::Scram(challenge) => {
                challenge.finish(token).map(|(user, it)| (it, done(user)))
            }
            Exchange::Begun(Mechanism::OAuthBearer) => oauth(token, listener).await,
            Exchange::Refused(failure) => Err(failure),
        }
    }
}

async fn plain(token: &str, security: &SecurityImage) -> Result<String, Failure> {
    let [acts_as, user, password] = token.splitn(4, '\0').collect::<Vec<_>>()[..] else {
        return Err(Failure::new("", "malformed PLAIN message"));
    };
    check_acts_as(acts_as, user)?;
    check_password(security, user, password).await
}

/// The user, if this is their password.
pub(crate) async fn check_password(
    security: &SecurityImage,
    user: &str,
    password: &str,
) -> Result<String, Failure> {
    let account = Account::find(security, user, &[ScramMechanism::Sha512, ScramMechanism::Sha256]);
    let (password, turn) = (password.to_owned(), HASHING.acquire().await);
    let checked = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        account.check_password(&password)
    });
    checked.await.map_err(|error| Failure::new(user, error))?
}

async fn oauth(message: &str, listener: &Listener) -> Result<(String, Step), Failure> {
    let parts = || {
        let (acts_as, pairs) = message.strip_prefix("n,")?.split_once(",\x01")?;
        let token = pairs.split('\x01').find_map(|pair| bearer(pair.strip_prefix("auth=")?))?;
        listener.jwks.as_ref().map(|_| (acts_as.strip_prefix("a=").unwrap_or(acts_as), token))
    };
    let (acts_as, token) =
        parts().ok_or_else(|| Failure::new("", "malformed OAUTHBEARER message"))?;
    match check_token(token, listener).await {
        Ok((user, groups, lifetime)) => {
            check_acts_as(acts_as, &user)?;
            Ok((String::new(), Step::Done { user, groups, lifetime: Some(lifetime) }))
        }
        Err(failure) => Ok(reject_token(failure)),
    }
}

/// The user of a bearer token, their groups, and for how long it holds.
pub(crate) async fn check_token(
    token: &str,
    listener: &Listener,
) -> Result<(String, Vec<String>, Duration), Failure> {
    let jwks =
        listener.jwks.as_ref().ok_or_else(|| Failure::new("", "the listener takes no tokens"))?;
    let verified = async {
        let token = Token::parse(token)?;
        let keys = jwks.keys(token.key_id()).await;
        token.verify(&keys, unix_time_ms())
    };
    let (claims, lifetime) = verified.await.map_err(|reason| Failure::new("", reason))?;
    let config = &listener.config.oauth;
    let (user, groups) = token_user(&claims, config).map_err(|reason| {
        // The provider has signed this token, so its holder may know what it lacks.
        let user = claims[&*config.subject_claim].as_str().unwrap_or_default().into();
        Failure { user, reason, is_public: true }
    })?;
    Ok((user, groups, lifetime))
}

fn reject_token(failure: Failure) -> (String, Step) {
    let mut error = json!({ "status": "invalid_token" });
    if failure.is_public {
        error["error_description"] = json!(failure.reason);
    }
    (error.to_string(), Step::More(Exchange::Refused(failure)))
}

fn check_acts_as(acts_as: &str, user: &str) -> Result<(), Failure> {
    match acts_as.is_empty() || acts_as == user {
        true => Ok(()),
        false => {
            Err(Failure::new(user, "the authorization id differs from the authenticated user"))
        }
    }
}

/// The token in `Bearer TOKEN`.
pub(crate) fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
