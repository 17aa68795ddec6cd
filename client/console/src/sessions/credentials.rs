//! Passwords and tokens, which the cluster checks.

use std::future::ready;
use std::net::IpAddr;
use std::rc::Rc;

use base64::prelude::{BASE64_STANDARD, Engine};
use synod_client::Error;
use synod_client::security::{Mechanism, Sasl};

use super::{Client, User};
use crate::attempts::Attempts;
use crate::oidc::Grant;
use crate::response::Problem;
use crate::settings::Settings;
use crate::tokens::{claims, time_left};

/// Most characters of a rejected user name in the log.
const LOGGED_LENGTH: usize = 80;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

impl Credentials {
    /// Without OAuth, a bearer token is meant for a proxy or for `/metrics`.
    pub(super) fn of_header(authorization: &str, settings: &Settings) -> Option<Self> {
        let (scheme, value) = authorization.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") && settings.tokens.is_some() {
            return Some(Self::Token(value.trim().into()));
        }
        let text = String::from_utf8(BASE64_STANDARD.decode(value.trim()).ok()?).ok()?;
        let (user, password) =
            text.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        Some(Self::Password { user: user.into(), password: password.into() })
    }

    /// The access token if it is meant for the cluster, and otherwise the ID token.
    pub(crate) fn of_grant(grant: &Grant, settings: &Settings) -> Self {
        let access = settings.tokens.as_ref().zip(claims(&grant.access_token));
        let is_ours = access.is_some_and(|(tokens, claims)| (tokens.user_of)(&claims).is_ok());
        Self::Token(
            grant.id_token.as_ref().filter(|_| !is_ours).unwrap_or(&grant.access_token).clone(),
        )
    }

    /// The result is logged here, because the audit log has only the broker's own address.
    pub(super) async fn authenticate(
        &self,
        attempts: &Attempts,
        peer: IpAddr,
        settings: &Settings,
    ) -> Result<Rc<Client>, Problem> {
        let (candidates, cause, message) = match self {
            Self::Password { user, password } => (
                with_password(user, password, settings),
                "wrong user name or password",
                "the user name or the password is wrong",
            ),
            Self::Token(token) => (
                vec![with_token(token, settings).map_err(|it| Problem::new(401, it))?],
                "invalid token",
                "the cluster rejected the token; its audit log has the reason",
            ),
        };
        let user = candidates.first().and_then(|it| it.user.as_ref()).map_or("", |it| &it.name);
        let attempt = attempts.begin(peer).await;
        for client in &candidates {
            match client.cluster().await {
                Ok(_) => {
                    tracing::info!(?user, %peer, "a user authenticated to the console");
                    attempt.succeed();
                    return Ok(client.clone());
                }
                Err(Error::Authentication { .. } | Error::Config(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let user: String = user.chars().take(LOGGED_LENGTH).collect();
        tracing::info!(?user, %peer, "rejected a login to the console: {cause}");
        Err(Problem::new(401, message))
    }
}

/// A user may have credentials for only some mechanisms.
fn with_password(name: &str, password: &str, settings: &Settings) -> Vec<Rc<Client>> {
    let version = settings.password_versions.of(name);
    let client = |mechanism: &Mechanism| {
        let sasl = match mechanism {
            Mechanism::Plain => Sasl::plain(name, password),
            Mechanism::Scram(scram) => Sasl::scram(*scram, name, password),
            Mechanism::OAuthBearer => return None,
        };
        let user = User { name: name.into(), groups: Vec::new() };
        Some(Client::new(Some(user), settings.client.clone().sasl(sasl), Some(version)))
    };
    settings.mechanisms.iter().filter_map(client).collect()
}

fn with_token(token: &str, settings: &Settings) -> Result<Rc<Client>, &'static str> {
    let tokens = settings.tokens.as_ref().ok_or("no listener has OAUTHBEARER")?;
    let claims = claims(token).ok_or("the token is not a JWT")?;
    let ((name, groups), token) = ((tokens.user_of)(&claims)?, token.to_owned());
    let sasl = Sasl::token(move || ready(Ok::<_, String>(token.clone())));
    let client = Client::new(Some(User { name, groups }), tokens.client.clone().sasl(sasl), None);
    client.end_within(time_left(&claims).ok_or("the token has expired")?);
    Ok(client)
}
