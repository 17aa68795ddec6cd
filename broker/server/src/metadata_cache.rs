//! Keeps the topics of the last large Metadata response. After a restart or a failover, thousands
//! of clients request the same ones.
//!
//! The key holds everything from which the bytes were made, so an entry is never invalidated.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId};
use synod_wire::ErrorCode;

use crate::health::isr::LiveReports;

/// The elements of a response's `topics`.
#[derive(Clone, Debug, Default)]
pub(crate) struct EncodedTopics {
    pub(crate) segments: Vec<Bytes>,
    pub(crate) count: usize,
    /// The errors of topics and partitions, for the metrics.
    pub(crate) errors: Vec<ErrorCode>,
}

#[derive(Clone, Debug)]
pub(crate) struct ListingKey {
    pub(crate) image: Weak<MetadataImage>,
    pub(crate) reports: LiveReports,
    /// The brokers that have the client's listener.
    pub(crate) reachable: Vec<BrokerId>,
    pub(crate) version: i16,
    /// Only those that the client may describe.
    pub(crate) topics: Vec<TopicId>,
}

impl PartialEq for ListingKey {
    fn eq(&self, other: &ListingKey) -> bool {
        let ListingKey { image, reports, reachable, version, topics } = self;
        image.ptr_eq(&other.image)
            && *version == other.version
            && *reachable == other.reachable
            && *topics == other.topics
            && *reports == other.reports
    }
}

#[derive(Debug, Default)]
pub(crate) struct MetadataCache(ArcSwapOption<(ListingKey, EncodedTopics)>);

impl MetadataCache {
    pub(crate) fn get(&self, key: &ListingKey) -> Option<EncodedTopics> {
        let entry = self.0.load();
        let (stored_key, topics) = entry.as_deref()?;
        (stored_key == key).then(|| topics.clone())
    }

    pub(crate) fn store(&self, key: ListingKey, topics: EncodedTopics) {
        self.0.store(Some(Arc::new((key, topics))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::isr::IsrReports;

    #[test]
    fn entry_is_returned_only_for_the_same_image_listener_version_and_topics() {
        let image = Arc::new(MetadataImage::default());
        let key = ListingKey {
            image: Arc::downgrade(&image),
            reports: IsrReports::default().snapshot(&image).reports().clone(),
            reachable: vec![BrokerId(1)],
            version: 12,
            topics: vec![TopicId::from_bytes([1; 16])],
        };
        let cache = MetadataCache::default();
        cache.store(key.clone(), EncodedTopics { count: 1, ..EncodedTopics::default() });
        assert_eq!(cache.get(&key).map(|topics| topics.count), Some(1));
        for other in [
            ListingKey { image: Arc::downgrade(&Arc::default()), ..key.clone() },
            ListingKey { reachable: Vec::new(), ..key.clone() },
            ListingKey { version: 9, ..key.clone() },
            ListingKey { topics: Vec::new(), ..key },
        ] {
            assert!(cache.get(&other).is_none(), "{other:?}");
        }
    }
}
