//! Packs messages into frames. The messages of one event loop turn to one peer are sent together.

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};
use synod_log::key::PartitionKey;
use synod_paxos::Message;

use super::frame::{EncodeError, Frame, FrameError, Kind, encode_head};
use synod_replica::messages::serde_forms::{MessageForm, PrepareForm};
use synod_replica::messages::{
    BrokerHeartbeat, ControlMessage, HeartbeatHealth, IsrReport, LagAsked, LagTold,
    PartitionMessage,
};

/// Bytes that an Accept of one batch takes in a header, about.
const USUAL_ENVELOPE_SIZE: usize = 64;

/// Tells a connection's frames from those of all others, and from each other: drawn by the side
/// that accepted the connection, so that nothing recorded earlier can pass for news.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sequence {
    session: u64,
    next: u64,
}

impl Sequence {
    pub(super) fn new(session: u64) -> Sequence {
        Sequence { session, next: 0 }
    }
}

/// The header of a frame of messages.
#[derive(Serialize, Deserialize)]
struct Header {
    session: u64,
    number: u64,
    messages: Vec<Envelope>,
}

/// A message without its payload.
#[derive(Serialize, Deserialize)]
enum Envelope {
    Heartbeat(BrokerHeartbeat),
    Partition {
        topic: [u8; 16],
        partition: u32,
        #[serde(with = "MessageForm")]
        message: Message,
        payload_size: u32,
        producers_size: u32,
    },
    Request {
        id: u64,
        body: Bytes,
    },
    Answer {
        id: u64,
        body: Bytes,
    },
    LagQuestion(Vec<LagAsked>),
    LagAnswer(Vec<LagTold>),
    IsrReport(IsrReport),
    Candidacy {
        membership: u64,
        #[serde(with = "PrepareForm")]
        prepare: synod_paxos::Prepare,
    },
    Membership {
        version: u64,
        body: Bytes,
    },
    HeartbeatWithHealth(BrokerHeartbeat, HeartbeatHealth),
}

/// A frame that is ready to be written.
#[derive(Debug)]
pub(super) struct Packed {
    /// The head, then the payload's pieces.
    pub(super) segments: Vec<Bytes>,
}

/// Puts messages into one frame, or into more where one would be too large. A message that no frame
/// can hold is left out.
pub(super) fn pack(
    sequence: &mut Sequence,
    messages: Vec<ControlMessage>,
    packed: &mut Vec<Packed>,
) {
    let size: usize = messages.iter().map(payload_size).sum();
    if messages.len() > 1 && !fits(size) {
        return pack_halves(sequence, messages, packed);
    }
    let count = messages.len();
    let mut segments = Vec::with_capacity(1 + count);
    segments.push(Bytes::new());
    let messages: Vec<Envelope> =
        messages.into_iter().map(|message| Envelope::take(message, &mut segments)).collect();
    let mut header = Header { session: sequence.session, number: sequence.next, messages };
    let head = encode_head(Kind::Messages, size, |head| {
        head.reserve(count * USUAL_ENVELOPE_SIZE);
        postcard::to_extend(&header, head)
    });
    match head {
        Ok(head) => {
            sequence.next += 1;
            segments[0] = head;
            packed.push(Packed { segments });
        }
        Err(EncodeError::TooLarge) if count > 1 => {
            let mut payload = segments.into_iter().skip(1);
            let again = header.messages.drain(..).map(|form| form.give(&mut payload)).collect();
            pack_halves(sequence, again, packed);
        }
        Err(error) => tracing::error!(%error, "cannot encode a message to a peer; dropping it"),
    }
}

fn pack_halves(
    sequence: &mut Sequence,
    mut messages: Vec<ControlMessage>,
    packed: &mut Vec<Packed>,
) {
    let rest = messages.split_off(messages.len() / 2);
    pack(sequence, messages, packed);
    pack(sequence, rest, packed);
}

fn fits(payload_size: usize) -> bool {
    payload_size <= crate::limits::PEER_PAYLOAD_SIZE
}

fn payload_size(message: &ControlMessage) -> usize {
    match message {
        ControlMessage::Partition(message) => message.payload_size() + message.producers.len(),
        _ => 0,
    }
}

/// The messages of a frame; `sequence` is that of the connection it came from.
///
/// # Errors
/// The bytes are not those of a frame of messages, or of one that was due here.
pub(super) fn unpack(
    sequence: &mut Sequence,
    frame: Frame,
) -> Result<Vec<ControlMessage>, FrameError> {
    if frame.kind != Kind::Messages {
        return Err(FrameError::Kind(frame.kind as u8));
    }
    let (header, rest): (Header, &[u8]) = postcard::take_from_bytes(&frame.header)
        .map_err(|_| FrameError::Header("it cannot be decoded"))?;
    if !rest.is_empty() {
        return Err(FrameError::Header("it has trailing bytes"));
    }
    if header.session != sequence.session {
        return Err(FrameError::Session);
    }
    if header.number != sequence.next {
        return Err(FrameError::Sequence { found: header.number, expected: sequence.next });
    }
    let mut payload = frame.payload;
    let mut messages = Vec::with_capacity(header.messages.len());
    for form in header.messages {
        messages.push(form.read(&mut payload)?);
    }
    if payload.has_remaining() {
        return Err(FrameError::Header("it does not describe the whole payload"));
    }
    sequence.next += 1;
    Ok(messages)
}

