//! A consumer's records as a stream.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};

use super::{Committer, Consumer, ConsumerRecord};
use crate::Error;

/// A stream of records, created by [`Consumer::into_stream`]. It ends after the first error.
///
/// That error, or dropping the stream, stops the consumer: nothing is committed afterwards.
/// Combinators such as `for_each_concurrent` drop a finished stream while its last records are
/// still being processed. For a graceful shutdown, pass the stream by reference:
///
/// ```no_run
/// use futures_util::{StreamExt, TryStreamExt};
/// # async fn stop() {}
/// # async fn example(consumer: synod_client::consumer::Consumer)
/// # -> Result<(), synod_client::Error> {
/// let mut records = consumer.into_stream();
/// let committer = records.committer();
/// let until_stopped = records.by_ref().take_until(Box::pin(stop()));
/// let done = until_stopped.try_for_each_concurrent(16, |record| {
///     let committer = committer.clone();
///     async move {
///         if let Err(error) = committer.commit(&record).await {
///             eprintln!("{}/{} comes again: {error}", record.partition, record.offset);
///         }
///         Ok(())
///     }
/// });
/// done.await?;
/// drop(records);
/// # Ok(())
/// # }
/// ```
#[must_use = "streams do nothing unless polled"]
pub struct RecordStream {
    records: BoxStream<'static, Result<ConsumerRecord, Error>>,
    committer: Committer,
}

impl std::fmt::Debug for RecordStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordStream").field("committer", &self.committer).finish_non_exhaustive()
    }
}

impl RecordStream {
    /// Returns the committer for this stream. Call it before reading the first record, because
    /// records delivered earlier count as processed.
    ///
    /// After this call, [automatic](super::GroupConfig::auto_commit) commits also cover only the
    /// records reported to the committer. Without a committer, they cover every delivered record.
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let mut records = consumer.into_stream();
    /// let committer = records.committer();
    /// if let Some(record) = records.try_next().await? {
    ///     committer.commit(&record).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn committer(&self) -> Committer {
        self.committer.progress().begin_telling();
        self.committer.clone()
    }
}

impl Stream for RecordStream {
    type Item = Result<ConsumerRecord, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.records.poll_next_unpin(context));
        if let Some(Ok(record)) = &next {
            self.committer.progress().hand_out(record);
        }
        Poll::Ready(next)
    }
}

impl Consumer {
    /// Converts the consumer into a stream of records that ends after the first error. Use its
    /// [committer](RecordStream::committer) to commit processed records.
    ///
    /// ```no_run
    /// use std::pin::pin;
    /// use futures_util::StreamExt;
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let records = pin!(consumer.into_stream().take(10));
    /// println!("{} records", records.count().await);
    /// # Ok(())
    /// # }
    /// ```
    pub fn into_stream(mut self) -> RecordStream {
        let (committer, open) = Committer::new(&self);
        self.commits.committer = Some(committer.clone());
        // The guard is dropped with the consumer: at the first error, or with the stream.
        let records = stream::unfold(Some((self, open)), |reader| async move {
            let (mut consumer, open) = reader?;
            match consumer.next().await {
                Ok(record) => Some((Ok(record), Some((consumer, open)))),
                Err(error) => Some((Err(error), None)),
            }
        });
        RecordStream { records: records.fuse().boxed(), committer }
    }
}
