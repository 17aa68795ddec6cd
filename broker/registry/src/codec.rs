//! Converts between JSON and the formats of schemas, for clients that have no serializer.

use std::sync::Arc;

use bytes::Bytes;
use synod_schemas::{Schema, SchemaKey, frame, split_with_header};

use crate::client::Client;
use crate::errors::Result;

/// How long a job waits for the registry before its client is told to retry.
const TIMEOUT_MS: u64 = 3000;

/// In each result, the outer error means that the registry is unavailable.
#[derive(Debug)]
pub struct Codec {
    client: Client,
}

impl Codec {
    /// It takes no memory until it is used.
    pub fn new(client: &Client) -> Codec {
        Codec { client: client.with_timeout(TIMEOUT_MS) }
    }

    /// Encodes JSON with the latest version of a subject.
    ///
    /// # Errors
    /// The inner one says why it does not fit.
    pub async fn encode(&self, subject: &str, json: Bytes) -> Result<Result<Bytes, String>> {
        let (version, entry) = match self.client.version(subject, None, false).await {
            Err(missing) if missing.status() < 500 => return Ok(Err(missing.message)),
            found => found?,
        };
        let misfit = format!("it does not fit version {} of {subject}", version.number);
        let Ok(schema) = self.client.schema(&entry).await? else { return Ok(Err(misfit)) };
        let encode = move || {
            let text = str::from_utf8(&json).map_err(|_| "it is not UTF-8".to_owned());
            let data = text.and_then(|text| schema.encode(text, None));
            data.map(|data| frame(entry.id, &data).into()).map_err(|why| format!("{misfit}: {why}"))
        };
        self.client.offload(encode).await
    }

    /// The JSON of a key or a value, given its schema header.
    ///
    /// # Errors
    /// None if it names no known schema, or does not fit it. The result is then `None`.
    pub async fn decode(&self, header: Option<&[u8]>, bytes: &[u8]) -> Result<Option<Bytes>> {
        let Some((key, data)) = split_with_header(header, bytes) else { return Ok(None) };
        let Some(schema) = self.schema(key).await? else { return Ok(None) };
        let data = data.concat();
        self.client.offload(move || schema.decode(&data).ok().map(Bytes::from)).await
    }

    async fn schema(&self, key: SchemaKey) -> Result<Option<Arc<Schema>>> {
        if let SchemaKey::Id(id) = key
            && let Some(schema) = self.client.parsed.get(id)
        {
            return Ok(Some(schema));
        }
        let Some(entry) = self.client.entry(key).await? else { return Ok(None) };
        Ok(self.client.schema(&entry).await?.ok())
    }
}
