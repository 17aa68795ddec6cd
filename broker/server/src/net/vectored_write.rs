//! Vectored writes of a list of buffers.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use smallvec::SmallVec;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;

use super::Pace;
use crate::limits::{SOCKET_WRITE_SIZE, WRITE_SLICES};

/// After waiting this long for the receiver, mapped records may have left the page cache.
const EVICTION_TIME: Duration = Duration::from_millis(200);

/// The buffers that remain to be written, in order.
#[derive(Debug)]
pub(crate) struct Segments<'a> {
    rest: &'a [Bytes],
    /// Bytes of the first buffer that are already written.
    skip: usize,
    /// When the socket was first full.
    blocked_at: Option<Instant>,
}

impl<'a> Segments<'a> {
    pub(crate) fn new(segments: &'a [Bytes]) -> Segments<'a> {
        Segments { rest: segments, skip: 0, blocked_at: None }
    }

    /// Writes all buffers with as few vectored writes as possible.
    ///
    /// # Errors
    /// The connection broke.
    pub(crate) async fn write(mut self, socket: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let mut pace = Pace::default();
        while !self.rest.is_empty() {
            let slices = self.slices();
            let is_empty = slices.iter().all(|slice| slice.is_empty());
            let written = self.write_some(socket, &slices).await?;
            socket.flush().await?;
            if written == 0 && !is_empty {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.advance(written);
            pace.moved(written).await;
        }
        Ok(())
    }

    /// One write. Pages that were evicted meanwhile are first loaded by another thread.
    async fn write_some(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let mut is_loaded = false;
        loop {
            let written = poll_fn(|cx| {
                let may_be_evicted = !std::mem::take(&mut is_loaded)
                    && self.blocked_at.is_some_and(|it| it.elapsed() >= EVICTION_TIME);
                if may_be_evicted && !slices.iter().all(|slice| synod_log::is_resident(slice)) {
                    return Poll::Ready(None);
                }
                let written = Pin::new(&mut *socket).poll_write_vectored(cx, slices);
                if written.is_pending() {
                    self.blocked_at.get_or_insert_with(Instant::now);
                }
                written.map(Some)
            });
            if let Some(written) = written.await {
                return written;
            }
            let pieces = self.rest[..slices.len()].to_vec();
            let load = move || pieces.iter().for_each(|piece| _ = synod_log::populate(piece));
            tokio::task::spawn_blocking(load).await?;
            is_loaded = true;
        }
    }

    /// The slices for the next write, limited in count and total size.
    fn slices(&self) -> SmallVec<IoSlice<'a>, 4> {
        let mut slices = SmallVec::with_capacity(WRITE_SLICES.min(self.rest.len()));
        let (mut skip, mut remaining) = (self.skip, SOCKET_WRITE_SIZE);
        for piece in self.rest.iter().take(WRITE_SLICES) {
            let piece = &piece[std::mem::take(&mut skip)..];
            slices.push(IoSlice::new(&piece[..piece.len().min(remaining)]));
            remaining -= piece.len().min(remaining);
            if remaining == 0 {
                break;
            }
        }
        slices
    }

    fn advance(&mut self, mut written: usize) {
        while let [first, rest @ ..] = self.rest
            && written >= first.len() - self.skip
        {
            written -= first.len() - self.skip;
            (self.rest, self.skip) = (rest, 0);
        }
        self.skip += written;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn pages_are_loaded_before_they_are_written_to_a_slow_receiver() {
        // Memory that was never touched is not resident either.
        let pieces = [Bytes::from(vec![0; 64 << 20])];
        let slice = &pieces[0][32 << 20..][..4096];
        for (blocked_at, is_loaded) in [(None, false), (Some(Instant::now() - EVICTION_TIME), true)]
        {
            let mut segments = Segments { blocked_at, ..Segments::new(&pieces) };
            segments.write_some(&mut tokio::io::sink(), &[IoSlice::new(slice)]).await.unwrap();
            assert_eq!(synod_log::is_resident(slice), is_loaded);
        }
    }

    #[test]
    fn write_to_an_always_ready_socket_yields_to_other_tasks() {
        let segments = [1, 8 * SOCKET_WRITE_SIZE, 7].map(|size| Bytes::from(vec![0; size]));
        let (mut written, mut turns) = (Vec::new(), 1);
        {
            let mut write = pin!(Segments::new(&segments).write(&mut written));
            let mut context = Context::from_waker(Waker::noop());
            while write.as_mut().poll(&mut context).is_pending() {
                turns += 1;
            }
        }
        assert_eq!((turns, written.len()), (9, 8 * SOCKET_WRITE_SIZE + 8));
    }
}
