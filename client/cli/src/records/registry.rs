//! A client of a Confluent-compatible schema registry, which decodes keys and values.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::Uri;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;
use synod_client_core::security::Tls;
use synod_schemas::{Schema, Source, split};
use tokio::time::{Instant, timeout};

use crate::access::{http, settings};

/// Longest wait for a schema with all its references.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a failure is remembered, so that each record does not cause a request.
const RETRY_DELAY: Duration = Duration::from_secs(10);

const MAX_RESPONSE_SIZE: usize = 1 << 20;
const MAX_REFERENCES: usize = 100;
const MAX_CACHED_SCHEMAS: usize = 1000;

/// A schema registry, and the schemas that were fetched from it.
pub struct Registry {
    address: String,
    prefix: String,
    tls: Option<Tls>,
    authorization: Option<String>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// Each result with the time of its request.
    schemas: BTreeMap<u32, (Result<Arc<Schema>, DecodeError>, Instant)>,
    outage: Option<(DecodeError, Instant)>,
    /// The results of [`Registry::is_integer`], by subject.
    integers: BTreeMap<String, (bool, Instant)>,
}

/// A decoded key or value.
#[derive(Debug)]
pub struct Decoded {
    /// The id of its schema.
    pub schema_id: Option<u32>,
    /// Such as Avro.
    pub format: &'static str,
    /// The content.
    pub json: String,
}

/// Why a key or value with a schema id was not decoded.
#[derive(Debug, Clone, thiserror::Error)]
pub enum DecodeError {
    /// The registry cannot be reached, or rejects the request.
    #[error("cannot use the schema registry at {0}")]
    Unavailable(String),
    /// The registry does not return this schema, but may return others.
    #[error("cannot use the schema registry at {0}")]
    Withheld(String),
    /// The schema is unknown or invalid, or the data does not fit it.
    #[error("{0}")]
    Invalid(String),
}

impl Registry {
    /// Takes `http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]`. Nothing is requested yet.
    ///
    /// # Errors
    /// Why the URL is invalid. The message never contains the password.
    pub fn new(url: &str) -> Result<Self, String> {
        const FORM: &str =
            "invalid schema registry URL: expected http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]";
        let url: Uri = url.parse().map_err(|_| FORM)?;
        let authority = url.authority().ok_or(FORM)?.as_str();
        let (user, host) = authority.rsplit_once('@').unzip();
        let (tls, port) = match url.scheme_str() {
            Some("http") => (None, 80),
            Some("https") => (Some(Tls::with_system_cas().map_err(|it| it.to_string())?), 443),
            _ => return Err(FORM.into()),
        };
        let host = host.unwrap_or(authority);
        let address = match url.port() {
            Some(_) => host.into(),
            None if url.host() == Some(host) && !host.is_empty() => format!("{host}:{port}"),
            None => return Err(FORM.into()),
        };
        let user = user.map(|it| BASE64.encode(percent_decode_str(it).collect::<Vec<_>>()));
        let authorization = user.map(|it| format!("Basic {it}"));
        let prefix = url.path().trim_end_matches('/').into();
        Ok(Self { address, prefix, tls, authorization, cache: Mutex::default() })
    }

    /// Completes `http[s]://USER@HOST` with the password in `file`, if there is one.
    ///
    /// # Errors
    /// The file does not hold one line, or the URL has no user or already a password.
    pub fn url_with_password(url: &str, file: Option<&Path>) -> Result<String, String> {
        let Some(file) = file else { return Ok(url.into()) };
        let parts = url.rsplit_once('@').filter(|(start, _)| start.matches(':').count() == 1);
        let (start, host) = parts
            .ok_or("with a password file, the schema registry URL must be http[s]://USER@HOST")?;
        let password = settings::Source::File(file.into()).secret()?;
        Ok(format!("{start}:{}@{host}", utf8_percent_encode(&password, NON_ALPHANUMERIC)))
    }

    /// Decodes a key or a value. `None`: it does not start with a schema id.
    pub async fn decode(&self, bytes: &[u8]) -> Option<Result<Decoded, DecodeError>> {
        let (schema_id, data) = split(bytes)?;
        let decoded = self.schema(schema_id).await.and_then(|schema| {
            let json = schema.decode(data).map_err(DecodeError::Invalid)?;
            Ok(Decoded { schema_id: Some(schema_id), format: schema.format(), json })
        });
        Some(decoded.map_err(|error| match error {
            DecodeError::Invalid(reason) => {
                DecodeError::Invalid(format!("cannot decode with schema {schema_id}: {reason}"))
            }
            unavailable => unavailable,
        }))
    }

    /// Whether eight bytes only look as if they began with a schema id. `subject` is `TOPIC-key` or
    /// `TOPIC-value`. The result holds for the following records too, whose "ids" may all differ.
    pub(super) async fn is_integer(&self, subject: String, bytes: &[u8]) -> bool {
        if let Some(known) =
            self.cache().integers.get(&subject).filter(|it| it.1.elapsed() < RETRY_DELAY)
        {
            return known.0;
        }
        let list = async |path: String| timeout(TIMEOUT, self.get(&path)).await.ok()?.ok();
        // Subjects may also be named after the record's type.
        let is_foreign = |it: &Value| {
            let name = it["subject"].as_str().unwrap_or_default();
            name != subject && (name.ends_with("-key") || name.ends_with("-value"))
        };
        let is_integer = match self.decode(bytes).await {
            Some(Ok(Decoded { schema_id: Some(id), .. })) => {
                let uses = list(format!("/schemas/ids/{id}/versions")).await.unwrap_or_default();
                uses.as_array().is_some_and(|it| !it.is_empty() && it.iter().all(is_foreign))
            }
            Some(Err(DecodeError::Unavailable(_))) => return false,
            _ => list(format!("/subjects/{subject}/versions")).await.is_none(),
        };
        let integers = &mut self.cache().integers;
        integers.retain(|_, it| it.1.elapsed() < RETRY_DELAY);
        integers.insert(subject, (is_integer, Instant::now()));
        is_integer
    }

