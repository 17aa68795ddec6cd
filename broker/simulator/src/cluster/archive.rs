//! Runs a broker's archive: the real future, polled at the end of each turn in which it was woken.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use futures_util::future::LocalBoxFuture;
use synod_archive::{Hub, Limits, Parts};
use synod_cluster::kafka_config::StaticConfigs;
use synod_cluster::state_log::Now;
use synod_replica::calls::Calls;

use super::process::machine_of;
use super::setting::Setting;

/// Small enough for a short run to build deep manifests and to fill the cache.
const LIMITS: Limits = Limits {
    object_size: 1500,
    transfer_count: 4,
    manifest_length: 4,
    cache_size: 24_000,
    period_ms: 100,
    rescan_ms: 2000,
};

struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub(crate) struct ArchiveTask {
    pub(crate) hub: Arc<Hub>,
    future: LocalBoxFuture<'static, ()>,
    is_woken: Arc<Flag>,
    now: Arc<Mutex<Now>>,
}

impl std::fmt::Debug for ArchiveTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ArchiveTask")
    }
}

impl ArchiveTask {
    /// `None` in a run without an object store.
    pub(crate) fn new(hub: Arc<Hub>, calls: &Calls, setting: &Setting) -> Option<ArchiveTask> {
        setting.config.object_store.url.as_ref()?;
        let now = Arc::<Mutex<Now>>::default();
        let clock = now.clone();
        let run = synod_archive::run(Parts {
            hub: hub.clone(),
            calls: calls.clone(),
            store: setting.store_requests.client(machine_of(calls.broker().0)),
            config: setting.config.clone(),
            statics: Arc::new(StaticConfigs::new(&setting.config).ok()?),
            clock: Box::new(move || *clock.lock().unwrap_or_else(PoisonError::into_inner)),
            random: u128::from_be_bytes(calls.incarnation().0) as u64,
            limits: LIMITS,
            keys: Default::default(),
        });
        Some(ArchiveTask { hub, future: run(), is_woken: Arc::new(Flag(true.into())), now })
    }

    pub(crate) fn poll(&mut self, now: Now) {
        while self.is_woken.0.swap(false, Ordering::Relaxed) {
            *self.now.lock().unwrap_or_else(PoisonError::into_inner) = now;
            let waker = Waker::from(self.is_woken.clone());
            assert!(self.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
    }
}
