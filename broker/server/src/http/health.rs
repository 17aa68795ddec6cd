//! Readiness state, set by the broker and read by health probes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, RwLock};

use super::Progress;

/// What `/readyz` answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Not yet: what the broker is doing.
    Starting(String),
    /// Clients are served.
    Ready,
    /// Running, but not able to serve: why.
    Impaired(String),
    /// Removed from the cluster, which no longer needs it: why.
    Decommissioned(String),
    /// On its way out.
    Stopping,
}

/// The running broker, asked whenever somebody wants to know.
///
/// Called on the HTTP thread: it must read shared views only and never wait for a shard.
pub trait Probe: Send + Sync + std::fmt::Debug {
    /// What keeps the broker from doing its part, if anything.
    fn fault(&self) -> Option<String>;

    /// Whether its disk is stalled and its cluster works without it, so that a restart can do no
    /// harm.
    fn is_fenced(&self) -> bool {
        false
    }

    /// The progress of its threads.
    fn progress(&self) -> Progress {
        Progress::default()
    }
}

/// The shared readiness; clones speak of the same broker.
#[derive(Clone, Debug)]
pub struct Health {
    told: Arc<RwLock<Readiness>>,
    probe: Arc<OnceLock<Arc<dyn Probe>>>,
    is_hung: Arc<AtomicBool>,
}

impl Health {
    /// A broker that is starting.
    pub fn new() -> Health {
        let starting = Readiness::Starting("opening the data directory".into());
        Health {
            told: Arc::new(RwLock::new(starting)),
            probe: Arc::default(),
            is_hung: Arc::default(),
        }
    }

    /// Says whom to ask while the broker is ready. Only the first call counts.
    pub fn set_probe(&self, probe: Arc<dyn Probe>) {
        let _ = self.probe.set(probe);
    }

    /// Replaces the readiness. After [`Readiness::Stopping`] nothing changes any more.
    pub fn set(&self, readiness: Readiness) {
        let mut present = self.told.write().unwrap_or_else(|poisoned| poisoned.into_inner());
        if *present != Readiness::Stopping {
            *present = readiness;
        }
    }

    /// Why a supervisor should restart the broker, if it should.
    pub(super) fn liveness_fault(&self) -> Option<&'static str> {
        if self.probe.get().is_some_and(|probe| probe.is_fenced()) {
            return Some("the disk is stalled");
        }
        self.is_hung.load(Ordering::Relaxed).then_some("a shard or the main thread is hung")
    }

    /// Empty during startup and shutdown, when shards do not tick.
    pub(super) fn progress(&self) -> Progress {
        let probe = self.probe.get().filter(|_| self.reported() != Readiness::Stopping);
        probe.map(|probe| probe.progress()).unwrap_or_default()
    }

    /// Returns the previous value.
    pub(super) fn replace_hung(&self, is_hung: bool) -> bool {
        self.is_hung.swap(is_hung, Ordering::Relaxed)
    }

    /// What was last set, without examining the replicas.
    pub(super) fn reported(&self) -> Readiness {
        self.told.read().unwrap_or_else(|poisoned| poisoned.into_inner()).clone()
    }

    /// The present readiness.
    pub fn readiness(&self) -> Readiness {
        let told = self.reported();
        let fault = self.probe.get().and_then(|probe| probe.fault());
        match fault.or_else(|| self.liveness_fault().map(String::from)) {
            Some(fault) if told == Readiness::Ready => Readiness::Impaired(fault),
            _ => told,
        }
    }
}

impl Default for Health {
    fn default() -> Health {
        Health::new()
    }
}