impl Envelope {
    /// Takes a message apart; its payload goes to the end of `segments`.
    fn take(message: ControlMessage, segments: &mut Vec<Bytes>) -> Envelope {
        match message {
            ControlMessage::Heartbeat(heartbeat) => match heartbeat.health {
                Some(health) => Envelope::HeartbeatWithHealth(heartbeat, health),
                None => Envelope::Heartbeat(heartbeat),
            },
            ControlMessage::Partition(message) => {
                // What is too long for the field is refused as too large with the whole frame.
                let size = |size| u32::try_from(size).unwrap_or(u32::MAX);
                let payload_size = size(message.payload_size());
                let producers_size = size(message.producers.len());
                segments.extend(message.payload);
                segments.extend((producers_size > 0).then_some(message.producers));
                let PartitionKey { topic, partition } = message.key;
                let message = message.message;
                Envelope::Partition { topic, partition, message, payload_size, producers_size }
            }
            ControlMessage::Request { id, body } => Envelope::Request { id, body },
            ControlMessage::Answer { id, body } => Envelope::Answer { id, body },
            ControlMessage::LagQuestion(asked) => Envelope::LagQuestion(asked),
            ControlMessage::LagAnswer(told) => Envelope::LagAnswer(told),
            ControlMessage::IsrReport(report) => Envelope::IsrReport(report),
            ControlMessage::Candidacy { membership, prepare } => {
                Envelope::Candidacy { membership, prepare }
            }
            ControlMessage::Membership { version, body } => Envelope::Membership { version, body },
        }
    }

    /// The inverse of [`Envelope::take`]: puts pieces together until they are the whole payload.
    fn give(self, segments: &mut impl Iterator<Item = Bytes>) -> ControlMessage {
        let (payload_size, producers_size) = self.sizes();
        let (mut payload, mut size) = (Vec::new(), 0);
        while size < payload_size
            && let Some(piece) = segments.next()
        {
            size += piece.len();
            payload.push(piece);
        }
        let producers = if producers_size > 0 { segments.next() } else { None };
        self.join(payload, producers.unwrap_or_default())
    }

    /// Takes the message's payload off the front of the frame's.
    fn read(self, payload: &mut Bytes) -> Result<ControlMessage, FrameError> {
        let (payload_size, producers_size) = self.sizes();
        if payload_size + producers_size > payload.len() {
            return Err(FrameError::Header("it describes more payload than there is"));
        }
        let own = payload.split_to(payload_size);
        let producers = payload.split_to(producers_size);
        Ok(self.join(if own.is_empty() { Vec::new() } else { vec![own] }, producers))
    }

    /// Bytes of batches and of producers beside the message.
    fn sizes(&self) -> (usize, usize) {
        match self {
            Envelope::Partition { payload_size, producers_size, .. } => {
                (*payload_size as usize, *producers_size as usize)
            }
            _ => (0, 0),
        }
    }

    fn join(self, payload: Vec<Bytes>, producers: Bytes) -> ControlMessage {
        match self {
            Envelope::Heartbeat(heartbeat) => ControlMessage::Heartbeat(heartbeat),
            Envelope::HeartbeatWithHealth(heartbeat, health) => {
                ControlMessage::Heartbeat(BrokerHeartbeat { health: Some(health), ..heartbeat })
            }
            Envelope::Partition { topic, partition, message, .. } => {
                let key = PartitionKey { topic, partition };
                ControlMessage::Partition(PartitionMessage {
                    key,
                    message,
                    payload,
                    is_checked: false,
                    producers,
                })
            }
            Envelope::Request { id, body } => ControlMessage::Request { id, body },
            Envelope::Answer { id, body } => ControlMessage::Answer { id, body },
            Envelope::LagQuestion(asked) => ControlMessage::LagQuestion(asked),
            Envelope::LagAnswer(told) => ControlMessage::LagAnswer(told),
            Envelope::IsrReport(report) => ControlMessage::IsrReport(report),
            Envelope::Candidacy { membership, prepare } => {
                ControlMessage::Candidacy { membership, prepare }
            }
            Envelope::Membership { version, body } => ControlMessage::Membership { version, body },
        }
    }
}

#[cfg(test)]
mod tests;
