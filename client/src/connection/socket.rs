//! Socket I/O over plain TCP or TLS, and the conversion of I/O errors to client errors.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt};
use synod_wire::{Frame, Request, Str};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{timeout, timeout_at};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec, LengthDelimitedCodecError};

use super::silence::Silence;
use crate::security::tls_errors;
use crate::{ClientConfig, Error};

/// Segments handed to the kernel in one write.
const MAX_SLICES: usize = 64;

/// The correlation id of requests that are not pipelined: version negotiation and SASL.
const ALONE: i32 = i32::MAX;

type ReadHalf = Box<dyn AsyncRead + Send + Sync + Unpin>;
type WriteHalf = Box<dyn AsyncWrite + Send + Sync + Unpin>;

pub(super) struct Socket {
    pub(super) reader: FramedRead<ReadHalf, LengthDelimitedCodec>,
    pub(super) writer: Writer,
    pub(super) address: Arc<str>,
    pub(super) config: ClientConfig,
    pub(super) silence: Arc<Silence>,
    /// Whether any frame has been received.
    is_greeted: bool,
}

pub(super) struct Writer {
    half: WriteHalf,
    /// Bytes that are not yet written to `half`.
    unwritten: VecDeque<Bytes>,
    /// Whether writes need a flush: TLS buffers the bytes that the kernel does not accept.
    is_buffered: bool,
    is_flushed: bool,
}

impl Socket {
    pub(super) async fn open(address: &str, config: &ClientConfig) -> Result<Self, Error> {
        let failed =
            |reason: String| Error::Connect { address: address.into(), reason: reason.into() };
        let within = config.connect_timeout;
        let late = |what| failed(format!("no {what} within {} ms", within.as_millis()));
        let stream = timeout(within, TcpStream::connect(address)).await;
        let stream = stream.map_err(|_| late("response"))?.map_err(|error| match error.kind() {
            // The plain reason without the operating system's error number.
            ErrorKind::ConnectionRefused => failed("connection refused".into()),
            _ => failed(error.to_string()),
        })?;
        // Requests are written whole, so Nagle's algorithm would only add latency.
        stream.set_nodelay(true).map_err(|error| failed(error.to_string()))?;
        let (reader, half): (ReadHalf, WriteHalf) = match &config.tls {
            None => {
                let (reader, writer) = stream.into_split();
                (Box::new(reader), Box::new(writer))
            }
            Some(tls) => {
                let stream = timeout(within, tls.connect(address, stream)).await;
                let stream = stream.map_err(|_| late("TLS handshake"))?;
                let stream = stream.map_err(|error| tls_errors::handshake(address, tls, &error))?;
                let (reader, writer) = tokio::io::split(stream);
                (Box::new(reader), Box::new(writer))
            }
        };
        let reader = LengthDelimitedCodec::builder()
            .length_field_type::<u32>()
            .max_frame_length(config.max_response_size)
            .new_read(reader);
        let is_buffered = config.tls.is_some();
        let writer = Writer { half, unwritten: VecDeque::new(), is_buffered, is_flushed: true };
        let (address, config, silence) = (address.into(), config.clone(), Arc::new(Silence::new()));
        Ok(Self { reader, writer, address, config, silence, is_greeted: false })
    }

    /// Sends a request and reads its response. No other request may be in flight.
    pub(super) async fn ask<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<Bytes, Error> {
        let client_id = Str::from(&*self.config.client_id);
        self.writer.push(super::encode(ALONE, &client_id, version, request)?);
        let after = self.config.connect_timeout;
        let mut exchange = Box::pin(async {
            // Read even after a failed write: the broker may have sent a reason before closing.
            while !self.writer.is_done() && self.writer.write().await.is_ok() {}
            self.reader.next().await
        });
        let mut read = timeout(after, &mut exchange).await;
        // The previous response may have been decoded meanwhile and started a throttle.
        if let (Err(_), Some(until)) = (&read, self.silence.muted_until()) {
            read = timeout_at(until + after, &mut exchange).await;
        }
        drop(exchange);
        let read = read.map_err(|_| Error::Timeout { address: (*self.address).into(), after })?;
        self.answer(read, Some(ALONE))
    }

