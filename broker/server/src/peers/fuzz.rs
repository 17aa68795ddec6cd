//! The fuzzing check for the protocol between brokers.

use bytes::BytesMut;
use synod_cluster::metadata::Membership;
use synod_replica::messages::ControlMessage;
use tokio_util::codec::Decoder;

use super::dialer::{Dialer, dialer_of};
use super::frame::{Frame, FrameDecoder, Kind, encode_head};
use super::hello::{Hello, HelloReply, Introduction};
use super::pack::{Sequence, pack, unpack};

/// The input is read as the first bytes of a connection. It is also put into a frame of each kind
/// with the right checksum; its first byte then says how many of the last bytes are payload.
pub fn peer(input: &[u8]) -> bool {
    let mut is_accepted = matches!(dialer_of(input), Dialer::Node(_));
    is_accepted |= frames(input).iter().filter(|it| check(it)).count() > 0;
    let Some((payload_size, rest)) = input.split_first() else { return is_accepted };
    let (header, payload) = rest.split_at(rest.len().saturating_sub(usize::from(*payload_size)));
    for kind in [Kind::Hello, Kind::Reply, Kind::Messages] {
        let head = encode_head(kind, payload.len(), |head| {
            head.extend_from_slice(header);
            Ok(())
        });
        let Ok(head) = head else { break };
        is_accepted |= frames(&[&head, payload].concat()).iter().any(check);
    }
    is_accepted
}

/// The frames before the first error. They arrive in pieces.
fn frames(bytes: &[u8]) -> Vec<Frame> {
    let (mut decoder, mut buffer) = (FrameDecoder::for_messages(), BytesMut::new());
    let mut frames = Vec::new();
    for piece in bytes.chunks(61) {
        buffer.extend_from_slice(piece);
        loop {
            match decoder.decode(&mut buffer) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(_) => return frames,
            }
        }
    }
    frames
}

fn check(frame: &Frame) -> bool {
    match frame.kind {
        Kind::Hello => Hello::decode(frame).map(|it| compare(&it.from)).is_ok(),
        Kind::Reply => HelloReply::decode(frame).map(|it| compare(&it.from)).is_ok(),
        Kind::Messages => unpack(&mut Sequence::new(7), frame.clone()).map(repack).is_ok(),
        Kind::Admission => false,
    }
}

/// Compares an introduction with that of another broker of the same cluster.
fn compare(other: &Introduction) {
    let node = other.members.first().map_or(1, |member| member.0);
    let own = Introduction { node, directory: [1; 16], ..other.clone() };
    if let Err(mismatch) = own.fits(other, None).and(own.follows(other)) {
        assert!(!mismatch.describe(&own, other).is_empty());
    }
    drop((other.initial_membership(), other.address()));
}

/// Accepted messages are the same after they were sent on.
fn repack(messages: Vec<ControlMessage>) {
    for message in &messages {
        if let ControlMessage::Membership { body, .. } = message {
            drop(Membership::decode(body));
        }
    }
    let mut packed = Vec::new();
    pack(&mut Sequence::new(7), messages.clone(), &mut packed);
    let bytes: Vec<u8> = packed.iter().flat_map(|frame| frame.segments.concat()).collect();
    let mut sequence = Sequence::new(7);
    let again =
        frames(&bytes).into_iter().flat_map(|it| unpack(&mut sequence, it).expect("packed"));
    assert_eq!(again.collect::<Vec<_>>(), messages);
}
