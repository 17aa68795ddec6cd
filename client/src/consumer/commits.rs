//! Manual and automatic offset commits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::fetching::Outcome;
use super::group::member::{Identity, Shared};
use super::group::offsets::{self, CommittedOffset};
use super::{Committer, Consumer};
use crate::Error;
use crate::cluster::TopicPartition;
use crate::coordinator::Coordinator;

/// The consumer's offset commit state.
#[derive(Debug, Default)]
pub(super) struct Commits {
    next: Option<Instant>,
    /// Whether an automatic commit is in flight. No other commit starts meanwhile.
    pub(super) is_in_flight: bool,
    /// The last offset that is known to be committed for each partition.
    done: BTreeMap<TopicPartition, i64>,
    /// Set once the consumer is a stream. It then tracks the processed and committed offsets.
    pub(super) committer: Option<Committer>,
}

impl Consumer {
    /// Commits each partition's position, which covers all records returned so far.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// for record in consumer.poll(std::time::Duration::from_secs(1)).await? {
    ///     println!("{:?}", record.value);
    /// }
    /// consumer.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] without a group; [`Error::Broker`] with `REBALANCE_IN_PROGRESS`,
    /// `ILLEGAL_GENERATION`, `STALE_MEMBER_EPOCH` or `UNKNOWN_MEMBER_ID` after a rebalance has
    /// started; or the error of the request to the coordinator.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let all = self.uncommitted(None);
        self.commit_offsets(all).await
    }

    /// Commits these offsets.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// use synod_client::consumer::CommittedOffset;
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let record = consumer.next().await?;
    /// let partition = TopicPartition::new(record.topic, record.partition);
    /// // Commit the offset of the next record to read.
    /// let offset = CommittedOffset::new(record.offset + 1);
    /// consumer.commit_offsets([(partition, offset)].into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Consumer::commit`].
    pub async fn commit_offsets(
        &mut self,
        offsets: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let coordinator = self.coordinator()?.clone();
        if offsets.is_empty() {
            return Ok(());
        }
        self.finish_commit().await?;
        commit_all(coordinator, self.identity(), self.instance_id(), offsets.clone()).await?;
        self.commits.note(&offsets);
        Ok(())
    }

    /// Fetches the group's committed offsets for these partitions. Omits partitions without one.
    ///
    /// ```no_run
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let mine: Vec<_> = consumer.assignment().cloned().collect();
    /// for (partition, committed) in consumer.committed(&mine).await? {
    ///     println!("{partition}: {}", committed.offset);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] without a group, or the error of the request to the coordinator.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        offsets::fetch(self.coordinator()?, Some(partitions)).await
    }

    /// The uncommitted positions of the partitions in `only`, or of all partitions.
    pub(crate) fn uncommitted(
        &self,
        only: Option<&BTreeSet<TopicPartition>>,
    ) -> BTreeMap<TopicPartition, CommittedOffset> {
        let mut offsets = BTreeMap::new();
        for (partition, position) in &self.partitions {
            let is_known = !position.is_starting && position.offset >= 0;
            if !is_known || only.is_some_and(|only| !only.contains(partition)) {
                continue;
            }
            let Ok(offset) = self.position(partition) else { continue };
            let place = position.to_commit(offset);
            let place = match &self.commits.committer {
                Some(committer) => committer.progress().reach(partition, place),
                None => (self.commits.done.get(partition) != Some(&offset)).then_some(place),
            };
            offsets.extend(place.map(|place| (partition.clone(), place)));
        }
        offsets
    }

    /// Starts an automatic commit if one is due. Returns when the next one is due.
    pub(super) fn commit_by_time(&mut self, now: Instant) -> Option<Instant> {
        let interval = self.config.group.as_ref()?.auto_commit?;
        let next = *self.commits.next.get_or_insert(now + interval);
        if now < next {
            return Some(next);
        }
        self.commits.next = Some(now + interval);
        if !self.commits.is_in_flight {
            let offsets = self.uncommitted(None);
            if !offsets.is_empty() {
                self.start_commit(offsets, false);
            }
        }
        self.commits.next
    }

    pub(super) fn start_commit(
        &mut self,
        offsets: BTreeMap<TopicPartition, CommittedOffset>,
        last: bool,
    ) {
        let Some(coordinator) = self.coordinator.clone() else { return };
        let (identity, instance_id) = (self.identity(), self.instance_id());
        self.commits.is_in_flight = true;
        let committer = self.commits.committer.clone();
        self.in_flight.spawn(async move {
            let done = match committer {
                Some(committer) => committer.commit_all().await,
                None => commit_all(coordinator, identity, instance_id, offsets.clone()).await,
            };
            Outcome::Committed(offsets, last, done)
        });
    }

    /// Handles the result of an automatic commit. After a failure, the next commit covers the
    /// offsets. `last` marks the final commit before a revocation.
    pub(super) fn handle_committed(
        &mut self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        last: bool,
        done: Result<(), Error>,
    ) {
        self.commits.is_in_flight = false;
        match done {
            Ok(()) => self.commits.note(offsets),
            Err(error) => tracing::warn!(%error, "cannot commit offsets"),
        }
        if last {
            self.handle_let_go();
        }
    }

    pub(crate) fn coordinator(&self) -> Result<&Coordinator, Error> {
        self.coordinator.as_ref().ok_or_else(no_group)
    }

    /// The consumer's member identity and static instance id.
    pub(crate) fn member(&self) -> (Identity, Option<Arc<str>>) {
        (self.identity(), self.instance_id())
    }

    fn instance_id(&self) -> Option<Arc<str>> {
        self.config.group.as_ref()?.instance_id.clone()
    }

    fn identity(&self) -> Identity {
        match &self.membership {
            Some(membership) => membership.shared.identity(),
            None => Shared::new().identity(),
        }
    }
}

impl Commits {
    fn note(&mut self, offsets: &BTreeMap<TopicPartition, CommittedOffset>) {
        let each =
            offsets.iter().map(|(partition, committed)| (partition.clone(), committed.offset));
        self.done.extend(each);
    }

    /// Clears the commit state of a partition that is revoked or newly assigned.
    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.done.remove(partition);
        if let Some(committer) = &self.committer {
            committer.progress().forget(partition);
        }
    }
}

pub(super) fn no_group() -> Error {
    Error::config("the consumer has no group: set one in its configuration")
}

async fn commit_all(
    coordinator: Coordinator,
    identity: Identity,
    instance_id: Option<Arc<str>>,
    offsets: BTreeMap<TopicPartition, CommittedOffset>,
) -> Result<(), Error> {
    let results =
        offsets::commit(&coordinator, &identity, instance_id.as_deref(), &offsets).await?;
    results.into_values().collect()
}