    async fn schema(&self, id: u32) -> Result<Arc<Schema>, DecodeError> {
        if let Some(known) = self.cache().find(id) {
            return known;
        }
        let late = || self.unavailable(format!("no response within {} s", TIMEOUT.as_secs()));
        let result = timeout(TIMEOUT, self.fetch(id)).await.unwrap_or_else(|_| Err(late()));
        self.cache().insert(id, &result);
        result
    }

    async fn fetch(&self, id: u32) -> Result<Arc<Schema>, DecodeError> {
        let mut root = self.get(&format!("/schemas/ids/{id}")).await?;
        let schema_type = root["schemaType"].as_str().unwrap_or("AVRO").to_owned();
        let format = if schema_type == "PROTOBUF" { "&format=serialized" } else { "" };
        if !format.is_empty() {
            root = self.get(&format!("/schemas/ids/{id}?format=serialized")).await?;
        }
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let references_of = |it: &Value| it["references"].as_array().cloned().unwrap_or_default();
        let first = if schema_type == "JSON" { Vec::new() } else { references_of(&root) };
        // Depth first: each schema on the path waits for its remaining references.
        let mut path: Vec<(Option<Source>, Vec<Value>)> = vec![(None, first)];
        let (mut names, mut sources) = (Vec::new(), Vec::new());
        while let Some((_, pending)) = path.last_mut() {
            let Some(reference) = pending.pop() else {
                sources.extend(path.pop().and_then(|(source, _)| source));
                continue;
            };
            let (name, subject) = (text(&reference["name"]), text(&reference["subject"]));
            if names.contains(&name) {
                continue;
            }
            if names.len() == MAX_REFERENCES {
                return Err(DecodeError::Invalid(format!("more than {MAX_REFERENCES} references")));
            }
            names.push(name.clone());
            let subject = utf8_percent_encode(&subject, NON_ALPHANUMERIC);
            let version = reference["version"].as_i64().unwrap_or(-1);
            let url = format!("/subjects/{subject}/versions/{version}?deleted=true{format}");
            let schema = self.get(&url).await?;
            path.push((
                Some(Source { name, text: text(&schema["schema"]) }),
                references_of(&schema),
            ));
        }
        let schema = Schema::parse(&schema_type, &text(&root["schema"]), &sources);
        schema.map(Arc::new).map_err(DecodeError::Invalid)
    }

    async fn get(&self, path: &str) -> Result<Value, DecodeError> {
        let path = format!("{}{path}", self.prefix);
        let (tls, authorization) = (self.tls.as_ref(), self.authorization.as_deref());
        let page = http::fetch(&self.address, &path, tls, authorization, MAX_RESPONSE_SIZE).await;
        let page = page.map_err(|failure| self.unavailable(failure.reason()))?;
        let withheld = |reason: &str| DecodeError::Withheld(format!("{}: {reason}", self.address));
        match page.status {
            200 => serde_json::from_str(&page.body)
                .map_err(|_| withheld("the response is not JSON, or exceeds 1 MiB")),
            401 => Err(self.unavailable("status 401; check the URL's user and password")),
            status @ (403 | 500) => Err(withheld(&format!("status {status} for {path}"))),
            404 => Err(DecodeError::Invalid("not found in the registry".into())),
            status @ 400..429 => Err(DecodeError::Invalid(format!("registry status {status}"))),
            status => Err(self.unavailable(format!("status {status}"))),
        }
    }

    fn unavailable(&self, reason: impl fmt::Display) -> DecodeError {
        DecodeError::Unavailable(format!("{}: {reason}", self.address))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Cache {
    fn find(&self, id: u32) -> Option<Result<Arc<Schema>, DecodeError>> {
        match (self.schemas.get(&id), &self.outage) {
            (Some((result, at)), _) if result.is_ok() || at.elapsed() < RETRY_DELAY => {
                Some(result.clone())
            }
            (_, Some((error, at))) if at.elapsed() < RETRY_DELAY => Some(Err(error.clone())),
            _ => None,
        }
    }

    fn insert(&mut self, id: u32, result: &Result<Arc<Schema>, DecodeError>) {
        if let Err(error @ DecodeError::Unavailable(_)) = result {
            self.outage = Some((error.clone(), Instant::now()));
            return;
        }
        if self.schemas.len() >= MAX_CACHED_SCHEMAS {
            self.schemas.clear();
        }
        self.schemas.insert(id, (result.clone(), Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_the_address_the_prefix_and_basic_authentication() {
        let registry = Registry::new("http://me:p%40ss@[::1]/apis/ccompat/").unwrap();
        assert_eq!((&*registry.address, &*registry.prefix), ("[::1]:80", "/apis/ccompat"));
        assert_eq!(registry.authorization.as_deref(), Some("Basic bWU6cEBzcw=="));
        for url in ["", "host:8081", "ftp://me:secret@host", "http://me:secret@host:99999", "/a"] {
            assert!(Registry::new(url).is_err_and(|error| !error.contains("secret")), "{url}");
        }
    }
}
