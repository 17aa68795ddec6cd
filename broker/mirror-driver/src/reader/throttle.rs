//! This broker's share of a mirror's byte budget.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use synod_cluster::metadata::mirror::Mirror;
use tokio::time::{Instant, sleep_until};

use crate::host::Host;

/// The largest and the smallest size that a fetch asks for.
const FETCH_SIZE: f64 = 4.0 * 1024.0 * 1024.0;
const LEAST_FETCH_SIZE: f64 = 1024.0;

/// A throttled fetch asks for the bytes of this time, and as much unused time is made up for.
const SLICE: Duration = Duration::from_millis(100);

pub(super) struct Throttle {
    host: Rc<Host>,
    mirror: u64,
    bytes_per_second: Option<u64>,
    /// The share, and the end of the metadata from which it was computed.
    share: Cell<(f64, u64)>,
    /// When the bytes fetched so far are within the budget.
    free_at: Cell<Instant>,
}

impl Throttle {
    pub(super) fn new(host: &Rc<Host>, mirror: &Mirror) -> Throttle {
        Throttle {
            host: host.clone(),
            mirror: mirror.id,
            bytes_per_second: mirror.settings.bytes_per_second,
            share: Cell::new((1.0, 0)),
            free_at: Cell::new(Instant::now()),
        }
    }

    /// Waits until the budget allows a fetch, and returns its size.
    pub(super) async fn admit(&self) -> i32 {
        let Some(rate) = self.rate() else { return FETCH_SIZE as i32 };
        while self.free_at.get() > Instant::now() {
            sleep_until(self.free_at.get()).await;
        }
        (rate * SLICE.as_secs_f64()).clamp(LEAST_FETCH_SIZE, FETCH_SIZE) as i32
    }

    pub(super) fn charge(&self, size: usize) {
        if let Some(rate) = self.rate() {
            let from = self.free_at.get().max(Instant::now() - SLICE);
            self.free_at.set(from + Duration::from_secs_f64(size as f64 / rate.max(1.0)));
        }
    }

    /// Brokers share the budget as they share the leadership of the partitions.
    fn rate(&self) -> Option<f64> {
        let (total, image) = (self.bytes_per_second?, self.host.image());
        if self.share.get().1 != image.end() {
            let topics = image.mirrored_topics(self.mirror).into_iter().map(|(topic, _)| topic);
            let copied =
                topics.filter(|it| it.mirror_state().is_some()).flat_map(|it| &it.partitions);
            let (all, own) =
                (copied.clone().count(), copied.filter(|it| it.leader == self.host.id()));
            self.share.set((own.count().max(1) as f64 / all.max(1) as f64, image.end()));
        }
        Some(total as f64 * self.share.get().0)
    }
}
