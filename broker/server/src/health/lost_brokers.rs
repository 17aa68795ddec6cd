//! Lost brokers that Metadata responses still list for librdkafka.
//!
//! If one response both names a new leader and omits the old one, librdkafka handles the two
//! changes on different threads. If the removal wins that race, the partition has no leader until
//! the next metadata refresh, a second later. So a lost broker stays listed until librdkafka has
//! found the new leaders. Other clients do not get it, because they keep sending requests to any
//! listed broker, and back off before they try another.

use std::collections::BTreeMap;
use std::time::Instant;

use arc_swap::ArcSwap;

use crate::limits::ABSENCE_TOLD;
use synod_node::metadata::image::BrokerImage;
use synod_node::metadata::{BrokerId, MetadataImage};

/// Since when brokers have been lost, as noticed here. Read without a lock.
#[derive(Debug, Default)]
pub(crate) struct Absences(ArcSwap<BTreeMap<BrokerId, Instant>>);

impl Absences {
    /// Looks who is lost at `now`; to be done more often than brokers come and go.
    pub(crate) fn look(&self, image: &MetadataImage, now: Instant) {
        let before = self.0.load();
        let lost = image.brokers().filter(|broker| broker.lost).map(|broker| broker.id);
        let lost: BTreeMap<BrokerId, Instant> =
            lost.map(|id| (id, before.get(&id).copied().unwrap_or(now))).collect();
        if lost != **before {
            self.0.store(lost.into());
        }
    }

    /// The brokers that clients should know of at `now`.
    pub(crate) fn told<'a>(
        &self,
        image: &'a MetadataImage,
        now: Instant,
    ) -> impl Iterator<Item = &'a BrokerImage> + use<'a> {
        let since = self.0.load_full();
        // Whoever answers although all are lost knows no better than to name them all.
        let none_is_live = image.brokers().all(|broker| broker.lost);
        let lately = move |broker: &BrokerImage| {
            since.get(&broker.id).is_none_or(|since| now.duration_since(*since) < ABSENCE_TOLD)
        };
        image.brokers().filter(move |broker| !broker.lost || none_is_live || lately(broker))
    }
}
