//! Passwords and tokens, which the cluster checks.

use std::net::IpAddr;
use std::rc::Rc;

use base64::prelude::{BASE64_STANDARD, Engine};
use synod_client::Error;
use synod_client::security::{Mechanism, Sasl};

use super::{Client, User, grant};
use crate::attempts::Attempts;
use crate::oidc::Grant;
use crate::response::Problem;
use crate::settings::Settings;

/// Most characters of a rejected user name in the log.
const LOGGED_LENGTH: usize = 80;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Credentials {
    Password {
        user: String,
        password: String,
    },
    Token(String),
    /// The tokens of a single sign-on.
    Grant(Grant),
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

    pub(super) async fn authenticate(
        &self,
        attempts: &Attempts,
        peer: IpAddr,
        settings: &Settings,
    ) -> Result<Rc<Client>, Problem> {
        let candidates = self.clients(settings).await.inspect_err(|problem| {
            tracing::info!(%peer, "rejected a login to the console: {}", problem.message);
        })?;
        let (cause, message) = match self {
            Self::Password { .. } => {
                ("wrong user name or password", "the user name or the password is wrong")
            }
            _ => ("invalid token", "the cluster rejected the token; its audit log has the reason"),
        };
        let user = candidates.first().and_then(|it| it.user.as_ref()).map_or("", |it| &it.name);
        let attempt = attempts.begin(peer).await;
        for client in candidates.iter().map(|client| client.for_caller(settings.caller(peer))) {
            match client.cluster().await {
                Ok(_) => {
                    let user = client.user.as_ref().map_or("", |it| &it.name);
                    tracing::info!(?user, %peer, "a user authenticated to the console");
                    attempt.succeed();
                    return Ok(client);
                }
                Err(Error::Authentication { .. } | Error::Config(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let user: String = user.chars().take(LOGGED_LENGTH).collect();
        tracing::info!(?user, %peer, "rejected a login to the console: {cause}");
        Err(Problem::new(401, message))
    }

    /// The clients to try in turn.
    async fn clients(&self, settings: &Settings) -> Result<Vec<Rc<Client>>, Problem> {
        match (self, &settings.tokens) {
            (Self::Password { user, password }, _) => Ok(with_password(user, password, settings)),
            (Self::Token(token), Some(tokens)) => {
                let client = Client::with_token(token, None, tokens);
                Ok(vec![client.map_err(|reason| Problem::new(401, reason))?])
            }
            (Self::Grant(grant), Some(tokens)) => grant::clients(grant, tokens).await,
            (_, None) => Err(Problem::new(401, "no listener has OAUTHBEARER")),
        }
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
        let user = User { name: name.into(), display_name: name.into(), groups: Vec::new() };
        Some(Client::new(Some(user), settings.client.clone().sasl(sasl), Some(version)))
    };
    settings.mechanisms.iter().filter_map(client).collect()
}
