//! Several clusters in one store: what each of them needs, and which may delete whose objects.
//!
//! A listing can lack entries, so it only ever adds to what is [`Seen`].

mod clusters;
mod publish;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use clusters::Clusters;
use clusters::Published;
use serde::{Deserialize, Serialize};

use crate::context::Archive;
use crate::fault::{Result, corrupt, split_corrupt};
use crate::format::names::{self, ClaimsFile};
use crate::format::{self, Claims};
use crate::objects::{MAX_OBJECT_SIZE, Objects};

/// What any listing has shown so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seen {
    /// With their latest claims.
    clusters: BTreeMap<String, Option<ClaimsFile>>,
    /// The files of entries. One is removed only when a read finds that it does not exist.
    pub(crate) backups: BTreeSet<String>,
}

impl Archive {
    /// Reads the claims of all clusters.
    pub(crate) async fn survey(&self, seen: &mut Seen) -> Result<Clusters> {
        let own = self.cluster_id();
        let adopted = publish::adoptions(&self.image());
        for id in adopted.keys().chain([&own]) {
            seen.clusters.entry(id.clone()).or_default();
        }
        Ok(Clusters { own, adopted, published: self.read_all_claims(seen).await? })
    }
}

impl Objects {
    async fn read_all_claims(&self, seen: &mut Seen) -> Result<BTreeMap<String, Published>> {
        seen.backups.extend(self.list(names::BACKUPS).await?);
        let mut unread = self.list(names::CLUSTERS).await?;
        unread.extend(seen.clusters.keys().cloned());
        unread.extend(
            seen.backups.iter().filter_map(|file| Some(names::parse_entry(file)?.cluster_id)),
        );
        let mut all = BTreeMap::new();
        while let Some(id) = unread.pop() {
            if all.contains_key(&id) || !names::is_cluster_id(&id) {
                continue;
            }
            let known = *seen.clusters.entry(id.clone()).or_default();
            let Some(latest) = self.list_claims(&id).await?.into_iter().chain(known).max() else {
                all.insert(id, Published::Nothing);
                continue;
            };
            let claims = split_corrupt(self.read_claims(&id, latest).await)?;
            if let Ok(claims) = &claims {
                unread.extend(claims.adopted.keys().cloned());
                if known != Some(latest) {
                    seen.backups.extend(claims.backups.iter().cloned());
                }
            }
            seen.clusters.insert(id.clone(), Some(latest));
            all.insert(id, Published::Claims { number: latest.number, claims });
        }
        Ok(all)
    }

    async fn list_claims(&self, cluster: &str) -> Result<Vec<ClaimsFile>> {
        let files = self.list(&names::directory(cluster, "claims")).await?;
        Ok(files.iter().filter_map(|file| ClaimsFile::parse(file)).collect())
    }

    async fn read_claims(&self, cluster: &str, file: ClaimsFile) -> Result<Claims> {
        let name = file.name(cluster);
        let decode = |bytes: bytes::Bytes| {
            if crc32fast::hash(&bytes) == file.crc32 {
                format::decode(&name, &bytes)
            } else {
                Err(corrupt(&name, "has a wrong checksum"))
            }
        };
        let claims = self.read_checked(&name, MAX_OBJECT_SIZE, decode).await?;
        claims.ok_or_else(|| corrupt(&name, "is missing"))
    }

    async fn put_claims(&self, cluster: &str, number: u64, claims: &Claims) -> Result {
        let bytes = format::encode(claims);
        let file = ClaimsFile { number, crc32: crc32fast::hash(&bytes) };
        self.put_as(file.name(cluster), vec![bytes]).await.map(drop)
    }
}

#[cfg(test)]
mod tests;
