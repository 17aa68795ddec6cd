//! Writing many pieces of memory as one stream of bytes.

use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::Bytes;
use smallvec::SmallVec;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::Pace;
use crate::limits::{SOCKET_WRITE_SIZE, WRITE_SLICES};

/// Pieces that are to be written one behind the other, and how far that has come.
#[derive(Debug)]
pub(crate) struct Segments<'a> {
    rest: &'a [Bytes],
    /// Bytes of the first piece that are written.
    skip: usize,
}

impl<'a> Segments<'a> {
    pub(crate) fn new(segments: &'a [Bytes]) -> Segments<'a> {
        Segments { rest: segments, skip: 0 }
    }

    /// Writes everything, in as few vectored writes as the socket takes.
    ///
    /// # Errors
    /// The connection broke, or took no byte for the time `stall`.
    pub(crate) async fn write(
        mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        stall: Option<Duration>,
    ) -> io::Result<()> {
        let mut pace = Pace::default();
        while !self.rest.is_empty() {
            let slices = self.slices();
            let is_empty = slices.iter().all(|slice| slice.is_empty());
            let write = async {
                let written = socket.write_vectored(&slices).await?;
                socket.flush().await.map(|()| written)
            };
            let written = match stall {
                Some(stall) => tokio::time::timeout(stall, write).await??,
                None => write.await?,
            };
            if written == 0 && !is_empty {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.advance(written);
            pace.moved(written).await;
        }
        Ok(())
    }

    /// What the next write may take.
    fn slices(&self) -> SmallVec<[IoSlice<'a>; 4]> {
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

    #[test]
    fn a_socket_that_takes_everything_leaves_others_their_turns() {
        let segments = [1, 8 * SOCKET_WRITE_SIZE, 7].map(|size| Bytes::from(vec![0; size]));
        let (mut written, mut turns) = (Vec::new(), 1);
        {
            let mut write = pin!(Segments::new(&segments).write(&mut written, None));
            let mut context = Context::from_waker(Waker::noop());
            while write.as_mut().poll(&mut context).is_pending() {
                turns += 1;
            }
        }
        assert_eq!((turns, written.len()), (9, 8 * SOCKET_WRITE_SIZE + 8));
    }
}
