//! Reports the sizes of the partitions led here to the controller when they change significantly.

use std::collections::BTreeMap;

use synod_cluster::controller::Ask;
use synod_cluster::limits::LEADERSHIP_REQUEST_PARTITIONS;
use synod_cluster::metadata::{GROWTH_LEVEL, TopicId};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;

use super::Shard;
use super::leadership::InFlight;

/// A change is reported if it is at least this many bytes and at least 1/`CHANGE_PART` of the size.
const LEAST_CHANGE: u64 = 64 << 10;
const CHANGE_PART: u64 = 16;

/// Interval at which all sizes are reported again, in case a request was lost.
const REPEAT_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub(super) struct Sizes {
    told: BTreeMap<PartitionKey, u64>,
    /// The controller round and the repeat interval in which `told` was reported.
    when: (Option<u32>, u64),
    telling: InFlight,
}

impl Shard {
    pub(super) fn tell_sizes(&mut self, now: Now) {
        let (image, sizes) = (self.reconciler.image(), &mut self.sizes);
        if image.brokers().len() < 2 || !image.has_level(GROWTH_LEVEL) || !sizes.telling.is_free() {
            return;
        }
        let when = (image.controller_round(), now.mono_ms / REPEAT_MS);
        if std::mem::replace(&mut sizes.when, when) != when {
            sizes.told.clear();
        }
        let led = self.partitions.active().filter(|it| it.is_ready());
        let news = led.filter_map(|partition| {
            let key = partition.key();
            let (size, told) = (partition.view().log().size(), sizes.told.entry(key).or_default());
            (size.abs_diff(*told) >= LEAST_CHANGE.max(size / CHANGE_PART)).then(|| {
                *told = size;
                (TopicId::of(key), key.partition, size)
            })
        });
        let news: Vec<_> = news.take(LEADERSHIP_REQUEST_PARTITIONS).collect();
        if !news.is_empty() {
            self.outputs.requests.push(sizes.telling.request(Ask::NoteSizes(news)));
        }
    }
}
