//! Logging in at an OpenID Connect provider, with an authorization code and PKCE.
//!
//! A login has one random secret, which only the browser's cookie holds. It is PKCE's verifier, and
//! the state and the nonce are hashes of it. So unfinished logins take no memory here.

use std::fmt;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use ring::digest::{SHA256, digest};
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::request::{Params, encoded, link};
use crate::response::Problem;
use crate::tokens::{claims, time_left};

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_SIZE: usize = 256 << 10;

/// The longest `Retry-After` that a request waits for, in seconds.
const RETRY_WAIT: u64 = 5;

/// A provider, and the console's registration there.
#[allow(missing_docs)]
pub struct Provider {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Option<String>,
    pub scope: String,
    /// The console's URL. `{host}` stands for the `Host` header.
    pub console_url: String,
    pub http: synod_http::Client,
    /// The discovery document, from the first login on.
    pub metadata: OnceCell<Value>,
}

/// A successful response of the token endpoint.
#[derive(Clone, PartialEq, Eq, Hash, serde::Deserialize)]
pub(crate) struct Grant {
    pub(crate) access_token: String,
    pub(crate) id_token: Option<String>,
    pub(crate) refresh_token: Option<String>,
}

impl Provider {
    /// Where the browser begins its login.
    pub(crate) async fn login_url(&self, host: &str, secret: &str) -> Result<String, Problem> {
        let query = link(
            "",
            &[
                ("response_type", "code"),
                ("client_id", &self.client_id),
                ("redirect_uri", &self.redirect_uri(host)),
                ("scope", &self.scope),
                ("state", &hash("state", secret)),
                ("nonce", &hash("nonce", secret)),
                ("code_challenge", &hash("", secret)),
                ("code_challenge_method", "S256"),
            ],
        );
        let endpoint = self.endpoint("authorization_endpoint").await?;
        Ok(format!("{endpoint}{}{}", if endpoint.contains('?') { '&' } else { '?' }, &query[1..]))
    }

    /// Checks the response that the browser has brought back, and redeems its code.
    pub(crate) async fn redeem(
        &self,
        host: &str,
        secret: &str,
        response: &Params,
    ) -> Result<Grant, Problem> {
        ensure(
            response.get("state") == Some(&hash("state", secret)),
            "the response belongs to another login",
        )?;
        ensure(
            response.get("iss").is_none_or(|it| it == self.issuer),
            "the response is from another provider",
        )?;
        if let Some(error) = response.get("error_description").or(response.get("error")) {
            return Err(rejection(error));
        }
        let grant = self
            .grant(&[
                ("grant_type", "authorization_code"),
                ("code", response.required("code")?),
                ("redirect_uri", &self.redirect_uri(host)),
                ("code_verifier", secret),
            ])
            .await?;
        // It comes straight from the provider, so TLS stands in for its signature.
        let id = grant.id_token.as_deref().and_then(claims).unwrap_or_default();
        let audiences = id["aud"].as_array().map_or(std::slice::from_ref(&id["aud"]), |it| it);
        ensure(id["iss"] == *self.issuer, "the ID token is missing, or from another issuer")?;
        ensure(
            audiences.iter().any(|it| *it == *self.client_id),
            "the ID token is for another client",
        )?;
        ensure(id["nonce"] == hash("nonce", secret), "the ID token belongs to another login")?;
        ensure(time_left(&id).is_some(), "the ID token has expired")?;
        Ok(grant)
    }

    pub(crate) async fn refresh(&self, token: &str) -> Result<Grant, Problem> {
        self.grant(&[("grant_type", "refresh_token"), ("refresh_token", token)]).await
    }

    /// The claims at the userinfo endpoint. There are none if the provider has no such endpoint, or
    /// if the access token is not meant for it.
    pub(crate) async fn user_info(&self, access_token: &str) -> Result<Value, Problem> {
        let Ok(url) = self.endpoint("userinfo_endpoint").await else { return Ok(Value::Null) };
        self.call(url, Some(&format!("Bearer {access_token}")), None).await
    }

