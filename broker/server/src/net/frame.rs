//! Reading length-prefixed requests from a socket.

use std::collections::TryReserveError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::{Pace, ReadHalf};
use crate::limits::{
    FRAME_READ_TIMEOUT, FREE_FRAME_SIZE, STALL_GRACE, STALL_TIMEOUT, TRANSFER_TURN_SIZE,
};
use crate::memory::request_budget::{Budget, BudgetShare};

/// Read size when the size of the next request is unknown.
const READ_SIZE: usize = 16 << 10;

/// Read size after a large frame. The next frame is probably large too, and bytes read before its
/// size is known must be copied to its own buffer.
pub(crate) const HEAD_SIZE: usize = 1 << 10;

/// Requests to reserve buffer space for if a client pipelines. A producer has five in flight.
const PIPELINED_COUNT: usize = 4;

/// One request's bytes, with the share of the budget that they hold.
#[derive(Debug)]
pub(crate) struct InboundFrame {
    pub(crate) body: Bytes,
    pub(crate) share: BudgetShare,
}

/// An error after which the connection cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("a request of {size} bytes exceeds the limit of {limit}")]
    TooLarge { size: i64, limit: usize },
    #[error("not enough memory for a request of {size} bytes")]
    NoMemory { size: usize },
    #[error(
        "received {0} instead of the Kafka protocol; check the client's port and security protocol"
    )]
    OtherProtocol(&'static str),
    #[error(
        "a request was still incomplete {} s after its first byte",
        FRAME_READ_TIMEOUT.as_secs()
    )]
    SlowFrame,
    #[error("a large request stalled while other requests waited for its memory")]
    Stalled,
    #[error("no request for {} s", .0.as_secs())]
    Idle(Duration),
    #[error("the client closed the connection in the middle of a request")]
    Truncated,
}

/// Reads requests from a socket one by one. [`FrameReader::next`] is cancel safe.
#[derive(Debug)]
pub(crate) struct FrameReader {
    socket: ReadHalf,
    buffer: BytesMut,
    frame_limit: usize,
    idle_timeout: Duration,
    budget: Arc<Budget>,
    /// The request that is arriving, once it is known to be a large one.
    arrival: Option<Arrival>,
    /// The size of the last request, as an estimate for the next one.
    last_size: usize,
    /// The size of a new buffer.
    read_size: usize,
    deadline: Instant,
    within_frame: bool,
    pace: Pace,
}

/// A partly read large request that holds a share of the memory budget.
#[derive(Debug)]
struct Arrival {
    share: BudgetShare,
    /// How long the request waited for its share. The socket was not read meanwhile.
    waited: Duration,
    /// When the share was granted.
    began: Instant,
    /// When bytes last arrived.
    heard: Instant,
}

impl Arrival {
    /// The time at which the request counts as stalled, unless more bytes arrive. It then loses its
    /// memory if another request needs it.
    ///
    /// The wait for the budget counts against the timeout. An active client fills the socket
    /// buffers during that wait and resumes at once, so if only the buffered bytes arrive, the
    /// client stopped long ago. This keeps the timeouts of many stalled clients from adding up.
    fn stalls_at(&self) -> Instant {
        let time_limit = STALL_TIMEOUT.saturating_sub(self.waited).max(self.heard - self.began);
        self.heard + time_limit.clamp(STALL_GRACE, STALL_TIMEOUT)
    }
}

impl FrameReader {
    pub(crate) fn new(
        socket: ReadHalf,
        frame_limit: usize,
        idle_timeout: Duration,
        budget: Arc<Budget>,
    ) -> FrameReader {
        FrameReader {
            socket,
            buffer: BytesMut::new(),
            frame_limit,
            idle_timeout,
            budget,
            arrival: None,
            last_size: 0,
            read_size: READ_SIZE,
            deadline: Instant::now() + idle_timeout,
            within_frame: false,
            pace: Pace::default(),
        }
    }

    /// Sets the maximum size of subsequent requests.
    pub(crate) fn set_frame_limit(&mut self, limit: usize) {
        self.frame_limit = limit;
    }

    /// Restarts the read timeout, after a complete request or after the broker paused reading.
    pub(crate) fn renew_deadline(&mut self) {
        self.deadline =
            Instant::now() + if self.within_frame { FRAME_READ_TIMEOUT } else { self.idle_timeout };
    }

