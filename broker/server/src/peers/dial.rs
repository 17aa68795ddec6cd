//! Connects to a peer and runs the handshake.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_util::codec::Decoder;

use super::channel::Channel;
use super::frame::{Frame, FrameDecoder, FrameError};
use super::hello::{Hello, HelloReply, Introduction, Mismatch, Refusal, Session};
use super::ping;
use super::socket;
use crate::limits::{DIAL_STAGGER, DIAL_TIMEOUT, HELLO_TIMEOUT};
use crate::net::{Stream, resolve};
use crate::security::PeerSecurity;
use synod_cluster::config::HostPort;

/// Why a peer could not be reached.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no connection within {} ms", DIAL_TIMEOUT.as_millis())]
    NoConnection,
    #[error("no response within {} s", HELLO_TIMEOUT.as_secs())]
    NoAnswer,
    #[error("{0}")]
    Frame(FrameError),
    /// The two do not fit, in this side's words.
    #[error("{text}")]
    Mismatch { mismatch: Mismatch, text: String },
    #[error("{}", show_refusal(.0))]
    Refused(Refusal),
}

fn show_refusal(refusal: &Refusal) -> &'static str {
    match refusal {
        // Turned into `DialError::Mismatch` where it arrives.
        Refusal::Mismatch(_) => {
            "it reports that its identity or cluster does not match this broker's"
        }
        Refusal::Impostor => {
            "another process responds at this broker's address in the cluster list: two processes \
             use the same node_id, or the list is wrong. Only the process at that address can \
             participate"
        }
        Refusal::Unverified => {
            "it cannot reach this broker at its address in the cluster list and so cannot verify \
             it; check firewalls and DNS"
        }
        Refusal::Forming => "its cluster is not formed yet",
        Refusal::NotServing => "it is starting or stopping",
    }
}

/// A connection that the other side took.
#[derive(Debug)]
pub(super) struct Dialed {
    pub(super) socket: Stream,
    pub(super) session: Session,
    pub(super) from: Introduction,
}

/// Connects and introduces this broker.
///
/// # Errors
/// Nobody is there, or it is the wrong one, or it refuses.
pub(super) async fn dial(
    address: &HostPort,
    hello: &Hello,
    security: &PeerSecurity,
) -> Result<Dialed, DialError> {
    let (socket, reply) = exchange(address, hello, security).await?;
    let session = judge(hello, &reply)?;
    Ok(Dialed { socket, session, from: reply.from })
}

/// Asks who is at an address. The answer may not fit this broker; that is for the caller to judge.
///
/// # Errors
/// Nobody is there, or no broker.
pub(super) async fn probe(
    address: &HostPort,
    from: Introduction,
    to: u32,
    security: &PeerSecurity,
) -> Result<HelloReply, DialError> {
    let hello = Hello { from: from.addressed(to), to, channel: Channel::Probe };
    Ok(exchange(address, &hello, security).await?.1)
}

async fn exchange(
    address: &HostPort,
    hello: &Hello,
    security: &PeerSecurity,
) -> Result<(Stream, HelloReply), DialError> {
    let (socket, frame) = ask(address, hello, security, FrameDecoder::for_hello()).await?;
    Ok((socket, HelloReply::decode(&frame).map_err(DialError::Frame)?))
}

/// Connects, says hello, and takes one frame.
pub(super) async fn ask(
    address: &HostPort,
    hello: &Hello,
    security: &PeerSecurity,
    decoder: FrameDecoder,
) -> Result<(Stream, Frame), DialError> {
    let socket = connect(&resolve(address).await?, TcpStream::connect).await?;
    socket::prepare(&socket)?;
    let tls = security.dialing(hello.to);
    let hello = hello.encode().map_err(io::Error::other)?;
    let talk = async {
        let mut socket = Stream::connect(socket, tls).await?;
        socket.send(&hello).await?;
        let (frame, rest) =
            read_introduction(&mut socket, decoder).await.map_err(DialError::Frame)?;
        // Whoever took the connection reads it from then on, and says so.
        if !ping::is_nothing_else(&rest) {
            return Err(DialError::Frame(FrameError::Header(
                "unexpected bytes after the handshake response",
            )));
        }
        Ok((socket, frame))
    };
    within(HELLO_TIMEOUT, talk).await?
}

/// The first connection to any of a peer's IP addresses. A silent one does not hold up the others.
async fn connect<T, F: Future<Output = io::Result<T>>>(
    addresses: &[SocketAddr],
    connect_to: impl Fn(SocketAddr) -> F,
) -> Result<T, DialError> {
    let (mut untried, mut attempts) = (addresses.iter(), FuturesUnordered::new());
    let mut failure = DialError::NoConnection;
    loop {
        if let Some(address) = untried.next() {
            attempts.push(tokio::time::timeout(DIAL_TIMEOUT, connect_to(*address)));
        }
        match tokio::time::timeout(DIAL_STAGGER, attempts.next()).await {
            Ok(Some(Ok(Ok(socket)))) => return Ok(socket),
            Ok(Some(Ok(Err(error)))) => failure = error.into(),
            Ok(Some(Err(_))) => failure = DialError::NoConnection,
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

async fn within<T>(time: Duration, work: impl Future<Output = T>) -> Result<T, DialError> {
    tokio::time::timeout(time, work).await.map_err(|_| DialError::NoAnswer)
}

/// Checks the answer to `hello`: what this side sees first, since it is the more precise.
fn judge(hello: &Hello, reply: &HelloReply) -> Result<Session, DialError> {
    let (own, other) = (&hello.from, &reply.from);
    let mismatch = match (own.fits(other, Some(hello.to)), &reply.outcome) {
        (Err(mismatch), _) => mismatch,
        (Ok(()), Ok(session)) => return Ok(*session),
        (Ok(()), Err(Refusal::Mismatch(theirs))) => theirs.reversed(),
        (Ok(()), Err(refusal)) => return Err(DialError::Refused(refusal.clone())),
    };
    Err(DialError::Mismatch { mismatch, text: mismatch.describe(own, other) })
}

/// The one small frame that opens a connection, on either side, and what came with it.
///
/// # Errors
/// The other side closed, or sent something else.
pub(super) async fn read_introduction(
    Stream(socket): &mut Stream,
    mut decoder: FrameDecoder,
) -> Result<(Frame, BytesMut), FrameError> {
    let mut buffer = BytesMut::with_capacity(1024);
    loop {
        if let Some(frame) = decoder.decode(&mut buffer)? {
            return Ok((frame, buffer));
        }
        if socket.read_buf(&mut buffer).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_address_of_a_peer_gets_its_own_timeout() {
        let (silent, refusing, slow) = (1, 2, 3);
        let attempt = async |address: SocketAddr| {
            if address.port() == refusing {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let delay = if address.port() == slow { 0.9 } else { 1000.0 };
            tokio::time::sleep(DIAL_TIMEOUT.mul_f64(delay)).await;
            Ok(address.port())
        };
        let dial = async |ports: &[u16]| {
            let addresses = ports.iter().map(|port| SocketAddr::from(([10, 0, 0, 1], *port)));
            connect(&addresses.collect::<Vec<_>>(), attempt).await
        };
        let began = tokio::time::Instant::now();
        assert_eq!(dial(&[silent, refusing, silent, slow]).await.unwrap(), slow);
        assert!(began.elapsed() < 2 * DIAL_STAGGER + DIAL_TIMEOUT);
        assert!(matches!(dial(&[refusing]).await, Err(DialError::Io(_))));
        assert!(matches!(dial(&[silent, refusing]).await, Err(DialError::NoConnection)));
    }
}
