//! Decodes keys and values with the schemas of a registry.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::Value;
use synod_client::admin::Admin;
use synod_schemas::api::Registered;
use synod_schemas::{Format, Schema, SchemaKey, split_with_header};
use tokio::time::{Instant, timeout};

use super::api::{Api, RequestError, segment};
use crate::access::settings;

/// Longest wait for a schema with all its references.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a failure is remembered, so that each record does not cause a request.
const RETRY_DELAY: Duration = Duration::from_secs(10);

const MAX_CACHED_SCHEMAS: usize = 1000;

/// A schema registry, and the schemas that were fetched from it.
pub struct Registry {
    api: Api,
    /// Whether data whose schema it does not return is taken for plain bytes.
    is_optional: bool,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// Each result with the time of its request.
    schemas: BTreeMap<SchemaKey, (Result<Arc<Schema>, DecodeError>, Instant)>,
    outage: Option<(DecodeError, Instant)>,
    /// The results of [`Registry::is_integer`], by subject.
    integers: BTreeMap<String, (bool, Instant)>,
}

/// A decoded key or value.
#[derive(Debug)]
pub struct Decoded {
    /// The id of its schema, unless a header names that by its GUID.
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
        Ok(Self { api: Api::at(url)?, is_optional: false, cache: Mutex::default() })
    }

    /// The cluster's own. It `is_optional` for a reader who has not asked for decoding.
    pub fn built_in(admin: Admin, is_optional: bool) -> Self {
        Self { api: Api::BuiltIn(admin), is_optional, cache: Mutex::default() }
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
        Ok(format!("{start}:{}@{host}", segment(&password)))
    }

    /// Decodes a key or a value, given its schema header. `None`: it names no schema.
    pub async fn decode(
        &self,
        header: Option<&[u8]>,
        bytes: &[u8],
    ) -> Option<Result<Decoded, DecodeError>> {
        let (key, data) = split_with_header(header, bytes)?;
        let schema =
            Some(self.schema(key).await).filter(|found| found.is_ok() || !self.is_optional)?;
        let decoded = schema.and_then(|schema| {
            let json = schema.decode(&data.concat()).map_err(DecodeError::Invalid)?;
            let schema_id = if let SchemaKey::Id(id) = key { Some(id) } else { None };
            Ok(Decoded { schema_id, format: schema.format(), json })
        });
        Some(decoded.map_err(|error| match error {
            DecodeError::Invalid(reason) => {
                DecodeError::Invalid(format!("cannot decode with schema {key}: {reason}"))
            }
            unavailable => unavailable,
        }))
    }

    /// Whether eight bytes only look as if they began with a schema id. `subject` is `TOPIC-key` or
    /// `TOPIC-value`. The result holds for the following records too, whose "ids" may all differ.
    pub(crate) async fn is_integer(&self, subject: String, bytes: &[u8]) -> bool {
        if let Some(known) =
            self.cache().integers.get(&subject).filter(|it| it.1.elapsed() < RETRY_DELAY)
        {
            return known.0;
        }
        let list =
            async |path: String| timeout(TIMEOUT, self.api.read::<Value>(&path)).await.ok()?.ok();
        // Subjects may also be named after the record's type.
        let is_foreign = |it: &Value| {
            let name = it["subject"].as_str().unwrap_or_default();
            name != subject && (name.ends_with("-key") || name.ends_with("-value"))
        };
        let is_integer = match self.decode(None, bytes).await {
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

    async fn schema(&self, key: SchemaKey) -> Result<Arc<Schema>, DecodeError> {
        if let Some(known) = self.cache().find(key) {
            return known;
        }
        let late = || self.unavailable(format!("no response within {} s", TIMEOUT.as_secs()));
        let result = timeout(TIMEOUT, self.fetch(key)).await.unwrap_or_else(|_| Err(late()));
        self.cache().insert(key, &result);
        result
    }

    async fn fetch(&self, key: SchemaKey) -> Result<Arc<Schema>, DecodeError> {
        let path = match key {
            SchemaKey::Id(id) => format!("/schemas/ids/{id}"),
            SchemaKey::Guid(guid) => format!("/schemas/guids/{guid}"),
        };
        let failed = |error| self.explain(error, &path);
        let mut root: Registered = self.api.read(&path).await.map_err(failed)?;
        let format = root.schema_type;
        // A descriptor can be of an edition, which the parser for text does not know.
        let query = if format == Format::Protobuf { "&format=serialized" } else { "" };
        if !query.is_empty() {
            root = self.api.read(&format!("{path}?format=serialized")).await.map_err(failed)?;
        }
        let sources = match self.api.sources(&root.references, query).await {
            // JSON can be shown without them.
            Err(RequestError::Status(..)) if format == Format::Json => Vec::new(),
            sources => sources.map_err(failed)?,
        };
        let schema = Schema::parse(&format.to_string(), &root.schema, &sources);
        schema.map(Arc::new).map_err(DecodeError::Invalid)
    }

    fn explain(&self, error: RequestError, path: &str) -> DecodeError {
        match error {
            RequestError::Status(401, _) => {
                self.unavailable("status 401; check the URL's user and password")
            }
            RequestError::Status(status @ (403 | 500), message) => {
                let reason = format!("{}: status {status} for {path} {message}", self.api.place());
                DecodeError::Withheld(reason.trim_end().into())
            }
            RequestError::Status(404, _) => {
                DecodeError::Invalid("not found in the registry".into())
            }
            RequestError::Status(400..429, _) => {
                DecodeError::Invalid(format!("the registry responds: {error}"))
            }
            other => self.unavailable(other),
        }
    }

    fn unavailable(&self, reason: impl fmt::Display) -> DecodeError {
        DecodeError::Unavailable(format!("{}: {reason}", self.api.place()))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("place", &self.api.place()).finish_non_exhaustive()
    }
}

impl Cache {
    fn find(&self, key: SchemaKey) -> Option<Result<Arc<Schema>, DecodeError>> {
        match (self.schemas.get(&key), &self.outage) {
            (Some((result, at)), _) if result.is_ok() || at.elapsed() < RETRY_DELAY => {
                Some(result.clone())
            }
            (_, Some((error, at))) if at.elapsed() < RETRY_DELAY => Some(Err(error.clone())),
            _ => None,
        }
    }

    fn insert(&mut self, key: SchemaKey, result: &Result<Arc<Schema>, DecodeError>) {
        if let Err(error @ DecodeError::Unavailable(_)) = result {
            self.outage = Some((error.clone(), Instant::now()));
            return;
        }
        if self.schemas.len() >= MAX_CACHED_SCHEMAS {
            self.schemas.clear();
        }
        self.schemas.insert(key, (result.clone(), Instant::now()));
    }
}
