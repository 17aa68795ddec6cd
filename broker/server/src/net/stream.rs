//! A connection, in plain text or under TLS.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::either::Either::{self, Left, Right};

use super::SharedSocket;
use super::tls_errors::explained;
use crate::limits::TLS_TRANSFER_SIZE;

type Tls = Box<TlsStream<Socket>>;

pub(crate) type ReadHalf = Either<SharedSocket, tokio::io::ReadHalf<Tls>>;

/// Callers must flush after writing: TLS buffers the bytes that the socket did not accept.
pub(crate) type WriteHalf = Either<SharedSocket, tokio::io::WriteHalf<Tls>>;

#[derive(Debug)]
pub(crate) struct Stream(pub(crate) Either<SharedSocket, Tls>);

/// A stream that is moving from one runtime to another.
#[derive(Debug)]
pub(crate) struct Detached(Stream);

impl Stream {
    /// Wraps an accepted connection, and runs the TLS handshake if `tls` is set.
    pub(crate) async fn accept(
        tcp: impl Into<SharedSocket>,
        tls: Option<Arc<ServerConfig>>,
    ) -> io::Result<Stream> {
        let tcp = tcp.into();
        let Some(config) = tls else { return Ok(Stream(Left(tcp))) };
        let mut tls = Box::pin(TlsAcceptor::from(config).accept(Socket::new(tcp)))
            .await
            .map_err(explained)?;
        tls.get_mut().1.set_buffer_limit(Some(TLS_TRANSFER_SIZE));
        Ok(Stream(Right(Box::new(tls.into()))))
    }

    /// The client-side counterpart of [`Stream::accept`].
    pub(crate) async fn connect(
        tcp: TcpStream,
        tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    ) -> io::Result<Stream> {
        let tcp = SharedSocket::from(tcp);
        let Some((config, name)) = tls else { return Ok(Stream(Left(tcp))) };
        let mut tls = Box::pin(TlsConnector::from(config).connect(name, Socket::new(tcp))).await?;
        tls.get_mut().1.set_buffer_limit(Some(TLS_TRANSFER_SIZE));
        Ok(Stream(Right(Box::new(tls.into()))))
    }

    /// The peer's verified certificate, if it presented one.
    pub(crate) fn certificate(&self) -> Option<&CertificateDer<'static>> {
        let Right(tls) = &self.0 else { return None };
        tls.get_ref().1.peer_certificates()?.first()
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes).await?;
        self.0.flush().await
    }

    pub(crate) fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self.0 {
            Left(tcp) => (Left(tcp.clone()), Left(tcp)),
            Right(tls) => {
                let (read, write) = tokio::io::split(tls);
                (Right(read), Right(write))
            }
        }
    }

    pub(crate) fn detach(self) -> io::Result<Detached> {
        self.socket().detach().map(|()| Detached(self))
    }

    fn socket(&self) -> &SharedSocket {
        match &self.0 {
            Left(tcp) => tcp,
            Right(tls) => &tls.get_ref().0.tcp,
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(tcp: TcpStream) -> Stream {
        Stream(Left(tcp.into()))
    }
}

impl Detached {
    /// Registers the stream with the current runtime.
    pub(crate) fn attach(self) -> io::Result<Stream> {
        self.0.socket().attach().map(|()| self.0)
    }
}

/// The socket below TLS. It reads ahead, because rustls reads only 4 KiB at a time. The read-ahead
/// grows with the bytes received, and an idle socket holds no buffer.
#[derive(Debug)]
pub(crate) struct Socket {
    tcp: SharedSocket,
    ahead: BytesMut,
    received: usize,
}

impl Socket {
    fn new(tcp: SharedSocket) -> Socket {
        Socket { tcp, ahead: BytesMut::new(), received: 0 }
    }

    fn tcp(&mut self) -> Pin<&mut SharedSocket> {
        Pin::new(&mut self.tcp)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Socket { tcp, ahead, received } = self.get_mut();
        if ahead.is_empty() {
            let mut spare = std::mem::take(ahead);
            ready!(tcp.poll_read_ready(cx))?;
            spare.reserve(buffer.remaining().max(*received));
            let size = ready!(pin!(tcp.read_buf(&mut spare)).poll(cx))?;
            (*ahead, *received) = (spare, TLS_TRANSFER_SIZE.min(*received + size));
        }
        let size = ahead.len().min(buffer.remaining());
        buffer.put_slice(&ahead[..size]);
        ahead.advance(size);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.tcp().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.tcp().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tcp().poll_shutdown(cx)
    }
}
