//! Publishes this cluster's claims.

use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::archive::Task;
use synod_cluster::metadata::{MetadataImage, TopicId};

use super::Clusters;
use crate::context::Archive;
use crate::fault::Result;
use crate::format::{Adoptions, Claims, Root, names};

pub(super) fn adoptions(image: &MetadataImage) -> Adoptions {
    let state = &image.catalog().state;
    let number = |id| state.adopted_claims.get(id).copied().unwrap_or(0);
    state.adopted.iter().map(|id| (id.clone(), number(id))).collect()
}

impl Archive {
    /// Publishes the claims if they have changed, or another cluster takes this one for ended.
    pub(crate) async fn refresh_claims(&self, clusters: &Clusters) -> Result {
        let own = &clusters.own;
        if let Some(adopter) = clusters.adopters(own).next() {
            tracing::warn!(
                adopter,
                "another cluster has adopted this one, which still runs; cancelling the adoption"
            );
        } else if clusters.claims(own) == Some(&self.claims_of(&self.image()).await?) {
            return Ok(());
        }
        self.publish_claims().await
    }

    /// The controller allocates their number, so claims from older metadata never replace them.
    pub(crate) async fn publish_claims(&self) -> Result {
        self.check_fence().await?;
        let own = self.cluster_id();
        let older = self.list_claims(&own).await?;
        let allocated = || self.image().catalog().state.claims_number;
        // After an unsafe recovery, the store can be ahead of the metadata.
        let last = older.iter().map(|file| file.number).fold(allocated(), u64::max);
        self.decide(ArchiveRequest::NumberClaims(last)).await?;
        self.expect(|| allocated() > last).await?;
        let image = self.image();
        let claims = self.claims_of(&image).await?;
        self.put_claims(&own, image.catalog().state.claims_number, &claims).await?;
        if self.access == StoreAccess::Full {
            for file in older {
                // The next publication tries again.
                drop(self.delete(&file.name(&own)).await);
            }
        }
        Ok(())
    }

    async fn claims_of(&self, image: &MetadataImage) -> Result<Claims> {
        let mut roots = self.restored_roots(image).await?;
        for (key, partition) in image.partitions() {
            if let Some(archived) =
                partition.archived.as_ref().filter(|archived| archived.is_tiered)
                && let Some(extent) = archived.root.clone()
            {
                let origin = archived.origin.unwrap_or(TopicId::of(key));
                roots.push(Root { origin, partition: key.partition, extent });
            }
        }
        let backups = image.catalog().backups.iter().map(|backup| names::entry_file(&backup.info));
        Ok(Claims { roots, backups: backups.collect(), adopted: adoptions(image) })
    }

    /// The roots that the running restore is about to give to its partitions.
    async fn restored_roots(&self, image: &MetadataImage) -> Result<Vec<Root>> {
        let (backup, only_topic) = match image.catalog().state.job.as_ref().map(|job| &job.task) {
            Some(Task::RestoreCluster(backup)) => (backup, None),
            Some(Task::RestoreTopic { backup, topic, .. }) => (backup, Some(topic)),
            _ => return Ok(Vec::new()),
        };
        let contents = self.contents(backup).await?;
        let roots = contents.partitions().filter_map(|(topic, partition, saved)| {
            let is_restored = only_topic.is_none_or(|name| *name == topic.name);
            is_restored.then_some(Root { origin: saved.origin, partition, extent: saved.tiered()? })
        });
        Ok(roots.collect())
    }
}