    /// Whether a partly read request holds a share of the memory budget.
    pub(crate) fn holds_budget(&self) -> bool {
        self.arrival.is_some()
    }

    /// Reads the next request. `None` if the client closed the connection between requests.
    ///
    /// # Errors
    /// See [`FrameError`]; the connection cannot be used after one.
    pub(crate) async fn next(&mut self) -> Result<Option<InboundFrame>, FrameError> {
        loop {
            if let Some(size) = self.announced_size()? {
                let have = self.buffer.len() - 4;
                if have >= size {
                    return self.take(size).await.map(Some);
                }
                let is_large =
                    have >= FREE_FRAME_SIZE || self.sends_large() && size > FREE_FRAME_SIZE;
                if self.arrival.is_none() && is_large {
                    let asked = Instant::now();
                    let share = self.budget.take(size).await;
                    let now = Instant::now();
                    self.arrival =
                        Some(Arrival { share, waited: now - asked, began: now, heard: now });
                    // Restart the timeout: the client did not cause the wait for the budget.
                    self.deadline = now + FRAME_READ_TIMEOUT;
                }
                let next = if self.arrival.is_some() { size } else { size.min(FREE_FRAME_SIZE) };
                if self.buffer.capacity() < 4 + next {
                    // With spare capacity, the last read either shows that the socket is drained or
                    // returns the start of the next request.
                    let more = (next - have + HEAD_SIZE).max(self.read_size);
                    let reserved = reserve(&mut self.buffer, more);
                    reserved.map_err(|_| FrameError::NoMemory { size })?;
                }
            }
            if !self.fill().await? {
                return if self.buffer.is_empty() { Ok(None) } else { Err(FrameError::Truncated) };
            }
        }
    }

    /// Whether the last request was a large one. The next such request then gets its share and its
    /// whole buffer at once, so that its first bytes need not be copied twice.
    fn sends_large(&self) -> bool {
        self.last_size > FREE_FRAME_SIZE
    }

    /// The size that the buffered length prefix announces, checked before anything is reserved.
    fn announced_size(&mut self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        if let Some(protocol) = other_protocol(prefix) {
            return Err(FrameError::OtherProtocol(protocol));
        }
        let size = i32::from_be_bytes(*prefix);
        match usize::try_from(size) {
            Ok(size) if size <= self.frame_limit => Ok(Some(size)),
            _ => Err(FrameError::TooLarge { size: size.into(), limit: self.frame_limit }),
        }
    }

    async fn take(&mut self, size: usize) -> Result<InboundFrame, FrameError> {
        let share = match self.arrival.take() {
            Some(arrival) => arrival.share,
            None => self.budget.take(size).await,
        };
        self.last_size = size;
        let mut frame = self.buffer.split_to(4 + size);
        let mut body = frame.split_off(4).freeze();
        if size >= LARGE_SIZE {
            // Copy the remaining bytes, so that they do not keep the large buffer alive.
            self.buffer = BytesMut::from(&self.buffer[..]);
            body = Bytes::from_owner(Large(body));
        }
        self.within_frame = !self.buffer.is_empty();
        let expected = match (self.sends_large(), self.within_frame) {
            (true, _) => 0,
            (false, true) => PIPELINED_COUNT * size,
            (false, false) => size,
        };
        self.read_size = (expected + HEAD_SIZE).clamp(READ_SIZE, FREE_FRAME_SIZE);
        self.renew_deadline();
        Ok(InboundFrame { body, share })
    }

