//! What the registry has confirmed of the schemas that a broker's producers use.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_schemas::{Guid, SchemaKey};

use crate::client::Client;
use crate::lru::Lru;
use crate::query::{Answer, Query};

/// An older confirmation no longer counts, so a permanent deletion takes effect.
const EXPIRY_MS: u64 = 10_000;

/// A registration that is in use is confirmed again this often, and no batch waits for that.
const REFRESH_MS: u64 = EXPIRY_MS / 2;

/// For how long an unavailable registry is left alone. Meanwhile nothing expires.
const PAUSE_MS: u64 = 5000;

const MAX_COUNT: usize = 20_000;

/// A schema under a subject, or under any.
pub(super) type Registration = (SchemaKey, Option<String>);

#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    registrations: Lru<Registration, Checked, MAX_COUNT>,
    /// The id of each GUID, and when it expires.
    ids: Lru<Guid, (u32, u64), MAX_COUNT>,
    paused_until_ms: u64,
}

#[derive(Debug)]
struct Checked {
    confirmed_ms: u64,
    requested_ms: u64,
}

impl Cache {
    /// `Some` if it is registered: whether the caller is to refresh it.
    pub(super) fn registration(&self, registration: &Registration, now_ms: u64) -> Option<bool> {
        let mut cached = self.lock();
        let is_paused = now_ms < cached.paused_until_ms;
        let checked = cached.registrations.get(registration)?;
        let is_due = now_ms >= checked.requested_ms + REFRESH_MS;
        if is_due {
            checked.requested_ms = now_ms;
        }
        (is_paused || now_ms < checked.confirmed_ms + EXPIRY_MS).then_some(is_due)
    }

    pub(super) fn set_registration(&self, it: Registration, is_registered: bool, now_ms: u64) {
        let registrations = &mut self.lock().registrations;
        match is_registered {
            true => {
                registrations.insert(it, Checked { confirmed_ms: now_ms, requested_ms: now_ms }, 1)
            }
            false => registrations.remove(&it),
        }
    }

    pub(super) fn refresh(self: &Arc<Self>, client: &Client, due: Vec<Registration>) {
        if due.is_empty() {
            return;
        }
        let cache = self.clone();
        let now_ms = client.now_ms();
        client.query_later(Query::Registered(due.clone()), move |answer| {
            let Answer::Registered(verdicts) = answer else { return };
            for (registration, is_registered) in due.into_iter().zip(verdicts) {
                cache.set_registration(registration, is_registered, now_ms);
            }
        });
    }

    /// The id of a GUID, and whether the GUID may come to stand for another.
    pub(super) fn id(&self, guid: Guid, now_ms: u64) -> Option<(u32, bool)> {
        let mut cached = self.lock();
        let is_paused = now_ms < cached.paused_until_ms;
        let (id, expiry_ms) = *cached.ids.get(&guid)?;
        (is_paused || now_ms < expiry_ms).then_some((id, expiry_ms != u64::MAX && !is_paused))
    }

    pub(super) fn set_id(&self, guid: Guid, id: u32, has_references: bool, now_ms: u64) {
        let expiry_ms = if has_references { now_ms + EXPIRY_MS } else { u64::MAX };
        self.lock().ids.insert(guid, (id, expiry_ms), 1);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registration_is_refreshed_once_and_expires_unless_the_registry_is_unavailable() {
        let cache = Cache::default();
        let registration = (SchemaKey::Id(1), None);
        cache.set_registration(registration.clone(), true, 0);
        let at = |now_ms| cache.registration(&registration, now_ms);
        let expected = [Some(false), Some(true), Some(false), None];
        assert_eq!([1, REFRESH_MS, REFRESH_MS + 1, EXPIRY_MS].map(at), expected);
        cache.pause(EXPIRY_MS);
        assert_eq!([EXPIRY_MS, EXPIRY_MS + PAUSE_MS].map(at), [Some(false), None]);
    }

    #[test]
    fn only_the_id_of_a_guid_with_references_expires() {
        let cache = Cache::default();
        let [plain, referring] = [1, 2].map(|byte| Guid([byte; 16]));
        cache.set_id(plain, 1, false, 0);
        cache.set_id(referring, 2, true, 0);
        let at = |now_ms| [plain, referring].map(|guid| cache.id(guid, now_ms));
        assert_eq!(at(0), [Some((1, false)), Some((2, true))]);
        assert_eq!(at(EXPIRY_MS), [Some((1, false)), None]);
    }
}
