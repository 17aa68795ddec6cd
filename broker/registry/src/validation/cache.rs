//! The registrations and the parsed schemas that a broker's producers have used.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_schemas::{Schema, SchemaKey};

use crate::client::Client;
use crate::query::{Answer, Query};

/// A registration that is in use is checked again this often, so a permanent deletion takes effect.
const REFRESH_MS: u64 = 10_000;

/// For how long topics that only count leave an unavailable registry alone.
const PAUSE_MS: u64 = 5000;

/// At either limit, that part of the cache is emptied. A parsed schema is many times its text.
const REGISTRATION_COUNT: usize = 20_000;
const TEXT_SIZE: usize = 4 << 20;

/// A schema under a subject, or under any.
pub(super) type Registration = (SchemaKey, Option<String>);

#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    /// With the time at which each was last checked.
    registrations: BTreeMap<Registration, u64>,
    /// A key never changes its schema, so these are never stale.
    schemas: BTreeMap<SchemaKey, Arc<Schema>>,
    text_size: usize,
    paused_until_ms: u64,
}

impl Cache {
    /// `Some` if it is registered: whether the caller is to refresh it.
    pub(super) fn registration(&self, registration: &Registration, now_ms: u64) -> Option<bool> {
        let mut cached = self.lock();
        let checked_ms = cached.registrations.get_mut(registration)?;
        let is_stale = now_ms >= *checked_ms + REFRESH_MS;
        if is_stale {
            *checked_ms = now_ms;
        }
        Some(is_stale)
    }

    pub(super) fn add_registration(&self, registration: Registration, now_ms: u64) {
        let registrations = &mut self.lock().registrations;
        if registrations.len() >= REGISTRATION_COUNT {
            registrations.clear();
        }
        registrations.insert(registration, now_ms);
    }

    /// No batch waits for this, and nothing changes while the registry is unavailable.
    pub(super) fn refresh(self: &Arc<Self>, client: &Client, stale: Vec<Registration>) {
        if stale.is_empty() {
            return;
        }
        let cache = self.clone();
        client.query_later(Query::Registered(stale.clone()), move |answer| {
            let Answer::Registered(verdicts) = answer else { return };
            for (deleted, _) in
                stale.iter().zip(verdicts).filter(|(_, is_registered)| !is_registered)
            {
                cache.lock().registrations.remove(deleted);
            }
        });
    }

    pub(super) fn schema(&self, key: SchemaKey) -> Option<Arc<Schema>> {
        self.lock().schemas.get(&key).cloned()
    }

    pub(super) fn add_schema(&self, key: SchemaKey, schema: Arc<Schema>, text_size: usize) {
        let mut cached = self.lock();
        if cached.text_size > TEXT_SIZE {
            cached.schemas.clear();
            cached.text_size = 0;
        }
        cached.text_size += text_size;
        cached.schemas.insert(key, schema);
    }

    pub(super) fn pause(&self, now_ms: u64) {
        self.lock().paused_until_ms = now_ms + PAUSE_MS;
    }

    pub(super) fn is_paused(&self, now_ms: u64) -> bool {
        now_ms < self.lock().paused_until_ms
    }

    fn lock(&self) -> MutexGuard<'_, Cached> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
