//! Gets OAUTHBEARER tokens from a token endpoint, with OAuth's client credentials grant.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::Uri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use synod_client::security::Sasl;
use synod_http::{Client, Error};
use tokio::sync::Mutex;

use super::settings::{Source, trusting};

const RESPONSE_SIZE: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct TokenEndpoint {
    pub(super) url: Uri,
    /// The client's id and secret, with a colon between them.
    pub(super) credentials: Source,
    pub(super) scope: Option<String>,
    pub(super) ca: Option<Source>,
}

impl TokenEndpoint {
    /// All connections share a token for half of its lifetime.
    pub(super) fn sasl(&self) -> Sasl {
        let shared = Arc::new((self.clone(), Mutex::new(None)));
        Sasl::token(move || {
            let shared = shared.clone();
            async move {
                let mut cached = shared.1.lock().await;
                let token = match cached.take().filter(|(_, until)| Instant::now() < *until) {
                    Some(token) => token,
                    None => shared.0.fetch().await.map_err(|it| format!("token endpoint: {it}"))?,
                };
                Ok::<_, String>(cached.insert(token).0.clone())
            }
        })
    }

    async fn fetch(&self) -> Result<(String, Instant), Error> {
        let client = Client::new(trusting(self.ca.as_ref()).map(|it| it.rustls_config()));
        let authorization = format!("Basic {}", BASE64_STANDARD.encode(self.credentials.read()?));
        let mut form = "grant_type=client_credentials".to_owned();
        form.extend(
            self.scope
                .iter()
                .map(|it| format!("&scope={}", utf8_percent_encode(it, NON_ALPHANUMERIC))),
        );
        let client = client.with_environment_proxies();
        let (head, body) =
            client.call(&self.url, Some(&authorization), Some(form)).await?.into_parts();
        let body = synod_http::read(body, RESPONSE_SIZE).await?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let Some(token) = body["access_token"].as_str().filter(|_| head.status.is_success()) else {
            let cause =
                body["error"].as_str().unwrap_or("no access_token").escape_debug().to_string();
            return Err(format!("{} ({cause:.64})", head.status).into());
        };
        let seconds = body["expires_in"].as_u64().unwrap_or(60).min(86_400);
        Ok((token.into(), Instant::now() + Duration::from_secs(seconds) / 2))
    }
}
