//! A TCP socket that another thread can shut down while the thread that serves it is blocked.
//!
//! A duplicate descriptor would do the same, but would halve the number of possible connections.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Clones refer to the same socket. One task may read while one writes.
#[derive(Clone, Debug)]
pub(crate) struct SharedSocket(Arc<Mutex<State>>);

#[derive(Debug, Default)]
enum State {
    Attached(TcpStream),
    /// Not registered with any runtime, while it moves between two.
    Detached(std::net::TcpStream),
    #[default]
    Closed,
}

impl From<TcpStream> for SharedSocket {
    fn from(tcp: TcpStream) -> SharedSocket {
        SharedSocket(Arc::new(Mutex::new(State::Attached(tcp))))
    }
}

impl SharedSocket {
    /// Removes the socket from its runtime.
    pub(crate) fn detach(&self) -> io::Result<()> {
        let mut state = self.state();
        *state = match std::mem::take(&mut *state) {
            State::Attached(tcp) => State::Detached(tcp.into_std()?),
            other => other,
        };
        Ok(())
    }

    /// Adds a detached socket to the current runtime.
    pub(crate) fn attach(&self) -> io::Result<()> {
        let mut state = self.state();
        *state = match std::mem::take(&mut *state) {
            State::Detached(tcp) => State::Attached(TcpStream::from_std(tcp)?),
            other => other,
        };
        Ok(())
    }

    /// Shuts down the write side, so the peer sees the end of the stream and further writes fail.
    /// It never waits, so it has no effect while another thread is in a read or write of this
    /// socket.
    pub(crate) fn try_shut_down(&self) {
        // An error means that the connection has ended already.
        match self.0.try_lock().as_deref_mut() {
            Ok(State::Attached(tcp)) => {
                _ = Pin::new(tcp).poll_shutdown(&mut Context::from_waker(Waker::noop()));
            }
            Ok(State::Detached(tcp)) => _ = tcp.shutdown(Shutdown::Write),
            Ok(State::Closed) | Err(_) => {}
        }
    }

    /// As [`SharedSocket::try_shut_down`], but with a [reset](SharedSocket::reset) where the system
    /// can.
    pub(crate) fn try_reset(&self) {
        match self.0.try_lock().as_deref() {
            Ok(State::Attached(tcp)) => _ = synod_system::reset(tcp),
            Ok(State::Detached(tcp)) => _ = synod_system::reset(tcp),
            Ok(State::Closed) | Err(_) => return,
        }
        self.try_shut_down();
    }

    /// Closes the socket for all clones, after the bytes that were written.
    pub(crate) fn close(&self) {
        self.try_shut_down();
        *self.state() = State::Closed;
    }

    /// Closes an attached socket with a TCP reset. If a new connection is closed normally instead,
    /// franz-go concludes that the port needs TLS, and fails its records.
    pub(crate) fn reset(&self) {
        if let State::Attached(tcp) = std::mem::take(&mut *self.state()) {
            _ = tcp.set_zero_linger();
        }
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll_read_ready(cx)).await
    }

    pub(super) fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_with(|tcp| tcp.poll_read_ready(cx))
    }

    fn poll_with<T>(
        &self,
        poll: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut *self.state() {
            State::Attached(tcp) => poll(Pin::new(tcp)),
            _ => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_with(|tcp| tcp.poll_read(cx, buffer))
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_with(|tcp| tcp.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_with(|tcp| tcp.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_with(|tcp| tcp.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn shutdown_from_another_thread_reaches_the_peer_of_an_unserved_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (is_detached, resets) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let socket = SharedSocket::from(listener.accept().await.unwrap().0);
            if is_detached {
                socket.detach().unwrap();
            }
            let end = if resets { SharedSocket::try_reset } else { SharedSocket::try_shut_down };
            std::thread::scope(|scope| _ = scope.spawn(|| end(&socket)));
            let expected = if resets { Err(io::ErrorKind::ConnectionReset) } else { Ok(0) };
            assert_eq!(client.read(&mut [0]).await.map_err(|it| it.kind()), expected);
        }
    }
}
