//! Requests to a registry's REST API.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Uri;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::security::Tls;
use synod_schemas::Source;
use synod_schemas::api::{ApiError, Command, Reference, Registered};
use synod_schemas::limits::REFERENCE_COUNT;
use synod_wire::ErrorCode;
use tokio::time::timeout;

use crate::access::http;
use crate::terminal::output::Failure;

/// Of one request to another registry.
const TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_SIZE: usize = 32 << 20;

pub(crate) enum Api {
    /// Over Kafka's protocol, with the connection's user.
    BuiltIn(Admin),
    /// It only reads.
    Http { address: String, prefix: String, tls: Option<Tls>, authorization: Option<String> },
}

#[derive(Clone, Debug)]
pub(crate) enum RequestError {
    /// There is no response.
    Failed(String),
    /// The HTTP status, and the registry's message if it has sent one.
    Status(u16, String),
}

impl RequestError {
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, RequestError::Status(404, _))
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestError::Status(status, message) if message.is_empty() => {
                write!(f, "status {status}")
            }
            RequestError::Failed(reason) | RequestError::Status(_, reason) => f.write_str(reason),
        }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Failure {
        Failure::failed(error)
    }
}

/// A name as one segment of a path.
pub(crate) fn segment(name: &str) -> impl fmt::Display {
    utf8_percent_encode(name, NON_ALPHANUMERIC)
}

impl Api {
    /// Takes `http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]`. The error never has the password.
    pub(crate) fn at(url: &str) -> Result<Api, String> {
        const FORM: &str =
            "invalid schema registry URL: expected http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]";
        let url: Uri = url.parse().map_err(|_| FORM)?;
        let authority = url.authority().ok_or(FORM)?.as_str();
        let (user, host) = authority.rsplit_once('@').unzip();
        let (tls, port) = match url.scheme_str() {
            Some("http") => (None, 80),
            Some("https") => {
                (Some(Tls::with_system_cas().map_err(|error| error.to_string())?), 443)
            }
            _ => return Err(FORM.into()),
        };
        let host = host.unwrap_or(authority);
        let address = match url.port() {
            Some(_) => host.into(),
            None if url.host() == Some(host) && !host.is_empty() => format!("{host}:{port}"),
            None => return Err(FORM.into()),
        };
        let user = user.map(|user| BASE64.encode(percent_decode_str(user).collect::<Vec<_>>()));
        let authorization = user.map(|credentials| format!("Basic {credentials}"));
        let prefix = url.path().trim_end_matches('/').into();
        Ok(Api::Http { address, prefix, tls, authorization })
    }

    /// Where it is, for a message.
    pub(crate) fn place(&self) -> &str {
        match self {
            Api::BuiltIn(_) => "the cluster",
            Api::Http { address, .. } => address,
        }
    }

    pub(crate) async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.send("GET", path, &Value::Null).await
    }

    /// `None` for the status 404.
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, RequestError> {
        match self.read(path).await {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: &impl serde::Serialize,
    ) -> Result<T, RequestError> {
        let (status, text) = match self {
            Api::BuiltIn(admin) => {
                let body = serde_json::to_string(body).unwrap_or_default();
                let command =
                    Command::SchemaRequest { method: method.into(), target: path.into(), body };
                admin.job_command("schema registry", &command).await.map_err(of_client_error)?
            }
            Api::Http { address, prefix, tls, authorization } => {
                let path = format!("{prefix}{path}");
                let page = http::fetch(
                    address,
                    &path,
                    tls.as_ref(),
                    authorization.as_deref(),
                    RESPONSE_SIZE,
                );
                let late =
                    |_| RequestError::Failed(format!("no response within {} s", TIMEOUT.as_secs()));
                let page = timeout(TIMEOUT, page).await.map_err(late)?;
                page.map(|page| (page.status, page.body))
                    .map_err(|failure| RequestError::Failed(failure.reason()))?
            }
        };
        if status != 200 {
            let message = serde_json::from_str(&text).map(|error: ApiError| error.message);
            return Err(RequestError::Status(status, message.unwrap_or_default()));
        }
        serde_json::from_str(&text)
            .map_err(|error| RequestError::Status(500, format!("unexpected response: {error}")))
    }

    /// All that these references lead to, each after what it refers to itself. `query` is appended
    /// to each request.
    pub(crate) async fn sources(
        &self,
        references: &[Reference],
        query: &str,
    ) -> Result<Vec<Source>, RequestError> {
        // Depth first: each schema on the path waits for its remaining references.
        let mut path: Vec<(Option<Source>, Vec<Reference>)> = vec![(None, references.into())];
        let mut names = Vec::new();
        let mut sources = Vec::new();
        while let Some((_, pending)) = path.last_mut() {
            let Some(Reference { name, subject, version }) = pending.pop() else {
                sources.extend(path.pop().and_then(|(source, _)| source));
                continue;
            };
            if names.contains(&name) {
                continue;
            }
            if names.len() == REFERENCE_COUNT {
                return Err(RequestError::Status(
                    422,
                    format!("more than {REFERENCE_COUNT} references"),
                ));
            }
            names.push(name.clone());
            let url =
                format!("/subjects/{}/versions/{version}?deleted=true{query}", segment(&subject));
            let schema: Registered = self.read(&url).await?;
            path.push((Some(Source { name, text: schema.schema }), schema.references));
        }
        Ok(sources)
    }
}

fn of_client_error(error: Error) -> RequestError {
    match error {
        Error::Broker { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, .. } => {
            RequestError::Status(403, error.to_string())
        }
        Error::Unsupported { .. } | Error::Broker { code: ErrorCode::INVALID_REQUEST, .. } => {
            RequestError::Failed(
                "the cluster has no built-in schema registry; it is not Synod, or is older".into(),
            )
        }
        other => RequestError::Failed(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_the_address_the_prefix_and_basic_authentication() {
        let Ok(Api::Http { address, prefix, authorization, .. }) =
            Api::at("http://me:p%40ss@[::1]/apis/ccompat/")
        else {
            panic!("the URL is valid");
        };
        assert_eq!((&*address, &*prefix), ("[::1]:80", "/apis/ccompat"));
        assert_eq!(authorization.as_deref(), Some("Basic bWU6cEBzcw=="));
        for url in ["", "host:8081", "ftp://me:secret@host", "http://me:secret@host:99999", "/a"] {
            assert!(Api::at(url).is_err_and(|error| !error.contains("secret")), "{url}");
        }
    }
}
