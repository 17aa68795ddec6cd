//! Whether the cluster has topics that need the object store.

use std::sync::{Mutex, PoisonError};

use synod_cluster::metadata::{MetadataImage, TopicImage};

/// The end of the image that was scanned last, and the result.
#[derive(Debug, Default)]
pub(crate) struct TieredTopics(Mutex<(u64, bool)>);

impl TieredTopics {
    /// Deleted topics do not count, because no client reads them.
    pub(crate) fn exist(&self, image: &MetadataImage) -> bool {
        let (end, exist) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if *end != image.end() {
            *end = image.end();
            *exist = image.topics_by_id().any(|it| !it.is_deleted() && needs_store(it));
        }
        *exist
    }
}

/// A topic without uploads needs the store too: it drops no record before its upload.
fn needs_store(topic: &TopicImage) -> bool {
    let is_on = |name: &str| topic.configs.get(name).is_some_and(|it| it == "true");
    let is_uploading = is_on("remote.storage.enable") && !is_on("remote.log.copy.disable");
    is_uploading || topic.has_tiered_records()
}