    /// Reads the available bytes into the buffer. Returns false at the end of the stream.
    async fn fill(&mut self) -> Result<bool, FrameError> {
        let is_head = self.sends_large() && !self.within_frame;
        let limit = if is_head { HEAD_SIZE } else { TRANSFER_TURN_SIZE };
        // A request that does not fit the rest of the buffer would take two reads and a copy.
        let expected = if self.within_frame || is_head { 0 } else { self.last_size };
        let read = async {
            if let ReadHalf::Left(plain) = &self.socket {
                self.pace.wait(plain.readable()).await?;
            }
            // Allocate only once the socket is readable, so that idle connections hold no buffer.
            if self.buffer.capacity() <= self.buffer.len() + expected {
                self.buffer.reserve(self.read_size);
            }
            // A read that does not fill the buffer has drained the socket, so no second read is
            // needed.
            self.socket.read_buf(&mut (&mut self.buffer).limit(limit)).await
        };
        // Abort a stalled request if other requests are waiting for its memory.
        let stalls_at = self.arrival.as_ref().map(Arrival::stalls_at);
        let stalled = async {
            tokio::time::sleep_until(stalls_at.unwrap_or(self.deadline)).await;
            self.budget.wanted().await;
        };
        let read = tokio::select! {
            biased;
            read = tokio::time::timeout_at(self.deadline, read) => read,
            () = stalled, if stalls_at.is_some() => return Err(FrameError::Stalled),
        };
        let size = match read {
            Ok(Ok(0)) => return Ok(false),
            Ok(Ok(size)) => size,
            Ok(Err(error)) => return Err(error.into()),
            Err(_) if self.within_frame => return Err(FrameError::SlowFrame),
            Err(_) => return Err(FrameError::Idle(self.idle_timeout)),
        };
        if let Some(arrival) = &mut self.arrival {
            arrival.heard = Instant::now();
        }
        if !self.within_frame {
            self.within_frame = true;
            self.deadline = Instant::now() + FRAME_READ_TIMEOUT;
        }
        self.pace.moved(size).await;
        Ok(true)
    }
}

/// Freeing a request of at least this size would block the thread's other tasks for too long.
const LARGE_SIZE: usize = 1 << 20;

/// A large request's buffer. It is freed on a blocking thread when its last user drops it.
struct Large(Bytes);

