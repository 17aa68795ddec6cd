//! The consumer's group membership: subscription, partition assignment and revocation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use synod_wire::Str;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::commits::no_group;
use super::fetching::Outcome;
use super::group::config::{GroupConfig, GroupProtocol};
use super::group::heartbeats::Heartbeats;
use super::group::member::{Command, Counts, DesiredState, MemberTask, News, Shared};
use super::group::offsets::CommittedOffset;
use super::group::pace::new_member_id;
use super::position::{self, Position};
use super::{Consumer, ConsumerRecord};
use crate::Error;
use crate::cluster::TopicPartition;

/// Capacity of the channels between the consumer and its membership task.
const NEWS_LENGTH: usize = 16;

/// Records or an assignment change, as returned by [`Consumer::next_event`].
///
/// ```no_run
/// use synod_client::consumer::ConsumerEvent;
/// # async fn example(mut consumer: synod_client::consumer::Consumer)
/// # -> Result<(), synod_client::Error> {
/// consumer.subscribe(["orders"])?;
/// loop {
///     match consumer.next_event().await? {
///         ConsumerEvent::Records(records) => println!("{} records", records.len()),
///         ConsumerEvent::Assigned(partitions) => println!("from now on {partitions:?}"),
///         ConsumerEvent::Revoking(_) => consumer.commit().await?,
///         ConsumerEvent::Lost(partitions) => println!("undo what is half done of {partitions:?}"),
///         _ => {}
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// Fetched records.
    Records(Vec<ConsumerRecord>),
    /// These partitions were added to the assignment.
    Assigned(Vec<TopicPartition>),
    /// The next call revokes these partitions. Finish processing and commit them before it.
    Revoking(Vec<TopicPartition>),
    /// These partitions were lost and may already have a new owner. Committing them would fail.
    Lost(Vec<TopicPartition>),
}

/// The state of the membership.
#[derive(Debug)]
enum State {
    /// A rebalance is in progress. Partitions that are still owned are consumed meanwhile.
    Joining,
    Member,
    /// These partitions are being revoked: notify the caller, commit, drop them, then rejoin.
    LettingGo(BTreeSet<TopicPartition>),
    /// The final commit of these revoked partitions is in flight.
    Committing(BTreeSet<TopicPartition>),
    Failed(Error),
}

/// A subscription and its group state.
pub(super) struct Membership {
    config: GroupConfig,
    pub(super) shared: Arc<Shared>,
    commands: mpsc::Sender<Command>,
    news: mpsc::Receiver<(u64, News)>,
    pub(super) topics: BTreeSet<Arc<str>>,
    regex: Option<Str>,
    owned: BTreeSet<TopicPartition>,
    /// The last assignment, including partitions revoked since.
    previous: BTreeSet<TopicPartition>,
    state: State,
    /// Sequence number of the last desired state. Notifications for older ones are ignored.
    number: u64,
    /// Whether a join command still has to be sent to the membership task.
    wants_join: bool,
    /// The partition counts used for the assignment, if this member computed it.
    counts: Option<Counts>,
    events: VecDeque<ConsumerEvent>,
}

impl Membership {
    /// Waits for the next notification. Never completes without a membership.
    pub(super) async fn news(membership: &mut Option<Self>) -> Option<(u64, News)> {
        match membership {
            Some(membership) => membership.news.recv().await,
            None => std::future::pending().await,
        }
    }
}

impl Consumer {
    /// Subscribes to these topics as a member of the configured group, replacing any earlier
    /// subscription or assignment. The group assigns the partitions; see [`Consumer::next_event`].
    ///
    /// ```no_run
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// consumer.subscribe(["orders", "returns"])?;
    /// let record = consumer.next().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] without a group.
    pub fn subscribe<T: Into<Arc<str>>>(
        &mut self,
        topics: impl IntoIterator<Item = T>,
    ) -> Result<(), Error> {
        self.pattern = None;
        self.subscribe_to(topics.into_iter().map(Into::into).collect(), None)
    }

