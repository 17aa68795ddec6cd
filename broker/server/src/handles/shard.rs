//! A handle through which any task sends input to a shard.

use synod_paxos::NodeId;
use synod_replica::messages::PartitionMessage;
use synod_replica::shard::ShardRequest;
use tokio::sync::{mpsc, oneshot};

use crate::memory::peer_budget::InboundShare;

/// What reaches a shard's event loop from other tasks.
#[derive(Debug)]
pub(crate) enum ToShard {
    Request(ShardRequest),
    /// Messages of another broker's replicas. The share goes once they are processed.
    Messages {
        from: NodeId,
        messages: Vec<PartitionMessage>,
        share: InboundShare,
    },
    /// Sync everything, close all partitions and end the loop. The answer tells whether all went
    /// well.
    Stop {
        reply: oneshot::Sender<bool>,
    },
}

/// Hands requests to one shard. Bounded: a full inbox holds its senders back.
#[derive(Clone, Debug)]
pub(crate) struct ShardHandle {
    inbox: mpsc::Sender<ToShard>,
}

impl ShardHandle {
    /// A handle and the inbox that it writes to, which holds up to `capacity` requests.
    pub(crate) fn new(capacity: usize) -> (ShardHandle, mpsc::Receiver<ToShard>) {
        let (inbox, receiver) = mpsc::channel(capacity);
        (ShardHandle { inbox }, receiver)
    }

    /// Hands a request over; `false` once the shard has stopped.
    pub(crate) async fn send(&self, request: ShardRequest) -> bool {
        self.inbox.send(ToShard::Request(request)).await.is_ok()
    }

    /// Hands over what replicas of another broker say; `false` once the shard has stopped.
    pub(crate) async fn send_messages(
        &self,
        from: NodeId,
        messages: Vec<PartitionMessage>,
        share: InboundShare,
    ) -> bool {
        self.inbox.send(ToShard::Messages { from, messages, share }).await.is_ok()
    }

    /// Closes the shard's partitions and ends it; whether all went well.
    pub(crate) async fn stop(&self) -> bool {
        let (reply, stopped) = oneshot::channel();
        self.inbox.send(ToShard::Stop { reply }).await.is_ok() && stopped.await.unwrap_or(false)
    }
}