    async fn grant(&self, fields: &[(&str, &str)]) -> Result<Grant, Problem> {
        let id = if self.client_secret.is_none() { &*self.client_id } else { "" };
        let form = link("", &[fields, &[("client_id", id)]].concat()).split_off(1);
        let secret = self.client_secret.as_ref();
        let pair = secret.map(|it| format!("{}:{}", encoded(&self.client_id), encoded(it)));
        let basic = pair.map(|it| format!("Basic {}", BASE64_STANDARD.encode(it)));
        let url = self.endpoint("token_endpoint").await?;
        let body = self.call(url, basic.as_deref(), Some(form)).await?;
        let is_temporary = matches!(
            body["error"].as_str(),
            Some("temporarily_unavailable" | "server_error" | "slow_down")
        );
        match body["error_description"].as_str().or(body["error"].as_str()) {
            Some(error) if is_temporary => Err(self.failure(error)),
            Some(error) => Err(rejection(error)),
            None => serde_json::from_value(body).map_err(|_| self.failure("it has sent no token")),
        }
    }

    async fn endpoint(&self, name: &str) -> Result<&str, Problem> {
        let discover = async || {
            let url =
                format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
            let metadata =
                Some(self.call(&url, None, None).await?).filter(|it| it["issuer"] == *self.issuer);
            metadata.ok_or_else(|| {
                self.failure("its discovery document is missing, or does not match oauth.issuer")
            })
        };
        let url = self.metadata.get_or_try_init(discover).await?[name].as_str();
        url.filter(|it| it.starts_with("https://") || self.issuer.starts_with("http://"))
            .ok_or_else(|| self.failure(format!("it has no {name} with TLS")))
    }

    /// Returns the response's JSON, or null if it has none. An overloaded provider gets a second
    /// attempt, and its error is never taken for a rejection of the user.
    async fn call(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<Value, Problem> {
        let call = async {
            let url = url.parse()?;
            let send = || self.http.call(&url, authorization, form.clone());
            let mut response = send().await?;
            if let Some(delay) = retry_delay(&response) {
                sleep(delay).await;
                response = send().await?;
            }
            let status = response.status();
            if status.is_server_error()
                || status.is_redirection()
                || matches!(status.as_u16(), 408 | 429)
            {
                return Err(format!("it responded with {status}; try again later").into());
            }
            let body = synod_http::read(response.into_body(), RESPONSE_SIZE).await?;
            Ok::<Value, synod_http::Error>(serde_json::from_slice(&body).unwrap_or_default())
        };
        timeout(TIMEOUT, call)
            .await
            .map_err(|_| self.failure("timed out"))?
            .map_err(|it| self.failure(it))
    }

    fn redirect_uri(&self, host: &str) -> String {
        self.console_url.trim_end_matches('/').replace("{host}", host) + "/oidc-callback"
    }

    fn failure(&self, reason: impl fmt::Display) -> Problem {
        Problem::new(502, format!("cannot use the identity provider {}: {reason}", self.issuer))
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.issuer)
    }
}

/// Only a request that was not processed is repeated, because codes and tokens may be single-use.
fn retry_delay<B>(response: &hyper::Response<B>) -> Option<Duration> {
    let header = response.headers().get("retry-after");
    let seconds = header.and_then(|it| it.to_str().ok()?.parse().ok()).unwrap_or(1);
    let is_overloaded = matches!(response.status().as_u16(), 429 | 503);
    (is_overloaded && seconds <= RETRY_WAIT).then(|| Duration::from_secs(seconds))
}

fn hash(purpose: &str, secret: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, [purpose, secret].concat().as_bytes()))
}

fn ensure(holds: bool, reason: &str) -> Result<(), Problem> {
    holds.then_some(()).ok_or_else(|| Problem::new(401, format!("{reason}; log in again")))
}

fn rejection(error: &str) -> Problem {
    Problem::new(401, format!("the identity provider rejected the login: {error}"))
}
