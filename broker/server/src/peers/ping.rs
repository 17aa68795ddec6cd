//! Keepalives, sent in the opposite direction to a connection's messages.
//!
//! Messages travel in one direction only. If the peer disappears without closing the connection
//! (its host was replaced, or a middlebox dropped the connection), the dialer could keep sending
//! forever: TCP may not notice, especially through a proxy. So the reading side sends periodic
//! keepalives.
//!
//! A frame without messages is a *probe*, which the reader answers at once. That measures the round
//! trip. It also shows that the dialer knows the other signals, which a broker of 0.4.0 rejects.

use std::io::{Error, ErrorKind};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::limits::PEER_PING_INTERVAL;

/// A byte from the reading side. Each is a keepalive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    Beat = 0,
    /// A probe has arrived.
    Echo = 1,
    /// Bytes have arrived since the last beat, but no whole frame: the link is slow, not broken.
    Transfer = 2,
}

/// What has arrived on a connection, from its reader to its keepalives.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    has_bytes: AtomicBool,
    has_frame: AtomicBool,
    probe: Notify,
}

impl Arrivals {
    pub(super) fn note_bytes(&self) {
        self.has_bytes.store(true, Relaxed);
    }

    pub(super) fn note_frame(&self) {
        self.has_frame.store(true, Relaxed);
    }

    pub(super) fn note_probe(&self) {
        self.probe.notify_one();
    }

    /// The signal for the time since the last call.
    fn take_signal(&self) -> Signal {
        let has_bytes = self.has_bytes.swap(false, Relaxed);
        let has_frame = self.has_frame.swap(false, Relaxed);
        if has_bytes && !has_frame { Signal::Transfer } else { Signal::Beat }
    }
}

/// Whether these bytes are plain keepalives.
pub(super) fn is_nothing_else(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == Signal::Beat as u8)
}

/// Sends signals until the connection breaks. `on_transfer` is called for each slow transfer.
pub(super) async fn beat(
    mut write: impl AsyncWrite + Unpin,
    arrivals: &Arrivals,
    on_transfer: impl Fn(),
) -> Error {
    let mut interval = interval(PEER_PING_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut was_probed = false;
    loop {
        let signal = tokio::select! {
            _ = interval.tick() => arrivals.take_signal(),
            () = arrivals.probe.notified() => Signal::Echo,
        };
        match signal {
            Signal::Beat => {}
            Signal::Echo => was_probed = true,
            Signal::Transfer => on_transfer(),
        }
        let signal = if was_probed { signal } else { Signal::Beat };
        if let Err(error) = write.write_all(&[signal as u8]).await.and(write.flush().await) {
            return error;
        }
    }
}

/// Passes on the reader's signals. Returns when none has come for `silence`, or something else has.
pub(super) async fn lost(
    mut read: impl AsyncRead + Unpin,
    silence: impl Fn() -> Duration,
    on_signal: impl Fn(Signal),
) -> Error {
    let mut bytes = [0; 64];
    loop {
        let count = match timeout(silence(), read.read(&mut bytes)).await {
            Ok(Ok(0)) => {
                return Error::new(ErrorKind::ConnectionReset, "the peer closed the connection");
            }
            Ok(Ok(count)) => count,
            Ok(Err(error)) => return error,
            Err(_) => {
                return Error::new(
                    ErrorKind::TimedOut,
                    "the peer did not acknowledge a ping in time",
                );
            }
        };
        for byte in &bytes[..count] {
            let known = [Signal::Beat, Signal::Echo, Signal::Transfer];
            match known.into_iter().find(|signal| *signal as u8 == *byte) {
                Some(signal) => on_signal(signal),
                None => {
                    return Error::new(ErrorKind::InvalidData, "the peer sent unexpected bytes");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::limits::PEER_PING_TIMEOUT;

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
        lost(dialer.into_split().0, || PEER_PING_TIMEOUT, drop).await.kind()
    }

    #[tokio::test]
    async fn connection_fails_if_the_reader_closes_sends_garbage_or_times_out() {
        assert_eq!(lost_when(async |_| {}).await, ErrorKind::ConnectionReset);
        let nonsense = async |mut reader: TcpStream| {
            reader.write_all(&[0, 1, 2, 3]).await.expect("space");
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
        let lost =
            timeout(2 * PEER_PING_TIMEOUT, lost(dialer.into_split().0, || PEER_PING_TIMEOUT, drop));
        let arrivals = Arrivals::default();
        tokio::select! {
            lost = lost => assert!(lost.is_err(), "{lost:?}"),
            error = beat(write, &arrivals, || ()) => panic!("{error}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_transfer_is_reported_only_to_a_dialer_that_has_sent_a_probe() {
        let (mut dialer, reader) = tokio::io::duplex(8);
        let arrivals = Arrivals::default();
        let transfer_count = std::cell::Cell::new(0);
        let steps = async {
            assert_eq!(dialer.read_u8().await.unwrap(), Signal::Beat as u8);
            let mut next = async || dialer.read_u8().await.unwrap();
            arrivals.note_bytes();
            assert_eq!(next().await, Signal::Beat as u8);
            arrivals.note_probe();
            assert_eq!(next().await, Signal::Echo as u8);
            arrivals.note_bytes();
            assert_eq!(next().await, Signal::Transfer as u8);
            assert_eq!(next().await, Signal::Beat as u8);
            arrivals.note_bytes();
            arrivals.note_frame();
            assert_eq!(next().await, Signal::Beat as u8);
        };
        let count = || transfer_count.set(transfer_count.get() + 1);
        tokio::select! {
            () = steps => assert_eq!(transfer_count.get(), 2),
            error = beat(reader, &arrivals, count) => panic!("{error}"),
        }
    }
}
