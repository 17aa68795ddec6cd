//! A channel for the response of a shard or the controller.

use synod_cluster::reply::Reply;
use tokio::sync::oneshot;

/// A reply, and its answer to wait for. That fails if none will come.
pub(crate) fn answer<T: Send + 'static>() -> (Reply<T>, oneshot::Receiver<T>) {
    let (sender, answer) = oneshot::channel();
    // The receiver may have been dropped.
    (Reply::new(move |it| drop(sender.send(it))), answer)
}
