//! Reads a peer connection's messages after the handshake, and routes them to their recipients.

use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use smallvec::SmallVec;
use synod_cluster::metadata::BrokerId;
use synod_log::batch::Batch;
use synod_paxos::NodeId;
use synod_replica::messages::{ControlMessage, PartitionMessage};
use synod_replica::shard::shard_of;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_util::codec::Decoder;
use tokio_util::sync::CancellationToken;

use super::channel::Channel;
use super::frame::{Frame, FrameDecoder, FrameError};
use super::hello::Session;
use super::listener::Received;
use super::pack::{Sequence, unpack};
use super::ping::{self, Arrivals};
use super::registry::PeerRegistry;
use crate::handles::shard::ShardHandle;
use crate::limits::{BRIEF_CHECK_SIZE, TRANSFER_TURN_SIZE};
use crate::memory::peer_budget::{InboundBudget, InboundShare};
use crate::net::{Detached, HEAD_SIZE, Pace, ReadHalf};

/// Bytes asked of the socket when nothing is known about what comes.
const READ_SIZE: usize = 64 << 10;

/// An introduced connection on its way to the thread that reads it.
#[derive(Debug)]
pub(crate) struct Introduced {
    pub(super) registry: Arc<PeerRegistry>,
    pub(super) socket: Detached,
    pub(super) from: NodeId,
    pub(super) channel: Channel,
    pub(super) session: Session,
    /// Ends the connection: a newer one of the same peer and channel has come, or the broker stops.
    pub(super) replaced: CancellationToken,
}

/// Where a connection's messages go.
#[derive(Debug)]
pub(super) enum Receiver {
    /// To the shard that owns the partition; the two sides may have different numbers of shards.
    Shards(Vec<ShardHandle>),
    /// To whoever answers calls.
    Calls(mpsc::Sender<Received>),
    /// To the metadata group, one by one; what is about lag, to whoever sees to that.
    Control { control: mpsc::Sender<Received>, lags: mpsc::Sender<Received> },
}

impl Introduced {
    /// Reads a shard's connection until it ends, on the thread of one of the shards.
    pub(crate) async fn read_for(self, shards: Vec<ShardHandle>) {
        self.read(Receiver::Shards(shards)).await;
    }

    pub(super) async fn read(self, receiver: Receiver) {
        let (registry, from, channel) = (self.registry.clone(), self.from, self.channel);
        let replaced = self.replaced.clone();
        let _present = (channel == Channel::Control).then(|| Present::new(registry.clone(), from));
        let peer = BrokerId(from.0).number();
        match replaced.run_until_cancelled(self.read_all(receiver)).await {
            None => tracing::debug!(
                peer, %channel,
                "closed a peer connection that a newer one replaced"
            ),
            Some(Ok(())) => tracing::debug!(peer, %channel, "the peer disconnected"),
            Some(Err(FrameError::Io(error))) => {
                tracing::debug!(peer, %channel, %error, "lost a connection from a peer");
            }
            Some(Err(error)) => {
                registry.metrics.peer_frames_refused.add(1);
                if registry.log_limiter.is_due(&format!("frames of node {}", from.0), "") {
                    tracing::warn!(
                        peer, %channel, %error,
                        "closed a peer connection after an invalid frame"
                    );
                }
            }
        }
    }

    async fn read_all(self, receiver: Receiver) -> Result<(), FrameError> {
        let (read, write) = self.socket.attach()?.into_split();
        let contacts = self.registry.contacts.clone();
        let arrivals = Arrivals::default();
        let messages = Messages { registry: self.registry, from: self.from, receiver };
        tokio::select! {
            ended = messages.take(read, self.session, &arrivals) => ended,
            error = ping::beat(write, &arrivals, || contacts.note_transfer(self.from)) => Err(error.into()),
        }
    }
}

/// A peer's control connection is read while this lives.
struct Present(Arc<PeerRegistry>, NodeId);

impl Present {
    fn new(registry: Arc<PeerRegistry>, peer: NodeId) -> Present {
        registry.presences.came(peer);
        Present(registry, peer)
    }
}

impl Drop for Present {
    fn drop(&mut self) {
        self.0.presences.went(self.1);
    }
}

/// The frames that a connection brings.
struct Frames {
    socket: ReadHalf,
    decoder: FrameDecoder,
    buffer: BytesMut,
    /// The last frame took more than half of a read.
    was_large: bool,
    pace: Pace,
}

impl Frames {
    fn new(socket: ReadHalf) -> Frames {
        let (decoder, buffer) = (FrameDecoder::for_messages(), BytesMut::with_capacity(READ_SIZE));
        Frames { socket, decoder, buffer, was_large: false, pace: Pace::default() }
    }

    /// The next one; `None` where the peer closed between two of them.
    async fn next(&mut self, arrivals: &Arrivals) -> Result<Option<Frame>, FrameError> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.buffer)? {
                self.was_large = frame.payload.len() > READ_SIZE / 2;
                arrivals.note_frame();
                return Ok(Some(frame));
            }
            let is_head = self.was_large && self.buffer.is_empty();
            let limit = if is_head { HEAD_SIZE } else { TRANSFER_TURN_SIZE };
            self.buffer.reserve(1);
            let mut spare = (&mut self.buffer).limit(limit);
            let size = self.pace.wait(self.socket.read_buf(&mut spare)).await?;
            if size == 0 {
                return self.decoder.decode_eof(&mut self.buffer);
            }
            arrivals.note_bytes();
            self.pace.moved(size).await;
        }
    }
}

/// What a connection brings, and where it goes.
struct Messages {
    registry: Arc<PeerRegistry>,
    from: NodeId,
    receiver: Receiver,
}

