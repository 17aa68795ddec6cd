//! Lost brokers of which librdkafka is still told.
//!
//! A client that hears of a leader's successor and of the leader's disappearance in one answer has
//! to clear up two things at once. librdkafka does so on two threads, and where the second one wins
//! the partition is left without a leader until its next round of questions a second later. So a
//! lost broker stays in its list until it has found the next leaders. Other clients go on sending
//! requests to any broker of the list, and wait before they try another one.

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
