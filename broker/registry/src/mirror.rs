//! Keeps this registry up to date with that of a mirror's source.

use std::collections::BTreeMap;

use synod_schemas::api::{ApiError, Bundle, Config, Registered};

use crate::client::{Client, unexpected};
use crate::edit::{Copied, Copy, Edit, Outcome};
use crate::query::Scope;
use crate::record::Owner;

/// One edit has at most so many rows, and takes no further schema at so many bytes.
const ROW_COUNT: usize = 1000;
const BATCH_SIZE: usize = 512 << 10;

/// What a mirror remembers between its scans.
#[derive(Debug, Default)]
pub struct Follower {
    /// Of the source's last state that was copied whole.
    revision: Option<String>,
    has_registry: bool,
    warnings: Vec<String>,
}

impl Follower {
    /// Whether the source's registry was ever used.
    pub fn has_registry(&self) -> bool {
        self.has_registry
    }

    /// What could not be copied, although nothing has failed.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Copies what has changed. `fetch` returns the body of a GET request to the source, or `None`
    /// if that has no built-in registry.
    ///
    /// # Errors
    /// One of the two registries has failed. The next call continues.
    pub async fn follow(
        &mut self,
        client: &Client,
        mirror_id: u64,
        fetch: impl AsyncFn(String) -> Result<Option<String>, String>,
    ) -> Result<(), String> {
        let known = self.revision.as_deref().unwrap_or_default();
        let Some(body) = fetch(format!("/synod/export?unless={known}")).await? else {
            return Ok(());
        };
        let source: Bundle = serde_json::from_str(&body).map_err(|error| error.to_string())?;
        self.has_registry = source.revision.is_some();
        if source.revision == self.revision || source.revision.is_none() {
            return Ok(());
        }
        let owner = mirror_id as Owner | 1 << 31;
        let mut batches = Batches { client, owner, conflicts: Vec::new() };
        let (changed, mut rest) =
            differences(client, owner, &source).await.map_err(|error| error.message)?;
        let mut versions = Vec::new();
        let mut size = 0;
        for listed in changed {
            let body = fetch(format!("/schemas/ids/{}", listed.id)).await?.unwrap_or_default();
            let schema: Registered =
                serde_json::from_str(&body).map_err(|error| error.to_string())?;
            let Registered { subject, version, deleted, .. } = listed.clone();
            versions.push(Copied::from(Registered { subject, version, deleted, ..schema }));
            size += body.len();
            if size > BATCH_SIZE || versions.len() == ROW_COUNT {
                batches
                    .send(Copy { versions: std::mem::take(&mut versions), ..Copy::default() })
                    .await?;
                size = 0;
            }
        }
        rest.versions = versions;
        batches.send_in_parts(rest).await?;
        self.warnings = batches.conflicts;
        if source.is_complete {
            self.revision = source.revision;
        } else {
            self.warnings.push(
                "some subjects are not copied, because the mirror's user may not describe them"
                    .into(),
            );
        }
        Ok(())
    }
}

/// The versions whose schemas are to be fetched, and the other changes.
async fn differences<'a>(
    client: &Client,
    owner: Owner,
    source: &'a Bundle,
) -> Result<(Vec<&'a Registered>, Copy), ApiError> {
    let local = client.versions(Scope::Prefix(String::new())).await?;
    let mut local =
        BTreeMap::from_iter(local.iter().map(|row| ((&*row.0.subject, row.0.number), row)));
    let mut changed = Vec::new();
    for listed in &source.versions {
        let is_same =
            local.remove(&(&listed.subject, listed.version)).is_some_and(|(version, guid)| {
                (version.slot.id, version.slot.is_deleted) == (listed.id, listed.deleted)
                    && guid.map(|guid| guid.to_string()) == listed.guid
            });
        changed.extend((!is_same).then_some(listed));
    }
    let mut rest = Copy::default();
    let settings = client.all_settings().await?;
    let mut settings =
        BTreeMap::from_iter(settings.iter().map(|(subject, settings)| (&**subject, settings)));
    for (subject, config) in &source.configs {
        if settings.remove(&**subject).is_none_or(|known| known.config != *config) {
            rest.configs.push((subject.clone(), *config));
        }
    }
    // What a listing lacks because of an ACL has not been deleted.
    if source.is_complete {
        let gone = local
            .values()
            .map(|row| &row.0)
            .filter(|version| version.slot.owner == owner && !version.slot.is_deleted);
        rest.removed = gone.map(|version| (version.subject.clone(), version.number)).collect();
        let unset = settings.into_iter().filter(|(_, known)| known.config_owner == owner);
        rest.configs.extend(unset.map(|(subject, _)| (subject.into(), Config::default())));
    }
    Ok((changed, rest))
}

struct Batches<'a> {
    client: &'a Client,
    owner: Owner,
    conflicts: Vec<String>,
}

impl Batches<'_> {
    async fn send_in_parts(
        &mut self,
        Copy { versions, configs, removed, .. }: Copy,
    ) -> Result<(), String> {
        if !versions.is_empty() {
            self.send(Copy { versions, ..Copy::default() }).await?;
        }
        for configs in configs.chunks(ROW_COUNT) {
            self.send(Copy { configs: configs.into(), ..Copy::default() }).await?;
        }
        for removed in removed.chunks(ROW_COUNT) {
            self.send(Copy { removed: removed.into(), ..Copy::default() }).await?;
        }
        Ok(())
    }

    async fn send(&mut self, copy: Copy) -> Result<(), String> {
        match self.client.edit(Edit::Copy(Copy { owner: self.owner, ..copy })).await {
            Ok(Outcome::Copied(imported)) => self.conflicts.extend(imported.conflicts),
            other => return Err(other.err().unwrap_or_else(unexpected).message),
        }
        Ok(())
    }
}
