//! Calls without a network, for tests.

use super::*;

/// A transport that keeps what is sent.
#[derive(Default)]
pub(crate) struct Recorder {
    pub(crate) image: Mutex<Arc<MetadataImage>>,
    pub(crate) sent: Mutex<Vec<ControlMessage>>,
    pub(crate) is_down: Mutex<bool>,
}

impl Transport for Arc<Recorder> {
    fn send(&self, _: NodeId, message: ControlMessage) -> bool {
        let is_up = !*lock(&self.is_down);
        lock(&self.sent).extend(is_up.then_some(message));
        is_up
    }

    fn image(&self) -> Arc<MetadataImage> {
        lock(&self.image).clone()
    }

    fn wall_ms(&self) -> i64 {
        0
    }
}

/// The calls of a broker with one shard.
pub(crate) fn calls(
    broker: u32,
    directory: Arc<Directory>,
    recorder: &Arc<Recorder>,
    routes: Vec<Route>,
) -> Calls {
    Calls::new(CallsParts {
        broker: BrokerId(broker),
        incarnation: IncarnationId([7; 16]),
        shard_count: 1,
        config: Arc::default(),
        directory,
        routes,
        transport: Box::new(recorder.clone()),
    })
}

impl Port {
    /// The port of a broker that knows no partition, so that all its calls fail.
    pub fn detached() -> Port {
        Port::new(calls(1, Arc::default(), &Arc::default(), Vec::new()), 0)
    }
}
