//! Reports the sizes of the partitions led here to the controller when they change significantly,
//! and their traffic.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use synod_cluster::controller::Ask;
use synod_cluster::limits::LEADERSHIP_REQUEST_PARTITIONS;
use synod_cluster::metadata::TopicId;
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;

use super::Shard;
use super::leadership::InFlight;

/// A change is reported if it is at least this many bytes and at least 1/`CHANGE_PART` of the size.
const LEAST_CHANGE: u64 = 64 << 10;
const CHANGE_PART: u64 = 16;

/// Interval at which all sizes are reported again, in case a request was lost.
const REPEAT_MS: u64 = 300_000;

const TRAFFIC_INTERVAL_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Sizes {
    told: BTreeMap<PartitionKey, u64>,
    /// The controller round and the repeat interval in which `told` was reported.
    when: (Option<u32>, u64),
    telling: InFlight,
    traffic_due_ms: u64,
    traffic_report: InFlight,
}

impl Shard {
    pub(super) fn report_traffic(&mut self, now: Now) {
        let (image, sizes) = (self.reconciler.image(), &mut self.sizes);
        if now.mono_ms < sizes.traffic_due_ms {
            return;
        }
        sizes.traffic_due_ms = now.mono_ms + TRAFFIC_INTERVAL_MS;
        let all = self.partitions.active().map(|it| (it.key(), it.view().take_traffic()));
        let busy = all.filter(|it| it.1 >= LEAST_CHANGE);
        let mut busy = Vec::from_iter(busy.map(|(key, it)| (TopicId::of(key), key.partition, it)));
        busy.sort_unstable_by_key(|it| Reverse(it.2));
        busy.truncate(LEADERSHIP_REQUEST_PARTITIONS);
        let is_useful = image.brokers().len() > 1;
        if is_useful && !busy.is_empty() && sizes.traffic_report.is_free() {
            self.outputs.requests.push(sizes.traffic_report.request(Ask::NoteTraffic(busy)));
        }
    }

    pub(super) fn tell_sizes(&mut self, now: Now) {
        let (image, sizes) = (self.reconciler.image(), &mut self.sizes);
        if !sizes.telling.is_free() {
            return;
        }
        let when = (image.controller_round(), now.mono_ms / REPEAT_MS);
        if std::mem::replace(&mut sizes.when, when) != when {
            sizes.told.clear();
        }
        // A single broker moves no replica, but decides whether to purge a deleted tiered topic.
        let is_alone = image.brokers().len() < 2;
        let led = self.partitions.active().filter(|it| it.is_ready());
        let news = led.filter_map(|partition| {
            let key = partition.key();
            let is_tiered = partition.view().tiered_end() > 0;
            if is_alone && !is_tiered {
                return None;
            }
            let size = partition.view().log().size();
            is_news(sizes.told.get(&key).copied(), size, is_tiered).then(|| {
                sizes.told.insert(key, size);
                (TopicId::of(key), key.partition, size)
            })
        });
        let news: Vec<_> = news.take(LEADERSHIP_REQUEST_PARTITIONS).collect();
        if !news.is_empty() {
            self.outputs.requests.push(sizes.telling.request(Ask::NoteSizes(news)));
        }
    }
}

/// The controller must learn that a tiered partition has left the disk, even if it has the earlier
/// size from another leader.
fn is_news(told: Option<u64>, size: u64, is_tiered: bool) -> bool {
    let is_significant = size.abs_diff(told.unwrap_or(0)) >= LEAST_CHANGE.max(size / CHANGE_PART);
    is_significant || (is_tiered && told.is_none_or(|told| told > 0 && size == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_disk_of_a_tiered_partition_is_reported_once() {
        for (told, size, expected) in [
            (None, 0, [false, true]),
            (Some(9), 0, [false, true]),
            (Some(0), 0, [false, false]),
            (Some(0), 9, [false, false]),
            (Some(0), LEAST_CHANGE, [true, true]),
        ] {
            assert_eq!([false, true].map(|is_tiered| is_news(told, size, is_tiered)), expected);
        }
    }
}
