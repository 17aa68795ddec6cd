//! Lost brokers that Metadata responses still list for librdkafka.
//!
//! If one response both names a new leader and omits the old one, librdkafka handles the two
//! changes on different threads. If the removal wins that race, the partition has no leader until
//! the next metadata refresh, a second later. So a lost broker stays listed until librdkafka has
//! found the new leaders. Other clients do not get it, because they keep sending requests to any
//! listed broker, and back off before they try another.
//!
//! A broker that stops in order is not listed. librdkafka would keep its reconnect backoff for that
//! broker, which grows in a rolling restart until the client has no connection and bootstraps
//! again. Version 2.16 can deadlock when it does.

use std::collections::BTreeMap;
use std::time::Instant;

use arc_swap::ArcSwap;

use crate::limits::ABSENCE_TOLD;
use synod_cluster::metadata::image::BrokerImage;
use synod_cluster::metadata::{BrokerId, MetadataImage};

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
            let is_recent = |since: &Instant| now.duration_since(*since) < ABSENCE_TOLD;
            !broker.is_stopping && since.get(&broker.id).is_none_or(is_recent)
        };
        image.brokers().filter(move |broker| !broker.lost || none_is_live || lately(broker))
    }
}

#[cfg(test)]
mod tests {
    use synod_cluster::metadata::IncarnationId;
    use synod_cluster::metadata::record::MetadataRecord as Record;

    use super::*;

    fn decide(image: &mut MetadataImage, record: &Record) {
        image.apply(image.end(), record).expect("it follows");
    }

    #[test]
    fn crashed_broker_is_listed_for_a_while_and_a_stopped_one_is_not() {
        let mut image = MetadataImage::default();
        let incarnation = IncarnationId([1; 16]);
        decide(&mut image, &Record::ClusterFormed { cluster_id: "c".into(), version: 0 });
        for broker in [1, 2, 3].map(BrokerId) {
            let registered = Record::BrokerRegistered {
                broker,
                incarnation,
                endpoints: Vec::new(),
                rack: None,
                start: 1,
                level: 0,
            };
            decide(&mut image, &registered);
        }
        for (broker, is_stopping) in [(BrokerId(2), false), (BrokerId(3), true)] {
            decide(&mut image, &Record::BrokerLost { broker, incarnation, is_stopping });
        }
        let absences = Absences::default();
        let now = Instant::now();
        let listed = |at| Vec::from_iter(absences.told(&image, at).map(|broker| broker.id.0));
        assert_eq!(listed(now), [1, 2]);
        absences.look(&image, now);
        assert_eq!(listed(now + ABSENCE_TOLD / 2), [1, 2]);
        assert_eq!(listed(now + ABSENCE_TOLD), [1]);
    }
}
