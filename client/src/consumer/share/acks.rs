//! Pending acknowledgements and their confirmations.

use std::ops::RangeInclusive;

use futures_util::future::BoxFuture;
use synod_wire::messages::share_fetch::AcknowledgementBatch;
use tokio::sync::watch;

use crate::Error;
use crate::cluster::{PerPartition, TopicPartition};

/// The acknowledge type of an acquired offset that has no record.
pub(super) const GAP: i8 = 0;

/// The outcome of processing a record of a share group.
///
/// ```no_run
/// use synod_client::consumer::{Acknowledgement, ShareConsumer, ShareRecord};
/// # fn example(consumer: ShareConsumer, record: ShareRecord) {
/// if record.value.is_none() {
///     consumer.acknowledge(&record, Acknowledgement::Reject);
/// }
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The record is processed and is not delivered again.
    Accept = 1,
    /// The record is delivered again, until it reaches the group's delivery limit.
    Release = 2,
    /// The record cannot be processed. It goes to the group's dead-letter topic, if there is one.
    Reject = 3,
    /// The record is still being processed: its lock timeout restarts.
    Renew = 4,
}

/// The broker's response to an acknowledgement. Await it or drop it: the acknowledgement is sent
/// either way.
///
/// ```no_run
/// use synod_client::consumer::{Acknowledgement, ShareConsumer, ShareRecord};
/// # async fn example(consumer: ShareConsumer, record: ShareRecord) {
/// if let Err(error) = consumer.acknowledge(&record, Acknowledgement::Accept).await {
///     eprintln!("offset {} may be delivered again: {error}", record.offset);
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Confirmation(watch::Receiver<Option<Result<(), Error>>>);

impl Confirmation {
    pub(super) fn copy(&self) -> Self {
        Self(self.0.clone())
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.borrow().is_none()
    }

    pub(super) fn failed(error: Error) -> Self {
        Self(watch::channel(Some(Err(error))).1)
    }
}

impl IntoFuture for Confirmation {
    type Output = Result<(), Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            let result = self.0.wait_for(Option::is_some).await;
            result.ok().and_then(|result| result.clone()).unwrap_or(Err(Error::Closed))
        })
    }
}

/// The acknowledgements of one partition in one request. The broker applies all or none.
#[derive(Debug)]
pub(super) struct Acks {
    partition: TopicPartition,
    ranges: Vec<(RangeInclusive<i64>, i8)>,
    pub(super) has_renewal: bool,
    result: watch::Sender<Option<Result<(), Error>>>,
}

impl Acks {
    pub(super) fn new(partition: TopicPartition) -> Self {
        Self { partition, ranges: Vec::new(), has_renewal: false, result: watch::Sender::new(None) }
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub(super) fn push(&mut self, offsets: RangeInclusive<i64>, kind: i8) {
        self.has_renewal |= kind == Acknowledgement::Renew as i8;
        self.ranges.push((offsets, kind));
    }

    pub(super) fn confirmation(&self) -> Confirmation {
        Confirmation(self.result.subscribe())
    }

    /// The acknowledgements as ascending ranges. The last one for an offset counts.
    pub(super) fn batches(&self) -> Vec<AcknowledgementBatch> {
        let mut ranges = self.ranges.clone();
        ranges.reverse();
        ranges.sort_by_key(|(offsets, _)| *offsets.start());
        let mut batches: Vec<AcknowledgementBatch> = Vec::new();
        for (offsets, kind) in ranges {
            let (first_offset, last_offset) = offsets.into_inner();
            match batches.last_mut() {
                Some(last) if first_offset <= last.last_offset => {}
                Some(last)
                    if first_offset - 1 == last.last_offset && last.acknowledge_types == [kind] =>
                {
                    last.last_offset = last_offset;
                }
                _ => batches.push(AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![kind],
                }),
            }
        }
        batches
    }

    /// Completes the confirmations, and keeps the result for the next commit.
    pub(super) fn finish(self, result: Result<(), Error>, results: &mut PerPartition<()>) {
        self.result.send_replace(Some(result.clone()));
        keep_first_error(results, self.partition, result);
    }
}

pub(super) fn keep_first_error(
    results: &mut PerPartition<()>,
    partition: TopicPartition,
    result: Result<(), Error>,
) {
    let known = results.entry(partition).or_insert(Ok(()));
    if known.is_ok() {
        *known = result;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_sorted_and_merged_and_the_last_type_of_an_offset_counts() {
        let mut acks = Acks::new(TopicPartition::new("t", 0));
        for (offsets, kind) in [(9..=9, 1), (1..=1, 4), (0..=0, 1), (3..=6, GAP), (2..=2, 1)] {
            acks.push(offsets, kind);
        }
        acks.push(1..=1, 1);
        acks.push(7..=7, 1);
        let batches = acks.batches().into_iter();
        let batches = batches.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types));
        let expected = [(0, 2, vec![1]), (3, 6, vec![GAP]), (7, 7, vec![1]), (9, 9, vec![1])];
        assert_eq!(batches.collect::<Vec<_>>(), expected);
    }
}
