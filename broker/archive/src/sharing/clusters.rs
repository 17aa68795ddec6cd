//! Decides from all claims which clusters have ended, and which inherit their objects.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::{Adoptions, Claims, Root};

#[derive(Clone, Debug)]
pub(super) enum Published {
    /// It runs an older release, or has only just begun to use the store.
    Nothing,
    /// The error says why they cannot be read.
    Claims { number: u64, claims: Result<Claims, String> },
}

/// All clusters in the store, as one of them sees them.
#[derive(Clone, Debug)]
pub(crate) struct Clusters {
    pub(super) own: String,
    /// From the own metadata, which may be ahead of the own claims.
    pub(super) adopted: Adoptions,
    /// Includes the own cluster.
    pub(super) published: BTreeMap<String, Published>,
}

impl Clusters {
    pub(crate) fn contains(&self, id: &str) -> bool {
        self.published.contains_key(id)
    }

    /// The number of a cluster's latest claims, or 0.
    pub(crate) fn number(&self, id: &str) -> u64 {
        match self.published.get(id) {
            Some(Published::Claims { number, .. }) => *number,
            _ => 0,
        }
    }

    pub(super) fn claims(&self, id: &str) -> Option<&Claims> {
        match self.published.get(id)? {
            Published::Claims { claims, .. } => claims.as_ref().ok(),
            Published::Nothing => None,
        }
    }

    /// A cluster that has published claims after its adoption still runs, and is not adopted.
    fn adopted_by(&self, id: &str) -> impl Iterator<Item = &str> {
        let adoptions = if id == self.own {
            Some(&self.adopted)
        } else {
            self.claims(id).map(|claims| &claims.adopted)
        };
        let adoptions = adoptions.into_iter().flatten();
        adoptions.filter(|(id, number)| **number >= self.number(id)).map(|(id, _)| id.as_str())
    }

    /// The clusters that have adopted this one.
    pub(crate) fn adopters(&self, id: &str) -> impl Iterator<Item = &str> {
        let all = self.published.keys().map(String::as_str);
        all.filter(move |adopter| self.adopted_by(adopter).any(|adopted| adopted == id))
    }

    /// Whether this is a cluster besides the own one that may still read from the store.
    pub(crate) fn is_running_elsewhere(&self, id: &str) -> bool {
        id != self.own && self.adopters(id).next().is_none()
    }

    /// The own cluster, those that it has adopted, and those that they had adopted.
    pub(crate) fn owned(&self) -> BTreeSet<&str> {
        let mut owned = BTreeSet::new();
        let mut unvisited = vec![self.own.as_str()];
        while let Some(id) = unvisited.pop() {
            if owned.insert(id) {
                unvisited.extend(self.adopted_by(id));
            }
        }
        owned
    }

    fn others(&self) -> impl Iterator<Item = (&String, &Published)> {
        self.published.iter().filter(|(id, _)| self.is_running_elsewhere(id))
    }

    /// What the other clusters need. The error says why that is not known.
    pub(crate) fn roots_of_others(&self) -> Result<Vec<&Root>, String> {
        let mut roots = Vec::new();
        for (id, published) in self.others() {
            let Published::Claims { claims, .. } = published else { continue };
            let claims = claims.as_ref().map_err(|problem| {
                format!(
                    "cannot tell which objects cluster {id} needs: {problem}; if it no longer \
                     exists, run `synod backup adopt {id}`"
                )
            })?;
            roots.extend(&claims.roots);
        }
        Ok(roots)
    }

    /// A cluster without claims. It may have adopted any ended cluster, and read its objects. It
    /// reads those of a running cluster only from a backup, which it has marked as in use.
    pub(crate) fn without_claims(&self) -> Option<&String> {
        self.others()
            .find(|(_, published)| matches!(published, Published::Nothing))
            .map(|(id, _)| id)
    }
}
