//! Keepalives, sent in the opposite direction to a connection's messages.
//!
//! Messages travel in one direction only. If the peer disappears without closing the connection
//! (its host was replaced, or a middlebox dropped the connection), the dialer could keep sending
//! forever: TCP may not notice, especially through a proxy. So the reading side sends periodic
//! keepalives.

use std::io::{Error, ErrorKind};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::limits::{PEER_PING_INTERVAL, PEER_PING_TIMEOUT};

/// One sign of life; says nothing else.
const BEAT: u8 = 0;

/// Whether these bytes are signs of life alone.
pub(super) fn is_nothing_else(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == BEAT)
}

/// Gives signs of life until the connection breaks.
pub(super) async fn beat(mut write: impl AsyncWrite + Unpin) -> Error {
    let mut interval = interval(PEER_PING_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        if let Err(error) = write.write_all(&[BEAT]).await.and(write.flush().await) {
            return error;
        }
    }
}

/// Returns when there have been no signs of life for a while, or something else came.
pub(super) async fn lost(mut read: impl AsyncRead + Unpin) -> Error {
    let mut bytes = [0; 64];
    loop {
        match timeout(PEER_PING_TIMEOUT, read.read(&mut bytes)).await {
            Ok(Ok(0)) => {
                return Error::new(ErrorKind::ConnectionReset, "the peer closed the connection");
            }
            Ok(Ok(count)) if is_nothing_else(&bytes[..count]) => {}
            Ok(Ok(_)) => {
                return Error::new(ErrorKind::InvalidData, "the peer sent unexpected bytes");
            }
            Ok(Err(error)) => return error,
            Err(_) => {
                return Error::new(
                    ErrorKind::TimedOut,
                    "the peer did not acknowledge a ping in time",
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// The dialer's and the reader's end of a connection.
    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let dialer = TcpStream::connect(address).await.expect("a listener");
        (dialer, listener.accept().await.expect("a dialer").0)
    }

    async fn lost_when(harm: impl AsyncFnOnce(TcpStream)) -> ErrorKind {
        let (dialer, reader) = pair().await;
        harm(reader).await;
        lost(dialer.into_split().0).await.kind()
    }

    #[tokio::test]
    async fn connection_fails_if_the_reader_closes_sends_garbage_or_times_out() {
        assert_eq!(lost_when(async |_| {}).await, ErrorKind::ConnectionReset);
        let nonsense = async |mut reader: TcpStream| {
            reader.write_all(&[BEAT, BEAT + 1]).await.expect("space");
            std::mem::forget(reader);
        };
        assert_eq!(lost_when(nonsense).await, ErrorKind::InvalidData);
        let silent = async |reader| std::mem::forget(reader);
        assert_eq!(lost_when(silent).await, ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn keepalives_prevent_the_timeout() {
        let (dialer, reader) = pair().await;
        let (_kept, write) = reader.into_split();
        let lost = timeout(2 * PEER_PING_TIMEOUT, lost(dialer.into_split().0));
        tokio::select! {
            lost = lost => assert!(lost.is_err(), "{lost:?}"),
            error = beat(write) => panic!("{error}"),
        }
    }
}
