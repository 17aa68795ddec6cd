//! The result of a periodic scan of all topics, of which only the changed ones are scanned again.

use std::collections::{BTreeMap, BTreeSet};

use synod_cluster::metadata::{MetadataImage, TopicId, TopicImage};

/// What was found in each topic.
#[derive(Debug)]
pub(crate) struct TopicScan<T> {
    /// The image of the last scan.
    image: MetadataImage,
    /// No list is empty.
    found: BTreeMap<TopicId, Vec<T>>,
}

impl<T> Default for TopicScan<T> {
    fn default() -> Self {
        TopicScan { image: MetadataImage::default(), found: BTreeMap::new() }
    }
}

impl<T> TopicScan<T> {
    pub(crate) fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Scans the topics that `image` has changed, and the `others`.
    pub(crate) fn update(
        &mut self,
        image: &MetadataImage,
        mut others: BTreeSet<TopicId>,
        scan: impl Fn(&TopicImage) -> Vec<T>,
    ) {
        if image.end() != self.image.end() {
            self.found.retain(|id, _| image.stored_topic(*id).is_some());
        }
        others.extend(image.topics_changed_since(&self.image).map(|topic| topic.id));
        for topic in others.into_iter().filter_map(|id| image.stored_topic(id)) {
            match scan(topic) {
                found if found.is_empty() => self.found.remove(&topic.id),
                found => self.found.insert(topic.id, found),
            };
        }
        self.image = image.clone();
    }

    /// In the order of the topics' ids.
    pub(crate) fn found(&self) -> impl Iterator<Item = &T> {
        self.found.values().flatten()
    }
}