impl Messages {
    async fn take(
        self,
        socket: ReadHalf,
        session: Session,
        arrivals: &Arrivals,
    ) -> Result<(), FrameError> {
        let Messages { registry, from, receiver } = self;
        let mut frames = Frames::new(socket);
        let mut sequence = Sequence::new(session.0);
        let budget = InboundBudget::new();
        while let Some(frame) = frames.next(arrivals).await? {
            let mut messages = unpack(&mut sequence, frame)?;
            if messages.is_empty() {
                arrivals.note_probe();
                continue;
            }
            check_large(&mut messages).await;
            let size = messages.iter().map(ControlMessage::cost).sum();
            let share = budget.take(size).await;
            match &receiver {
                Receiver::Shards(shards) => {
                    to_shards(from, messages, share, shards).await?;
                }
                Receiver::Calls(calls) => {
                    for message in messages {
                        if calls.send((from, message, share.clone())).await.is_err() {
                            return Err(stopped());
                        }
                    }
                }
                Receiver::Control { control, lags } => {
                    for message in messages {
                        if message.is_about_lag() {
                            // A question that finds no space is asked again.
                            let _ = lags.try_send((from, message, share.clone()));
                            continue;
                        }
                        note_contact(&registry, from, &message);
                        if control.send((from, message, share.clone())).await.is_err() {
                            return Err(stopped());
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

/// Has the checksums of many or large batches taken where nobody waits for the thread. Those that
/// are wrong are found once more by the replica, which says so.
async fn check_large(messages: &mut [ControlMessage]) {
    for message in messages {
        let ControlMessage::Partition(message) = message else { continue };
        if message.payload_size() > BRIEF_CHECK_SIZE {
            let payload = message.payload.clone();
            let check = move || payload.into_iter().all(is_intact);
            message.is_checked = tokio::task::spawn_blocking(check).await.unwrap_or(false);
        }
    }
}

/// Whether these are whole batches with right checksums.
fn is_intact(mut batches: Bytes) -> bool {
    while !batches.is_empty() {
        match Batch::parse(batches) {
            Ok((batch, rest)) if batch.verify_crc().is_ok() => batches = rest,
            _ => return false,
        }
    }
    true
}

/// A peer that hears this broker, and is heard, is in contact. Noted at arrival: how busy the
/// controller is says nothing about the peer.
fn note_contact(registry: &PeerRegistry, from: NodeId, message: &ControlMessage) {
    let ControlMessage::Heartbeat(heartbeat) = message else { return };
    registry.note_progress(from, heartbeat.incarnation, heartbeat.progress);
    if heartbeat.health.is_some_and(|it| it.is_receiver_lost) {
        registry.contacts.note_reported_lost();
    }
    if heartbeat.hears.contains(&NodeId(registry.node())) {
        registry.contacts.note(from);
    }
}

/// Hands partition messages to the shards that own the partitions, in order.
async fn to_shards(
    from: NodeId,
    messages: Vec<ControlMessage>,
    share: InboundShare,
    shards: &[ShardHandle],
) -> Result<(), FrameError> {
    let mut by_shard: SmallVec<Vec<PartitionMessage>, 8> =
        shards.iter().map(|_| Vec::new()).collect();
    if let Some(ControlMessage::Partition(first)) = messages.first() {
        // Between brokers with as many shards, all messages are for the same one.
        by_shard[shard_of(first.key, shards.len())].reserve_exact(messages.len());
    }
    for message in messages {
        match message {
            ControlMessage::Partition(message) => {
                by_shard[shard_of(message.key, shards.len())].push(message);
            }
            _ => {
                return Err(FrameError::Header(
                    "a shard connection accepts only partition messages",
                ));
            }
        }
    }
    for (shard, messages) in shards.iter().zip(by_shard) {
        if messages.is_empty() {
            continue;
        }
        if !shard.send_messages(from, messages, share.clone()).await {
            return Err(stopped());
        }
    }
    Ok(())
}

fn stopped() -> FrameError {
    io::Error::new(io::ErrorKind::ConnectionAborted, "this broker is stopping").into()
}

#[cfg(test)]
mod tests {
    use synod_log::key::PartitionKey;
    use synod_paxos::{Ballot, Decide, Message};
    use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

    use super::*;

    /// A message with two batches, the second of which has a value of this size.
    fn message(size: usize, is_corrupt: bool) -> ControlMessage {
        let batch = |size| {
            let mut builder = BatchBuilder::new();
            let value = vec![7; size];
            let record = NewRecord { value: Some(&value), ..NewRecord::default() };
            builder.append(&record).expect("space");
            builder.build(Compression::None, ProducerStamp::NONE).expect("a batch")
        };
        let mut payload = [batch(1), batch(size)].concat();
        *payload.last_mut().expect("a batch") ^= u8::from(is_corrupt);
        ControlMessage::Partition(PartitionMessage {
            key: PartitionKey { topic: [1; 16], partition: 0 },
            message: Message::Decide(Decide {
                ballot: Ballot::default(),
                sent_end: 0,
                decided_end: 0,
                probe: false,
            }),
            payload: vec![payload.into()],
            is_checked: false,
            producers: Bytes::new(),
        })
    }

    #[tokio::test]
    async fn large_batches_are_verified_before_they_reach_their_shard() {
        let mut messages = [
            message(BRIEF_CHECK_SIZE, false),
            message(BRIEF_CHECK_SIZE, true),
            message(BRIEF_CHECK_SIZE / 2, false),
        ];
        check_large(&mut messages).await;
        let checked = messages.map(|message| match message {
            ControlMessage::Partition(message) => message.is_checked,
            other => panic!("{other:?}"),
        });
        assert_eq!(checked, [true, false, false]);
    }
}
