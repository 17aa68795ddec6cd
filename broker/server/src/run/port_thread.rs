//! The thread of a service's own port, so that no shard waits for its clients.

use std::io;

use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::listeners::Bound;
use super::runtime;

/// Threads beside it for long reads, large responses and passwords.
const BLOCKING_THREADS: usize = 6;

#[derive(Debug)]
pub(super) struct PortThread {
    stop: CancellationToken,
    /// Reports why the thread has ended, if it was not asked to.
    ended: oneshot::Receiver<io::Result<()>>,
}

impl PortThread {
    /// `serve` must return soon after its token is cancelled.
    pub(super) async fn start(
        name: &'static str,
        bound: Bound,
        serve: impl AsyncFnOnce(TcpListener, CancellationToken) + Send + 'static,
    ) -> io::Result<PortThread> {
        let ((begin, begun), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let port = PortThread { stop: CancellationToken::new(), ended };
        let stop = port.stop.clone();
        std::thread::Builder::new().name(name.into()).spawn(move || {
            let run = async {
                let socket = bound.socket()?;
                // The port must close with the socket.
                drop(bound);
                let _ = begin.send(());
                serve(socket, stop).await;
                Ok(())
            };
            let runtime = runtime::new(&format!("blocking-{name}"), BLOCKING_THREADS);
            let _ = end.send(runtime.and_then(|runtime| runtime.block_on(run)));
        })?;
        match begun.await {
            Ok(()) => Ok(port),
            Err(error) => port.ended.await.unwrap_or(Ok(())).and(Err(io::Error::other(error))),
        }
    }

    /// Sends its clients to other brokers, and responds to the requests in flight.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        let _ = self.ended.await;
    }
}