    pub(super) fn subscribe_to(
        &mut self,
        topics: BTreeSet<Arc<str>>,
        regex: Option<Str>,
    ) -> Result<(), Error> {
        let coordinator = self.coordinator()?.clone();
        let Some(config) = self.config.group.clone() else { return Err(no_group()) };
        self.cluster.want_topics(&topics);
        self.wants_refresh = true;
        if let Some(membership) = &mut self.membership {
            membership.topics = topics;
            membership.regex = regex;
            let owned = membership.owned.clone();
            let is_gone =
                |partition: &TopicPartition| !membership.topics.contains(&partition.topic);
            let gone = match config.is_cooperative() {
                true => owned.into_iter().filter(is_gone).collect(),
                false => owned,
            };
            self.let_go(gone);
            return Ok(());
        }
        self.clear_assignment();
        let (commands, received) = mpsc::channel(NEWS_LENGTH);
        let (told, news) = mpsc::channel(NEWS_LENGTH);
        let shared = Arc::new(Shared::new());
        let task = MemberTask {
            config: config.clone(),
            coordinator,
            shared: shared.clone(),
            commands: received,
            news: told,
            number: 0,
        };
        match config.protocol {
            GroupProtocol::Classic => tokio::spawn(task.run()),
            GroupProtocol::Consumer => {
                tokio::spawn(Heartbeats::new(task, new_member_id()?, &self.config.rack).run())
            }
        };
        self.membership = Some(Membership {
            config,
            shared,
            commands,
            news,
            topics,
            regex,
            owned: BTreeSet::new(),
            previous: BTreeSet::new(),
            state: State::Joining,
            number: 0,
            wants_join: true,
            counts: None,
            events: VecDeque::new(),
        });
        Ok(())
    }

    /// Whether it is subscribed as a member of a group.
    pub fn is_member(&self) -> bool {
        self.membership.is_some()
    }

    /// Whether this member has received its assignment, which may be empty.
    ///
    /// ```no_run
    /// # async fn example(consumer: synod_client::consumer::Consumer) {
    /// if consumer.has_joined() && consumer.assignment().next().is_none() {
    ///     println!("the other members read everything");
    /// }
    /// # }
    /// ```
    pub fn has_joined(&self) -> bool {
        self.membership.as_ref().is_some_and(|m| matches!(m.state, State::Member))
    }

