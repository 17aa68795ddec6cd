//! Identifies the connecting broker from a connection's first bytes, for proxies between brokers.

use bytes::BytesMut;
use tokio_util::codec::Decoder;

use super::frame::FrameDecoder;
use super::hello::Hello;
use crate::security::{TLS_HANDSHAKE, dialer_in};

/// What the first bytes of a connection tell about who dialed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialer {
    /// Not enough of them yet.
    NeedMore,
    /// This broker, as it says.
    Node(u32),
    /// No broker, or none of this version.
    NotOurs,
}

/// Reads the introduction with which every connection begins.
pub fn dialer_of(first: &[u8]) -> Dialer {
    if first.starts_with(&[TLS_HANDSHAKE]) {
        return dialer_in(first)
            .map_or(Dialer::NeedMore, |it| it.map_or(Dialer::NotOurs, Dialer::Node));
    }
    match FrameDecoder::for_hello().decode(&mut BytesMut::from(first)) {
        Ok(None) => Dialer::NeedMore,
        Ok(Some(frame)) => match Hello::decode(&frame) {
            Ok(hello) => Dialer::Node(synod_cluster::metadata::BrokerId(hello.from.node).number()),
            Err(_) => Dialer::NotOurs,
        },
        Err(_) => Dialer::NotOurs,
    }
}

#[cfg(test)]
mod tests {
    use synod_log::identity::IncarnationHistory;

    use super::*;
    use crate::peers::Channel;
    use crate::peers::hello::Introduction;
    use synod_replica::messages::Incarnation;

    #[test]
    fn dialer_is_identified_only_from_a_complete_valid_hello() {
        let from = Introduction {
            node: 300,
            directory: [1; 16],
            incarnation: Incarnation { start: 1, random: [2; 16] },
            incarnation_history: IncarnationHistory::NEW,
            known: Vec::new(),
            progress: None,
            heard: Vec::new(),
            voters: "1@a:1".into(),
            cluster: None,
            members: vec![(300, [1; 16])],
        };
        let hello = Hello { from, to: 2, channel: Channel::Control };
        let mut bytes = hello.encode().expect("it is small").to_vec();
        for end in 0..bytes.len() {
            assert_eq!(dialer_of(&bytes[..end]), Dialer::NeedMore, "{end} bytes");
        }
        assert_eq!(dialer_of(&bytes), Dialer::Node(300));
        bytes.extend_from_slice(b"what comes next");
        assert_eq!(dialer_of(&bytes), Dialer::Node(300));
        assert_eq!(dialer_of(b"GET / HTTP/1.1\r\n\r\n"), Dialer::NotOurs);
        bytes[20] ^= 1;
        assert_eq!(dialer_of(&bytes), Dialer::NotOurs);
    }
}
