//! The thread that serves etcd's clients, so that no shard waits for them.

use std::io;
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::listeners::Bound;
use super::runtime;
use crate::broker::Broker;
use crate::clients::ConnectionSlots;
use crate::kv;

/// Threads beside it for long reads, large answers and passwords.
const BLOCKING_THREADS: usize = 6;

#[derive(Debug)]
pub(super) struct KvPort {
    stop: CancellationToken,
    /// Tells why the thread has ended, if it was not asked to.
    ended: oneshot::Receiver<io::Result<()>>,
}

impl KvPort {
    pub(super) async fn start(
        bound: Bound,
        broker: Arc<Broker>,
        slots: ConnectionSlots,
    ) -> io::Result<KvPort> {
        let (begin, begun) = oneshot::channel();
        let port = KvPort::spawn(bound, broker, slots, begin)?;
        match begun.await {
            Ok(()) => Ok(port),
            Err(error) => port.ended.await.unwrap_or(Ok(())).and(Err(io::Error::other(error))),
        }
    }

    fn spawn(
        bound: Bound,
        broker: Arc<Broker>,
        slots: ConnectionSlots,
        begin: oneshot::Sender<()>,
    ) -> io::Result<KvPort> {
        let (stop, (end, ended)) = (CancellationToken::new(), oneshot::channel());
        let port = kv::Port::new(broker, bound.listener.clone(), stop.clone());
        let serve = async move {
            let socket = bound.socket()?;
            let _ = begin.send(());
            port.serve(socket, slots).await;
            Ok(())
        };
        std::thread::Builder::new().name("kv".into()).spawn(move || {
            let runtime = runtime::new("blocking-kv", BLOCKING_THREADS);
            let _ = end.send(runtime.and_then(|runtime| runtime.block_on(serve)));
        })?;
        Ok(KvPort { stop, ended })
    }

    /// Sends its clients to other brokers, and answers what is in flight.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        let _ = self.ended.await;
    }
}