    /// Leaves the group. Commits first if automatic commits are enabled.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// consumer.unsubscribe().await;
    /// assert!(!consumer.is_member());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn unsubscribe(&mut self) {
        if self.config.group.as_ref().is_some_and(|group| group.auto_commit.is_some())
            && let Err(error) = self.commit().await
        {
            tracing::warn!(%error, "cannot commit the final offsets");
        }
        self.pattern = None;
        let Some(membership) = self.membership.take() else { return };
        self.clear_assignment();
        let (done, left) = oneshot::channel();
        if membership.commands.send(Command::Leave(done)).await.is_ok() {
            let time_limit = self.cluster.config().request_timeout;
            // If leaving times out, the member's session expires instead.
            let _ = timeout(time_limit, left).await;
        }
    }

    /// Shuts down gracefully: [unsubscribes](Consumer::unsubscribe), so that other members can take
    /// over at once, and closes the fetch sessions.
    ///
    /// ```no_run
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// consumer.close().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn close(mut self) {
        self.unsubscribe().await;
        self.end_sessions().await;
    }

    /// Waits without a timeout for records or an assignment change.
    ///
    /// ```no_run
    /// use synod_client::consumer::ConsumerEvent;
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// match consumer.next_event().await? {
    ///     ConsumerEvent::Records(records) => println!("{} records", records.len()),
    ///     ConsumerEvent::Revoking(partitions) => println!("finish {partitions:?}"),
    ///     other => println!("{other:?}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn next_event(&mut self) -> Result<ConsumerEvent, Error> {
        loop {
            if let Some(event) = self.membership.as_mut().and_then(|m| m.events.pop_front()) {
                return Ok(event);
            }
            if !self.pending.is_empty() {
                return Ok(ConsumerEvent::Records(std::mem::take(&mut self.pending).into()));
            }
            let records = self.poll_records(None, true).await?;
            if !records.is_empty() {
                return Ok(ConsumerEvent::Records(records));
            }
        }
    }

    /// Whether a rebalance event must be returned before any more records.
    pub(super) fn has_event(&self) -> bool {
        self.membership.as_ref().is_some_and(|membership| !membership.events.is_empty())
    }

    /// Advances the membership: handles notifications, revokes, rejoins and commits. With `tells`,
    /// the caller consumes events, so a revocation waits until its event has been returned. Returns
    /// the next wake-up time.
    pub(super) fn attend(&mut self, now: Instant, tells: bool) -> Result<Option<Instant>, Error> {
        while let Some((number, news)) =
            self.membership.as_mut().and_then(|membership| membership.news.try_recv().ok())
        {
            self.handle_news(number, news);
        }
        self.look_for_partitions();
        let Some(membership) = &mut self.membership else { return Ok(None) };
        membership.shared.polled();
        if !tells {
            membership.events.clear();
        }
        if let State::Failed(error) = &membership.state {
            return Err(error.clone());
        }
        if let State::LettingGo(gone) = &membership.state
            && membership.events.is_empty()
            && !self.commits.is_in_flight
        {
            let gone = gone.clone();
            membership.state = State::Committing(gone.clone());
            let due = self.config.group.as_ref().is_some_and(|group| group.auto_commit.is_some());
            let offsets = if due { self.uncommitted(Some(&gone)) } else { BTreeMap::new() };
            match offsets.is_empty() {
                true => self.handle_let_go(),
                false => self.start_commit(offsets, true),
            }
        }
        self.join_if_wanted();
        Ok(self.commit_by_time(now))
    }

    /// Handles a notification from the membership task.
    pub(super) fn handle_news(&mut self, number: u64, news: News) {
        let Some(membership) = &mut self.membership else { return };
        if number != membership.number {
            return;
        }
        let is_busy = matches!(membership.state, State::LettingGo(_) | State::Committing(_));
        match news {
            // The task reports the assignment again after the next desired state.
            News::Assigned { .. }
                if is_busy && membership.config.protocol == GroupProtocol::Consumer => {}
            News::Assigned { partitions, partition_counts } => {
                membership.counts = partition_counts;
                membership.state = State::Member;
                membership.previous.clone_from(&partitions);
                let new: BTreeSet<_> = partitions.difference(&membership.owned).cloned().collect();
                let gone: BTreeSet<_> = membership.owned.difference(&partitions).cloned().collect();
                membership.owned.extend(new.iter().cloned());
                if !new.is_empty() {
                    let list = new.iter().cloned().collect();
                    membership.events.push_back(ConsumerEvent::Assigned(list));
                    self.start_reading(new);
                }
                if !gone.is_empty() {
                    self.let_go(gone);
                }
            }
            News::Rebalance => {
                let gone = match membership.config.is_cooperative() {
                    true => BTreeSet::new(),
                    false => membership.owned.clone(),
                };
                // A revocation in progress ends with a rejoin anyway.
                if matches!(membership.state, State::Joining | State::Member) {
                    self.let_go(gone);
                }
            }
            News::Lost(error) => {
                tracing::warn!(
                    group = %membership.config.id,
                    %error,
                    "the consumer lost its group membership"
                );
                self.lose_all();
                self.let_go(BTreeSet::new());
            }
            News::Failed(error) => {
                membership.state = State::Failed(error);
                self.lose_all();
            }
        }
    }

    fn lose_all(&mut self) {
        let Some(membership) = &mut self.membership else { return };
        let lost = std::mem::take(&mut membership.owned);
        if !matches!(membership.state, State::Failed(_)) {
            membership.state = State::Joining;
        }
        if !lost.is_empty() {
            let list = lost.iter().cloned().collect();
            membership.events.push_back(ConsumerEvent::Lost(list));
        }
        self.stop_reading(&lost);
    }

    /// Starts revoking these partitions and stops returning their records. After the caller is
    /// notified and the offsets are committed, the consumer drops the partitions and rejoins.
    fn let_go(&mut self, mut gone: BTreeSet<TopicPartition>) {
        let before = self.membership.as_ref().map(|membership| &membership.state);
        if let Some(State::LettingGo(open) | State::Committing(open)) = before {
            gone.extend(open.iter().cloned());
        }
        for partition in &gone {
            if let Some(position) = self.partitions.get_mut(partition) {
                position.is_leaving = true;
            }
        }
        let Some(membership) = &mut self.membership else { return };
        if gone.is_empty() {
            membership.wants_join = true;
            membership.state = State::Joining;
        } else {
            let list = gone.iter().cloned().collect();
            membership.events.push_back(ConsumerEvent::Revoking(list));
            membership.state = State::LettingGo(gone);
        }
    }

    /// Completes a revocation after its final commit succeeded, failed or was not needed.
    pub(super) fn handle_let_go(&mut self) {
        let Some(membership) = &mut self.membership else { return };
        let State::Committing(gone) = &membership.state else { return };
        let gone = gone.clone();
        membership.owned.retain(|partition| !gone.contains(partition));
        membership.state = State::Joining;
        membership.wants_join = true;
        self.stop_reading(&gone);
    }

    fn join_if_wanted(&mut self) {
        let Some(membership) = &mut self.membership else { return };
        if !membership.wants_join {
            return;
        }
        let desired = DesiredState {
            number: membership.number + 1,
            topics: membership.topics.clone(),
            regex: membership.regex.clone(),
            owned: membership.owned.clone(),
            previous: membership.previous.clone(),
        };
        // If the queue is full, the task is still busy with earlier commands; retry later.
        if membership.commands.try_send(Command::Join(desired)).is_ok() {
            membership.number += 1;
            membership.wants_join = false;
            membership.state = State::Joining;
        }
    }

    /// On the group leader, triggers a rebalance when a subscribed topic has gained partitions.
    fn look_for_partitions(&mut self) {
        let Some(membership) = &mut self.membership else { return };
        let (State::Member, Some(counts)) = (&membership.state, &membership.counts) else { return };
        let metadata = self.cluster.metadata();
        let has_more = membership.topics.iter().any(|topic| {
            let known = metadata.topic(topic).map_or(0, |topic| topic.partitions.len());
            known > counts.get(topic).map_or(0, |&count| usize::try_from(count).unwrap_or(0))
        });
        if has_more {
            membership.counts = None;
            self.handle_news(self.membership.as_ref().map_or(0, |m| m.number), News::Rebalance);
        }
    }

    /// Starts consuming newly assigned partitions from their committed offsets.
    fn start_reading(&mut self, new: BTreeSet<TopicPartition>) {
        self.generation += 1;
        for partition in &new {
            let mut position = Position::new(-1, self.generation, self.cluster.backoff());
            position.is_starting = true;
            self.partitions.insert(partition.clone(), position);
            self.commits.forget(partition);
        }
        self.ask_for_starts(new, self.generation, Duration::ZERO);
    }

    fn ask_for_starts(&mut self, new: BTreeSet<TopicPartition>, generation: u64, pause: Duration) {
        let Some(coordinator) = self.coordinator.clone() else { return };
        let (cluster, isolation) = (self.cluster.clone(), self.config.isolation);
        let reset = self.config.offset_reset;
        self.in_flight.spawn(async move {
            tokio::time::sleep(pause).await;
            let found = position::committed(&coordinator, &cluster, &new, reset, isolation).await;
            Outcome::Started(new, generation, found)
        });
    }

    /// Applies the start offsets of newly assigned partitions, or retries their lookup.
    pub(super) fn handle_started(
        &mut self,
        new: BTreeSet<TopicPartition>,
        generation: u64,
        found: Result<BTreeMap<TopicPartition, CommittedOffset>, Error>,
    ) -> Result<(), Error> {
        let is_open = |this: &Self, partition: &TopicPartition| {
            let position = this.partitions.get(partition);
            position.is_some_and(|p| p.generation == generation && p.is_starting)
        };
        match found {
            Ok(offsets) => {
                for (partition, committed) in offsets {
                    if is_open(self, &partition)
                        && let Some(position) = self.partitions.get_mut(&partition)
                    {
                        position.begin(&committed);
                    }
                }
                Ok(())
            }
            Err(error) => {
                let open: BTreeSet<_> =
                    new.into_iter().filter(|partition| is_open(self, partition)).collect();
                for partition in &open {
                    if let Some(position) = self.partitions.get_mut(partition) {
                        position.failures.note(Instant::now(), &error);
                    }
                }
                if !open.is_empty() {
                    let pause = self.cluster.config().backoff_max;
                    self.ask_for_starts(open, generation, pause);
                }
                if error.is_retriable() { Ok(()) } else { Err(error) }
            }
        }
    }

    fn stop_reading(&mut self, gone: &BTreeSet<TopicPartition>) {
        for partition in gone {
            self.partitions.remove(partition);
            self.commits.forget(partition);
            self.drop_fetched(partition);
            self.pending.retain(|record| {
                record.partition != partition.partition || record.topic != partition.topic
            });
        }
    }
}
