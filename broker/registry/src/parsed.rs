//! The parsed schemas that a broker's clients use.
//!
//! They are kept by id, which never changes its schema. A GUID may: it covers only the names and
//! versions of the references, which can be deleted and registered again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_schemas::Schema;

use crate::client::Client;
use crate::content::Entry;
use crate::errors::{Result, no_schema};
use crate::lru::Lru;

/// About the most bytes of all schemas.
const SIZE: usize = 256 << 20;

/// A parsed schema takes about this many times the bytes of its text.
const GROWTH: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Parsed(Mutex<Lru<u32, Arc<Schema>, SIZE>>);

impl Parsed {
    pub(crate) fn get(&self, id: u32) -> Option<Arc<Schema>> {
        self.lock().get(&id).cloned()
    }

    /// The inner error says why the schema is invalid.
    pub(crate) async fn of(&self, client: &Client, entry: &Entry) -> Result<Result<Arc<Schema>>> {
        if let Some(schema) = self.get(entry.id) {
            return Ok(Ok(schema));
        }
        let Some(content) = entry.content.clone() else {
            return Ok(Err(no_schema(synod_schemas::SchemaKey::Id(entry.id))));
        };
        let dependencies = match client.dependencies(&content).await? {
            Ok(dependencies) => dependencies,
            Err(invalid) => return Ok(Err(invalid)),
        };
        let parse = move || {
            let schema = content.parse(&dependencies)?;
            let sizes = dependencies.iter().map(|to| to.content.size());
            let size = GROWTH * (content.size() + sizes.sum::<usize>()) + schema.patterns_size();
            Ok((Arc::new(schema), size))
        };
        Ok(client.offload(parse).await?.map(|(schema, size)| {
            self.lock().insert(entry.id, schema.clone(), size);
            schema
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Lru<u32, Arc<Schema>, SIZE>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
