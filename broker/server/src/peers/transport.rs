//! The server's transport for [`synod_node::calls`]: links, metadata and the clock.

use std::sync::Arc;

use synod_node::calls::Transport;
use synod_node::messages::ControlMessage;
use synod_node::metadata::MetadataImage;
use synod_paxos::NodeId;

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
