//! The simulated transport for calls between brokers.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use synod_cluster::metadata::MetadataImage;
use synod_kv::Forwarder;
use synod_paxos::NodeId;
use synod_replica::calls::Transport;
use synod_replica::messages::ControlMessage;
use synod_server::simulation::ImageReader;

/// Keeps what a turn sends until the turn ends.
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    pub(crate) image: ImageReader,
    pub(crate) kv: Forwarder,
    pub(crate) archive: Arc<synod_archive::Hub>,
    pub(crate) registry: Arc<synod_registry::Hub>,
    wall_ms: Arc<AtomicI64>,
    sent: Arc<Mutex<Vec<(NodeId, ControlMessage)>>>,
}

impl Outbox {
    pub(crate) fn new(image: ImageReader) -> Outbox {
        Outbox {
            image,
            archive: Arc::default(),
            registry: Arc::default(),
            kv: Forwarder::default(),
            wall_ms: Arc::default(),
            sent: Arc::default(),
        }
    }

    pub(crate) fn set_wall_ms(&self, wall_ms: i64) {
        self.wall_ms.store(wall_ms, Ordering::Relaxed);
    }

    pub(crate) fn take(&self) -> Vec<(NodeId, ControlMessage)> {
        std::mem::take(&mut *self.sent.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Transport for Outbox {
    fn send(&self, to: NodeId, message: ControlMessage) -> bool {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner).push((to, message));
        true
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.image.image()
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }
}