    /// Validates a read: it must be a response frame with the `awaited` correlation id.
    pub(super) fn answer(
        &mut self,
        read: Option<io::Result<BytesMut>>,
        awaited: Option<i32>,
    ) -> Result<Bytes, Error> {
        let read = read.unwrap_or_else(|| Err(ErrorKind::UnexpectedEof.into()));
        let frame = read.map_err(|error| self.broken(&error))?.freeze();
        self.is_greeted = true;
        let reason = match (frame.first_chunk().copied().map(i32::from_be_bytes), awaited) {
            (Some(id), Some(awaited)) if id == awaited => return Ok(frame),
            (Some(id), Some(awaited)) => {
                format!("received correlation id {id} instead of {awaited}")
            }
            (Some(_), None) => "received a response without a request".into(),
            (None, _) => format!("received a response of only {} bytes", frame.len()),
        };
        Err(Error::Protocol { address: (*self.address).into(), reason: reason.into() })
    }

    /// Converts a read or write error to a client error.
    pub(super) fn broken(&self, error: &io::Error) -> Error {
        if let Some(refusal) = self.refusal(error).filter(|_| !self.is_greeted) {
            return refusal;
        }
        let address = (*self.address).into();
        if error.get_ref().is_some_and(|inner| inner.is::<LengthDelimitedCodecError>()) {
            let reason = match self.reader.read_buffer().starts_with(b"HTTP") {
                true => "this port uses HTTP".into(),
                false => format!(
                    "received a response of more than {} bytes",
                    self.config.max_response_size
                ),
            };
            return Error::Protocol { address, reason: reason.into() };
        }
        let reason = match error.kind() {
            ErrorKind::UnexpectedEof => "the broker closed it".into(),
            // The codec uses this kind for a partial frame at the end of the stream.
            ErrorKind::Other => "the broker closed it in the middle of a response".into(),
            _ => error.to_string().into(),
        };
        Error::Disconnected { address, reason }
    }

    fn refusal(&self, error: &io::Error) -> Option<Error> {
        match &self.config.tls {
            Some(tls) => tls_errors::refusal(&self.address, tls, error),
            None => tls_errors::is_alert(self.reader.read_buffer()).then(|| Error::Tls {
                address: (*self.address).into(),
                reason: "this port uses TLS, which is not enabled in this client".into(),
            }),
        }
    }
}

impl Writer {
    pub(super) fn push(&mut self, frame: Frame) {
        self.unwritten.extend(frame.into_segments());
    }

    /// Whether all bytes are written and flushed.
    pub(super) fn is_done(&self) -> bool {
        self.unwritten.is_empty() && self.is_flushed
    }

    /// Performs one write or flush. Cancellation-safe.
    pub(super) async fn write(&mut self) -> io::Result<()> {
        if self.unwritten.is_empty() {
            self.half.flush().await?;
            self.is_flushed = true;
            return Ok(());
        }
        let mut slices = [IoSlice::new(&[]); MAX_SLICES];
        for (slice, segment) in slices.iter_mut().zip(&self.unwritten) {
            *slice = IoSlice::new(segment);
        }
        let count = self.unwritten.len().min(MAX_SLICES);
        match self.half.write_vectored(&slices[..count]).await? {
            0 => return Err(ErrorKind::WriteZero.into()),
            written => self.advance(written),
        }
        self.is_flushed = !self.is_buffered;
        Ok(())
    }

    /// Shuts down the write half, which sends TLS `close_notify`, unless that would block.
    pub(super) fn close(&mut self) {
        let _ = self.half.shutdown().now_or_never();
    }

    /// Removes the written bytes from the queue.
    fn advance(&mut self, mut written: usize) {
        while let Some(first) = self.unwritten.front_mut() {
            if written < first.len() {
                first.advance(written);
                return;
            }
            written -= first.len();
            self.unwritten.pop_front();
        }
    }
}
