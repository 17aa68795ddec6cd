//! Bearer tokens. The cluster verifies them, when the console connects with OAUTHBEARER.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jiff::Timestamp;
use serde_json::Value;
use synod_client::ClientConfig;

use crate::oidc::Provider;

type UserOf = dyn Fn(&Value) -> Result<(String, Vec<String>), String> + Send + Sync;
type HasGroups = dyn Fn(&Value) -> bool + Send + Sync;

/// How the console uses tokens.
#[derive(Clone)]
pub struct Tokens {
    /// For a listener with OAUTHBEARER.
    pub client: ClientConfig,
    /// As [`Settings::advertised`](crate::Settings::advertised), for that listener.
    pub advertised: Vec<String>,
    /// The user and the groups in a token's claims, if it is meant for the cluster.
    pub user_of: Arc<UserOf>,
    /// Whether claims say that the user is in a group. `None`: groups have no effect.
    pub has_groups: Option<Arc<HasGroups>>,
    /// Where browsers get a token.
    pub provider: Option<Arc<Provider>>,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

/// The claims of a JWT. Nothing is verified.
pub(crate) fn claims(token: &str) -> Option<Value> {
    let encoded = token.split('.').nth(1)?.trim_end_matches('=');
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()
}

/// A name for people to read, since the user name is often a random id.
pub(crate) fn display_name(claims: &Value) -> Option<&str> {
    let names = ["name", "preferred_username", "email"].map(|it| claims[it].as_str());
    names.into_iter().flatten().find(|it| !it.trim().is_empty())
}

/// `None`: the token has expired.
pub(crate) fn time_left(claims: &Value) -> Option<Duration> {
    let now = Timestamp::now().as_millisecond() as f64 / 1000.0;
    Duration::try_from_secs_f64(claims["exp"].as_f64()? - now).ok()
}