impl AsRef<[u8]> for Large {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Large {
    fn drop(&mut self) {
        if let Ok(runtime) = Handle::try_current() {
            let memory = std::mem::take(&mut self.0);
            drop(runtime.spawn_blocking(move || drop(memory)));
        }
    }
}

/// Reserves `size` more bytes. A failed large allocation returns an error instead of aborting the
/// process.
fn reserve(buffer: &mut BytesMut, size: usize) -> Result<(), TryReserveError> {
    if size <= FREE_FRAME_SIZE || buffer.try_reclaim(size) {
        buffer.reserve(size);
        return Ok(());
    }
    let mut larger = Vec::new();
    larger.try_reserve_exact(buffer.len().saturating_add(size))?;
    larger.extend_from_slice(buffer);
    *buffer = BytesMut::from(Bytes::from(larger));
    Ok(())
}

/// Recognizes HTTP, TLS and SSH by their first bytes.
fn other_protocol(prefix: &[u8; 4]) -> Option<&'static str> {
    match prefix {
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"DELE" | b"OPTI" | b"PATC" | b"PRI " => {
            Some("HTTP")
        }
        [0x16, 0x03, ..] => Some("TLS"),
        b"SSH-" => Some("SSH"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::{Segments, Stream, WriteHalf};
    use super::*;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address");
        let (client, server) = tokio::join!(TcpStream::connect(address), listener.accept());
        (client.expect("connect"), server.expect("accept").0)
    }

    fn reader(server: TcpStream, limit: usize) -> (FrameReader, WriteHalf, Arc<Budget>) {
        let budget = Arc::new(Budget::new(1 << 20));
        let (reader, write) = reader_within(server, limit, &budget);
        (reader, write, budget)
    }

    fn reader_within(
        server: TcpStream,
        limit: usize,
        budget: &Arc<Budget>,
    ) -> (FrameReader, WriteHalf) {
        let (read, write) = Stream::from(server).into_split();
        (FrameReader::new(read, limit, Duration::from_secs(600), budget.clone()), write)
    }

    /// Connects a client that sends `sent` bytes of a request of `size` bytes. Returns both ends.
    async fn request_in_part(
        size: usize,
        sent: usize,
        budget: &Arc<Budget>,
    ) -> (TcpStream, FrameReader, WriteHalf) {
        let (mut client, server) = pair().await;
        client.write_all(&(size as u32).to_be_bytes()).await.expect("write");
        client.write_all(&vec![7; sent]).await.expect("write");
        let (reader, write) = reader_within(server, 1 << 20, budget);
        (client, reader, write)
    }

    #[test]
    fn large_reservation_allocates_once_or_returns_an_error() {
        let mut buffer = BytesMut::from(&b"begun"[..]);
        reserve(&mut buffer, 1 << 60).expect_err("no machine has that");
        assert_eq!(buffer, b"begun"[..]);
        reserve(&mut buffer, 1 << 20).expect("memory");
        assert!(buffer.capacity() >= (1 << 20) + 5);
        let at = buffer.as_ptr();
        buffer.extend_from_slice(&vec![7; 1 << 20]);
        assert_eq!((buffer.as_ptr(), &buffer[..6]), (at, &b"begun\x07"[..]));
    }

    #[tokio::test]
    async fn frames_arrive_whole_in_order_and_hold_budget() {
        let (mut client, server) = pair().await;
        let (mut reader, _write, budget) = reader(server, 1 << 20);
        let large = vec![7u8; 200_000];
        let sender = tokio::spawn(async move {
            client.write_all(&[0, 0, 0, 2, b'a', b'b', 0, 0]).await?;
            client.write_all(&[0, 0]).await?;
            client.write_all(&200_000u32.to_be_bytes()).await?;
            client.write_all(&large).await
        });
        let first = reader.next().await.expect("read").expect("frame");
        assert_eq!(&first.body[..], b"ab");
        assert_eq!(budget.used(), 2);
        assert_eq!(reader.next().await.expect("read").expect("frame").body.len(), 0);
        let third = reader.next().await.expect("read").expect("frame");
        assert_eq!(third.body.len(), 200_000);
        assert_eq!(budget.used(), 200_002);
        drop((first, third));
        assert_eq!(budget.used(), 0);
        sender.await.expect("join").expect("write");
        assert!(reader.next().await.expect("clean end").is_none());
    }

    #[tokio::test]
    async fn a_large_request_after_another_is_read_into_one_buffer() {
        const SIZE: usize = FREE_FRAME_SIZE + HEAD_SIZE;
        let budget = Arc::new(Budget::new(1 << 20));
        let (mut client, mut reader, _write) = request_in_part(SIZE, SIZE, &budget).await;
        let _first = reader.next().await.expect("read").expect("a frame");
        let request = [&(SIZE as u32).to_be_bytes()[..], &[8; SIZE]].concat();
        client.write_all(&request[..SIZE]).await.expect("write");
        assert!(reader.fill().await.expect("read"));
        assert_eq!(reader.buffer.len(), HEAD_SIZE);
        while reader.buffer.len() < SIZE {
            let _ = tokio::time::timeout(Duration::from_millis(1), reader.next()).await;
        }
        let capacity = request.len() + HEAD_SIZE;
        assert_eq!(reader.buffer.capacity(), capacity, "not moved for the last bytes");
        client.write_all(&request[SIZE..]).await.expect("write");
        assert_eq!(reader.next().await.expect("read").expect("a frame").body, request[4..]);
    }

    #[tokio::test]
    async fn the_buffer_has_space_for_four_requests_only_if_they_are_pipelined() {
        const SIZE: usize = 10_000;
        let (mut client, server) = pair().await;
        let (mut reader, _write, _) = reader(server, 1 << 20);
        let request = [&(SIZE as u32).to_be_bytes()[..], &[8; SIZE]].concat();
        for _ in 0..3 {
            client.write_all(&request).await.expect("write");
            assert!(reader.fill().await.expect("read"));
            assert_eq!(reader.buffer.capacity(), READ_SIZE, "it has space for the whole request");
            assert_eq!(reader.next().await.expect("read").expect("a frame").body, request[4..]);
        }
        reader.buffer = [&request[..], &request[..5]].concat()[..].into();
        client.write_all(&request[5..]).await.expect("write");
        for _ in 0..2 {
            assert_eq!(reader.next().await.expect("read").expect("a frame").body, request[4..]);
        }
        assert!(reader.buffer.capacity() >= 3 * request.len());
    }

    #[tokio::test]
    async fn invalid_sizes_and_other_protocols_get_specific_errors() {
        for (bytes, expected) in [
            (&b"GET / HTTP/1.1\r\n"[..], "HTTP"),
            (&[0x16, 3, 1, 0, 200][..], "TLS"),
            (&[0x7f, 0xff, 0xff, 0xff][..], "exceeds the limit"),
            (&[0xff, 0xff, 0xff, 0xff][..], "exceeds the limit"),
            (&[0, 0, 0, 9, 1][..], "in the middle of a request"),
        ] {
            let (mut client, server) = pair().await;
            let (mut reader, _write, _) = reader(server, 1000);
            client.write_all(bytes).await.expect("write");
            drop(client);
            let error = reader.next().await.expect_err("refused").to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn incomplete_frame_times_out() {
        let (mut client, server) = pair().await;
        let (mut reader, _write, _) = reader(server, 1000);
        client.write_all(&[0, 0, 0, 9, 1]).await.expect("write");
        assert!(matches!(reader.next().await, Err(FrameError::SlowFrame)));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_large_request_is_aborted_when_another_needs_its_memory() {
        const SIZE: usize = 600_000;
        let budget = Arc::new(Budget::new(1 << 20));
        let began = Instant::now();
        let (_stuck, mut stuck, _write) = request_in_part(SIZE, 100_000, &budget).await;
        let (_other, mut other, _write) = request_in_part(SIZE, 100_000, &budget).await;
        let (_small, mut small, _write) = request_in_part(10_000, 10_000, &budget).await;
        while budget.used() < SIZE {
            let _ = tokio::time::timeout(Duration::from_millis(1), stuck.next()).await;
        }
        let stuck = async move { stuck.next().await };
        let small = async { small.next().await.map(|_| began.elapsed()) };
        let (error, other, small) = tokio::join!(stuck, other.next(), small);
        assert!(small.expect("a frame") < STALL_TIMEOUT, "a small request waits for nobody");
        assert!(matches!(error, Err(FrameError::Stalled)), "{error:?}");
        // No other request waits for its memory, so only the frame timeout applies.
        assert!(matches!(other, Err(FrameError::SlowFrame)), "{other:?}");
        assert!(began.elapsed() >= FRAME_READ_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn length_prefix_reserves_budget_only_after_an_earlier_large_request() {
        const SIZE: usize = FREE_FRAME_SIZE + 1;
        for (first, held) in [(FREE_FRAME_SIZE, 0), (SIZE, SIZE)] {
            let budget = Arc::new(Budget::new(1 << 20));
            let (mut client, mut reader, _write) = request_in_part(first, first, &budget).await;
            client.write_all(&(SIZE as u32).to_be_bytes()).await.expect("write");
            assert_eq!(reader.next().await.expect("read").expect("a frame").body.len(), first);
            assert!(matches!(reader.next().await, Err(FrameError::SlowFrame)));
            assert_eq!(budget.used(), held);
        }
    }

    /// Their stall timeouts must not add up.
    #[tokio::test(start_paused = true)]
    async fn large_requests_that_stall_together_time_out_together() {
        const SIZE: usize = 600_000;
        let budget = Arc::new(Budget::new(1 << 20));
        let began = Instant::now();
        let mut stuck = Vec::new();
        for _ in 0..5 {
            stuck.push(request_in_part(SIZE, 100_000, &budget).await);
        }
        let given_up = join_all(stuck.into_iter().map(async |(_client, mut reader, _write)| {
            // The connection is dropped as soon as the read fails.
            reader.next().await
        }));
        let (mut client, mut reader, _write) = request_in_part(SIZE, 100_000, &budget).await;
        let whole = async {
            // Let all other requests queue for the budget first.
            tokio::time::sleep(STALL_TIMEOUT / 2).await;
            let rest = vec![7; SIZE - 100_000];
            let (frame, written) = tokio::join!(reader.next(), client.write_all(&rest));
            written.expect("write");
            (frame.expect("read").expect("frame").body.len(), began.elapsed())
        };
        let (given_up, (size, waited)) = tokio::join!(given_up, whole);
        assert!(given_up.iter().all(|it| matches!(it, Err(FrameError::Stalled))), "{given_up:?}");
        assert_eq!(size, SIZE);
        assert!(waited < 2 * STALL_TIMEOUT, "{waited:?}");
    }

    #[tokio::test]
    async fn vectored_write_delivers_buffers_of_any_size() {
        let (mut client, server) = pair().await;
        let (_reader, mut write, _) = reader(server, 1000);
        let segments: Vec<Bytes> = (0..500usize)
            .map(|i| Bytes::from(vec![i as u8; if i % 7 == 0 { 0 } else { i * 13 }]))
            .collect();
        let expected: Vec<u8> = segments.concat();
        let task = tokio::spawn(async move { Segments::new(&segments).write(&mut write).await });
        let mut got = vec![0; expected.len()];
        client.read_exact(&mut got).await.expect("read");
        assert_eq!(got, expected);
        task.await.expect("join").expect("write");
    }
}
