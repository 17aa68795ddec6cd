//! Both ends of a connection between brokers, in memory: the simulator's messages become frames and
//! pass through TLS as they do on a socket.

use std::error::Error;
use std::io::{BufRead, Write};

use bytes::BytesMut;
use rustls::{ClientConnection, Connection, ServerConnection};
use synod_replica::messages::ControlMessage;
use tokio_util::codec::Decoder;

use super::frame::FrameDecoder;
use super::pack::{Sequence, pack, unpack};
use crate::security::PeerSecurity;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[derive(Debug)]
pub struct Tunnel {
    dialer: Connection,
    dialed: Connection,
    sent: Sequence,
    received: Sequence,
}

impl Tunnel {
    pub fn dial(from: u32, to: u32) -> Result<Tunnel> {
        let (config, name) = PeerSecurity::simulated(from)?.dialing(to).ok_or("no TLS")?;
        let mut dialer = Connection::from(ClientConnection::new(config, name)?);
        let config = PeerSecurity::simulated(to)?.accepting(crate::security::TLS_HANDSHAKE)?;
        let mut dialed = Connection::from(ServerConnection::new(config.ok_or("no TLS")?)?);
        while dialer.wants_write() {
            pass(&mut dialer, &mut dialed)?;
            pass(&mut dialed, &mut dialer)?;
        }
        PeerSecurity::check_node(&dialed.peer_certificates().ok_or("no certificate")?[0], from)?;
        dialer.set_buffer_limit(None);
        Ok(Tunnel { dialer, dialed, sent: Sequence::new(1), received: Sequence::new(1) })
    }

    /// The messages as the other side reads them.
    pub fn send(&mut self, messages: Vec<ControlMessage>) -> Result<Vec<ControlMessage>> {
        let (mut frames, mut arrived) = (Vec::new(), Vec::new());
        pack(&mut self.sent, messages, &mut frames);
        for frame in frames {
            self.dialer.writer().write_all(&frame.segments.concat())?;
        }
        let mut bytes = pass(&mut self.dialer, &mut self.dialed)?;
        while let Some(frame) = FrameDecoder::for_messages().decode(&mut bytes)? {
            arrived.extend(unpack(&mut self.received, frame)?);
        }
        Ok(arrived)
    }
}

/// Hands over all that one side has to write. Returns what the other has decrypted.
fn pass(from: &mut Connection, to: &mut Connection) -> Result<BytesMut> {
    let (mut records, mut text) = (Vec::new(), BytesMut::new());
    while from.write_tls(&mut records)? > 0 {}
    let mut records = &records[..];
    while !records.is_empty() {
        to.read_tls(&mut records)?;
        to.process_new_packets()?;
        let mut reader = to.reader();
        while let Ok(piece @ [_, ..]) = reader.fill_buf() {
            let size = piece.len();
            text.extend_from_slice(piece);
            reader.consume(size);
        }
    }
    Ok(text)
}
