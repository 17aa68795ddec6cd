//! Readiness state, set by the broker and read by health probes.

use std::sync::{Arc, OnceLock, RwLock};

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
}

/// The shared readiness; clones speak of the same broker.
#[derive(Clone, Debug)]
pub struct Health {
    told: Arc<RwLock<Readiness>>,
    probe: Arc<OnceLock<Arc<dyn Probe>>>,
}

impl Health {
    /// A broker that is starting.
    pub fn new() -> Health {
        let starting = Readiness::Starting("opening the data directory".into());
        Health { told: Arc::new(RwLock::new(starting)), probe: Arc::default() }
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

    /// See [`Probe::is_fenced`].
    pub(super) fn is_fenced(&self) -> bool {
        self.probe.get().is_some_and(|probe| probe.is_fenced())
    }

    /// What was last set, without examining the replicas.
    pub(super) fn reported(&self) -> Readiness {
        self.told.read().unwrap_or_else(|poisoned| poisoned.into_inner()).clone()
    }

    /// The present readiness.
    pub fn readiness(&self) -> Readiness {
        let told = self.reported();
        match self.probe.get().and_then(|probe| probe.fault()) {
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
