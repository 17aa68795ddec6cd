//! The server's transport for [`synod_replica::calls`]: links, metadata and the clock.

use std::sync::Arc;

use synod_cluster::metadata::MetadataImage;
use synod_paxos::NodeId;
use synod_replica::calls::Transport;
use synod_replica::messages::ControlMessage;

use super::ControlLinks;
use crate::clock;
use crate::handles::image::ImageReader;

#[derive(Debug)]
pub(crate) struct PeerTransport {
    /// `None`: there are no other brokers.
    pub(crate) links: Option<ControlLinks>,
    pub(crate) image: ImageReader,
}

impl Transport for PeerTransport {
    fn send(&self, to: NodeId, message: ControlMessage) -> bool {
        self.links.as_ref().is_some_and(|links| links.try_send(to, message))
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.image.image()
    }

    fn wall_ms(&self) -> i64 {
        clock::now().wall_ms
    }
}
