//! The consumer's poll loop: prefetching, response handling and error recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::Arc;

use synod_wire::ErrorCode;
use synod_wire::messages::fetch::FetchResponse;
use tokio::task::{JoinError, yield_now};
use tokio::time::{Instant, sleep_until, timeout};

use super::divergence::{self, Verdicts};
use super::fetch::{self, Asked, Content};
use super::fetched::Fetched;
use super::group::offsets::CommittedOffset;
use super::grouped::Membership;
use super::inquiry::{Inquiry, Lateness};
use super::position::{self, Position};
use super::session::{self, Increment};
use super::{Consumer, ConsumerRecord, OffsetReset, Start};
use crate::cluster::{Metadata, TopicPartition};
use crate::{Error, Remedy};

/// The result of one of the consumer's background tasks.
pub(super) enum Outcome {
    /// A fetch from this broker completed.
    Fetched(i32, Vec<Asked>, Result<(FetchResponse, Verdicts), Error>),
    Refreshed(Result<(), Error>),
    /// The cluster's topics, for a subscription by pattern.
    Listed(Result<Arc<Metadata>, Error>),
    /// The reset offset of a partition whose position was out of range.
    Reset(Asked, Result<i64, Error>),
    /// The start offsets of newly assigned partitions, with the generation of their positions.
    Started(
        BTreeSet<TopicPartition>,
        u64,
        Result<BTreeMap<TopicPartition, CommittedOffset>, Error>,
    ),
    /// An automatic commit. The flag marks the final commit before a revocation.
    Committed(BTreeMap<TopicPartition, CommittedOffset>, bool, Result<(), Error>),
}

impl Consumer {
    /// Returns records as soon as there are any, or an empty list at the deadline. With `tells`,
    /// also returns an empty list when a rebalance event is pending.
    pub(super) async fn poll_records(
        &mut self,
        deadline: Option<Instant>,
        tells: bool,
    ) -> Result<Vec<ConsumerRecord>, Error> {
        loop {
            let now = Instant::now();
            let look_at = self.look_for_topics(now);
            let commit_at = self.attend(now, tells)?;
            if tells && self.has_event() {
                return Ok(Vec::new());
            }
            if !self.ready.is_empty() {
                let asked = self.inquiries.len();
                self.start_fetches(now);
                if self.inquiries.len() > asked {
                    // Let the fetch task send its request before the caller processes the records.
                    yield_now().await;
                }
            }
            let records = self.read_ready()?;
            if !records.is_empty() {
                return Ok(records);
            }
            self.check_retry_timeout(now)?;
            // There may be space now that something was read.
            let wake_at = self.start_fetches(now);
            if deadline.is_some_and(|deadline| deadline <= now) {
                return Ok(records);
            }
            let worry_at = self.config.retry_timeout.map(|retry_timeout| now + retry_timeout);
            let all = [wake_at, look_at, commit_at, worry_at, deadline];
            let until = all.into_iter().flatten().min();
            let timer = async {
                match until {
                    Some(at) => sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Some(outcome) = self.in_flight.join_next() => self.handle(outcome)?,
                Some((number, news)) = Membership::news(&mut self.membership) => {
                    self.handle_news(number, news);
                }
                () = timer => {}
            }
        }
    }

    /// Waits for the commit in flight, so that a retry of it cannot overwrite a newer commit.
    pub(super) async fn finish_commit(&mut self) -> Result<(), Error> {
        while self.commits.is_in_flight
            && let Some(outcome) = self.in_flight.join_next().await
        {
            self.handle(outcome)?;
        }
        Ok(())
    }

    /// Takes records from the prefetch buffer.
    fn read_ready(&mut self) -> Result<Vec<ConsumerRecord>, Error> {
        let (mut records, mut size) = (Vec::new(), 0);
        let mut paused = Vec::new();
        let mut result = Ok(());
        while let Some(mut fetched) = self.ready.pop_front() {
            let Some(position) = self.partitions.get_mut(&fetched.partition) else {
                self.buffered_size -= fetched.size;
                continue;
            };
            if position.is_held() {
                paused.push(fetched);
                continue;
            }
            let config = &self.config;
            let read = fetched.read(
                &mut position.offset,
                config.isolation,
                config.max_batch_size,
                config.max_poll_records,
                &mut records,
                &mut size,
            );
            if fetched.read_epoch >= 0 {
                position.read_epoch = fetched.read_epoch;
            }
            match read {
                Ok(true) => self.buffered_size -= fetched.size,
                Ok(false) => {
                    self.ready.push_front(fetched);
                    break;
                }
                Err(error) => {
                    // Return the records before the corruption first. Fetch the rest again, because
                    // the broker may have repaired it by then.
                    self.buffered_size -= fetched.size;
                    self.refetch(&fetched.partition);
                    result = if records.is_empty() { Err(error) } else { Ok(()) };
                    break;
                }
            }
        }
        // Requeue at the front to preserve the order within each partition.
        for fetched in paused.into_iter().rev() {
            self.ready.push_front(fetched);
        }
        if records.is_empty() && self.buffered_size >= self.config.max_buffered_size {
            self.evict_paused();
        }
        result.map(|()| records)
    }

    /// Frees a buffer that paused partitions have filled, or the others would never be fetched.
    fn evict_paused(&mut self) {
        if self.partitions.values().all(|position| position.is_held()) {
            return;
        }
        let buffered: BTreeSet<_> = self.ready.iter().map(|it| it.partition.clone()).collect();
        for partition in buffered {
            if self.partitions.get(&partition).is_some_and(|position| position.is_paused) {
                self.refetch(&partition);
            }
        }
    }

    /// Sends a fetch to each leader or preferred read replica that has none in flight. Returns the
    /// next wake-up time.
    fn start_fetches(&mut self, now: Instant) -> Option<Instant> {
        let mut wake_at = self.refresh(now);
        if self.buffered_size >= self.config.max_buffered_size {
            return wake_at;
        }
        let metadata = self.cluster.metadata();
        let mut by_source: BTreeMap<i32, Vec<Asked>> = BTreeMap::new();
        for (partition, position) in &mut self.partitions {
            if position.is_held() || position.is_resetting || position.is_starting {
                continue;
            }
            if let Some(at) = position.retry_at.filter(|&at| at > now) {
                wake_at = Some(wake_at.map_or(at, |known| known.min(at)));
                continue;
            }
            let known = metadata.topic(&partition.topic);
            let known = known.and_then(|topic| topic.partition(partition.partition));
            let Some((known, leader)) = known.and_then(|known| Some((known, known.leader?))) else {
                let code = ErrorCode::LEADER_NOT_AVAILABLE;
                position.failures.note(now, &Error::broker(code, partition.to_string(), None));
                self.wants_refresh = true;
                continue;
            };
            let source = position.source(leader, now);
            if !self.inquiries.contains_key(&source) {
                by_source.entry(source).or_default().push(Asked {
                    partition: partition.clone(),
                    offset: position.fetch_offset,
                    leader_epoch: known.leader_epoch,
                    last_epoch: position.last_epoch,
                    shared_epoch: position.shared_epoch,
                    generation: position.generation,
                    at: now,
                });
            }
        }
        for (source, mut asked) in by_source {
            self.turn = self.turn.wrapping_add(1);
            let first = self.turn % asked.len();
            asked.rotate_left(first);
            self.start_fetch(source, asked, now);
        }
        // After sending, so that the new fetches get a timer too.
        let suspect_at = self.suspect(now);
        let refresh_at = self.refresh(now);
        [wake_at, suspect_at, refresh_at].into_iter().flatten().min()
    }

    fn start_fetch(&mut self, leader: i32, asked: Vec<Asked>, now: Instant) {
        let increment = match self.config.is_brief {
            true => Increment::without_session(&asked),
            false => self.sessions.entry(leader).or_default().next(&asked),
        };
        let request = fetch::request(&self.config, &increment);
        let client = self.cluster.config();
        // The broker may hold the request for `max_fetch_wait`.
        let within = client.request_timeout + self.config.max_fetch_wait;
        let due =
            now + self.channel.throttle(leader) + self.config.max_fetch_wait + client.suspect_after;
        let inquiry = Inquiry::new(asked.clone(), due);
        let given_up = inquiry.given_up();
        self.inquiries.insert(leader, inquiry);
        let channel = self.channel.clone();
        self.in_flight.spawn(async move {
            let mut connection = None;
            let answer = async {
                let open = connection.insert(channel.broker(leader).await?);
                let verdicts = divergence::verdicts(open, &asked, within).await?;
                Ok((open.start(&request, within).await?.await?, verdicts))
            };
            let answer = tokio::select! {
                answer = answer => Some(answer),
                () = given_up.cancelled() => None,
            };
            let answer = answer.unwrap_or_else(|| {
                if let Some(silent) = &connection {
                    channel.discard(leader, silent);
                }
                let code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
                Err(Error::broker(code, format!("broker {leader}"), None))
            });
            Outcome::Fetched(leader, asked, answer)
        });
    }

    /// Closes the fetch sessions without waiting for responses: brokers also expire them.
    pub(super) async fn end_sessions(&self) {
        for (&leader, session) in &self.sessions {
            let Some(session_id) = session.open_id() else { continue };
            let (changed, forgotten) = (Vec::new(), Vec::new());
            let session_epoch = session::ENDING;
            let increment = Increment { session_id, session_epoch, changed, forgotten };
            let request = fetch::request(&self.config, &increment);
            let client = self.cluster.config();
            let telling = async {
                let connection = self.channel.broker(leader).await?;
                connection.start(&request, client.request_timeout).await.map(drop)
            };
            if !matches!(timeout(client.suspect_after, telling).await, Ok(Ok(()))) {
                tracing::debug!(
                    leader,
                    "cannot close the fetch session; it will expire on the broker"
                );
            }
        }
    }

    /// Checks for overdue fetches. Requests a metadata refresh for them, and cancels those sent to
    /// a broker that is no longer the leader. Returns the time of the next check.
    fn suspect(&mut self, now: Instant) -> Option<Instant> {
        let pause = self.cluster.config().suspect_after / 2;
        let metadata = self.cluster.metadata();
        let mut wake_at: Option<Instant> = None;
        for (&leader, inquiry) in &mut self.inquiries {
            let at = match inquiry.lateness(&metadata, leader, pause, now) {
                Lateness::None(at) => at,
                Lateness::GivenUp => continue,
                Lateness::Ask(at) => {
                    self.wants_refresh = true;
                    at
                }
            };
            wake_at = Some(wake_at.map_or(at, |known| known.min(at)));
        }
        wake_at
    }

    /// Starts a metadata refresh if one was requested or the metadata is stale. If the backoff
    /// delays it, returns when it may start.
    fn refresh(&mut self, now: Instant) -> Option<Instant> {
        if self.is_refreshing || !(self.wants_refresh || self.cluster.is_stale()) {
            return None;
        }
        if let Some(at) = self.refresh_not_before.filter(|&at| at > now) {
            return Some(at);
        }
        self.is_refreshing = true;
        self.wants_refresh = false;
        let cluster = self.cluster.clone();
        self.in_flight
            .spawn(async move { Outcome::Refreshed(cluster.refresh_metadata().await.map(drop)) });
        None
    }

    fn handle(&mut self, outcome: Result<Outcome, JoinError>) -> Result<(), Error> {
        // A task is cancelled only when its runtime shuts down.
        let outcome = outcome.map_err(|error| {
            error.try_into_panic().map_or(Error::Closed, |it| resume_unwind(it))
        })?;
        let now = Instant::now();
        match outcome {
            Outcome::Refreshed(result) => {
                self.is_refreshing = false;
                if result.is_ok() {
                    self.refresh_backoff.reset();
                }
                self.refresh_not_before = Some(now + self.refresh_backoff.next());
                let refusal = result.err().filter(Error::is_distrust).or_else(|| self.denial());
                refusal.map_or(Ok(()), Err)
            }
            Outcome::Listed(listed) => {
                self.handle_listed(listed);
                Ok(())
            }
            Outcome::Reset(asked, offset) => self.handle_reset(&asked, offset),
            Outcome::Started(new, generation, found) => self.handle_started(new, generation, found),
            Outcome::Committed(offsets, last, done) => {
                self.handle_committed(&offsets, last, done);
                Ok(())
            }
            Outcome::Fetched(leader, asked, answer) => {
                self.inquiries.remove(&leader);
                let fetched = answer.as_ref().ok().map(|(response, _)| response);
                self.sessions.entry(leader).or_default().handle_answer(fetched);
                let answers = answer.and_then(|(response, verdicts)| {
                    self.note_shared(&asked, &verdicts);
                    fetch::answers(response, &asked, verdicts)
                });
                let answers = match answers {
                    Ok(answers) => answers,
                    Err(error) => {
                        for asked in &asked {
                            self.postpone(asked, now, &error);
                        }
                        return self.tolerate(error);
                    }
                };
                let mut result = Ok(());
                for answer in answers {
                    let found = asked.iter().find(|asked| asked.partition == answer.partition);
                    let Some(asked) = found else { continue };
                    let handled = self.handle_answer(asked, answer.result, now);
                    result = result.and(handled);
                }
                result
            }
        }
    }

    /// The authorization error of a consumed topic, if any. Without this check, the consumer would
    /// wait forever for the topic's leaders.
    fn denial(&self) -> Option<Error> {
        let metadata = self.cluster.metadata();
        let read = self.partitions.iter().filter(|(_, position)| !position.is_held());
        let subscribed = self.membership.iter().flat_map(|membership| &membership.topics);
        read.map(|(it, _)| &it.topic).chain(subscribed).find_map(|topic| metadata.denial(topic))
    }

    /// Records the leader epoch in which each position was checked for truncation.
    fn note_shared(&mut self, asked: &[Asked], verdicts: &Verdicts) {
        for asked in asked {
            let is_open = verdicts.get(&asked.partition).is_some_and(Result::is_err);
            if let Some(position) = self.current(asked).filter(|_| !is_open) {
                position.shared_epoch = asked.leader_epoch;
            }
        }
    }

    fn handle_answer(
        &mut self,
        asked: &Asked,
        answer: Result<Content, Error>,
        now: Instant,
    ) -> Result<(), Error> {
        let Some(position) = self.current(asked) else { return Ok(()) };
        match answer {
            Ok(Content { diverges_at: Some(end), .. }) => self.go_back(asked, end),
            Ok(content) => {
                position.handle_fetched(&content, now);
                if !content.batches.is_empty() {
                    let Content { batches, aborted, .. } = content;
                    let partition = asked.partition.clone();
                    let fetched = Fetched::new(partition, batches, aborted);
                    self.buffered_size += fetched.size;
                    self.ready.push_back(fetched);
                }
                Ok(())
            }
            // After an error from a follower, retry on the leader.
            Err(error) if position.is_following() => {
                self.postpone(asked, now, &error);
                Ok(())
            }
            Err(error) if fetch::is_out_of_range(&error) => self.reset(asked, error),
            Err(error) => {
                self.postpone(asked, now, &error);
                if fetch::is_corrupt(&error) { Err(error) } else { self.tolerate(error) }
            }
        }
    }

    /// Handles the truncation of fetched records from `end` on, which only an unclean leader
    /// election can cause.
    fn go_back(&mut self, asked: &Asked, end: i64) -> Result<(), Error> {
        let partition = &asked.partition;
        tracing::warn!(
            %partition,
            offset = end,
            "the log was truncated below records that were already consumed"
        );
        self.refetch(partition);
        if let Some(position) = self.partitions.get_mut(partition)
            && position.offset > end
        {
            match self.config.offset_reset {
                OffsetReset::Beginning | OffsetReset::End => position.move_to(end),
                OffsetReset::Fail => {
                    // Detect and report the truncation again until the caller seeks.
                    position.last_epoch = position.read_epoch;
                    position.shared_epoch = -1;
                    position.postpone(Instant::now());
                    let code = ErrorCode::OFFSET_OUT_OF_RANGE;
                    let reason = format!(
                        "the log was truncated at offset {end}, after later records were consumed"
                    );
                    return Err(Error::broker(code, partition.to_string(), Some(&reason)));
                }
            }
        }
        Ok(())
    }

    /// Applies the offset reset policy to an out-of-range offset.
    fn reset(&mut self, asked: &Asked, error: Error) -> Result<(), Error> {
        let start = match self.config.offset_reset {
            OffsetReset::Beginning => Start::Beginning,
            OffsetReset::End => Start::End,
            OffsetReset::Fail => {
                self.postpone(asked, Instant::now(), &error);
                return Err(error);
            }
        };
        if self.ready.iter().any(|fetched| fetched.partition == asked.partition) {
            // The buffered records are still valid: return them first, then fetch again.
            if let Some(position) = self.current(asked) {
                position.postpone(Instant::now());
            }
            return Ok(());
        }
        tracing::info!(
            partition = %asked.partition,
            offset = asked.offset,
            "fetch offset is out of range"
        );
        if let Some(position) = self.current(asked) {
            position.is_resetting = true;
        }
        let (cluster, isolation) = (self.cluster.clone(), self.config.isolation);
        let asked = asked.clone();
        self.in_flight.spawn(async move {
            let wanted = BTreeMap::from([(asked.partition.clone(), start)]);
            let found = position::resolve(&cluster, &wanted, isolation).await;
            let offset = found.map(|offsets| offsets.into_values().next().unwrap_or(0));
            Outcome::Reset(asked, offset)
        });
        Ok(())
    }

    fn handle_reset(&mut self, asked: &Asked, offset: Result<i64, Error>) -> Result<(), Error> {
        let Some(position) = self.current(asked) else { return Ok(()) };
        match offset {
            Ok(offset) => {
                position.move_to(offset);
                Ok(())
            }
            Err(error) => {
                // The next fetch is out of range again, which retries the reset.
                position.is_resetting = false;
                position.failures.note(asked.at, &error);
                position.postpone(Instant::now());
                self.tolerate(error)
            }
        }
    }

    /// Returns a retriable error that has persisted for longer than the retry timeout.
    fn check_retry_timeout(&mut self, now: Instant) -> Result<(), Error> {
        let Some(retry_timeout) = self.config.retry_timeout else { return Ok(()) };
        let group = self.membership.as_ref();
        let of_group = group.and_then(|membership| membership.shared.outlived(retry_timeout, now));
        let mut read = self.partitions.values_mut().filter(|position| !position.is_held());
        let error = of_group.or_else(|| read.find_map(|p| p.failures.outlived(retry_timeout, now)));
        error.map_or(Ok(()), Err)
    }

    /// Ignores a retriable error, and requests a metadata refresh if needed. Returns other errors.
    fn tolerate(&mut self, error: Error) -> Result<(), Error> {
        match error.remedy() {
            Remedy::Retry => {}
            Remedy::RefreshMetadata | Remedy::Reconnect => self.wants_refresh = true,
            Remedy::Fix | Remedy::GiveUp => return Err(error),
        }
        tracing::debug!(%error, "fetch failed; retrying");
        Ok(())
    }

    /// The partition's position, unless it has changed since the request was sent.
    fn current(&mut self, asked: &Asked) -> Option<&mut Position> {
        let position = self.partitions.get_mut(&asked.partition)?;
        // A former leader may respond late, after the new leader has already responded.
        let is_current =
            position.generation == asked.generation && position.fetch_offset == asked.offset;
        is_current.then_some(position)
    }

    fn postpone(&mut self, asked: &Asked, now: Instant, error: &Error) {
        if let Some(position) = self.current(asked) {
            position.failures.note(asked.at, error);
            position.postpone(now);
        }
    }

    /// Discards a partition's buffered records, so that they are fetched again.
    fn refetch(&mut self, partition: &TopicPartition) {
        self.drop_fetched(partition);
        self.generation += 1;
        let generation = self.generation;
        if let Some(position) = self.partitions.get_mut(partition) {
            position.refetch(generation);
        }
    }

    pub(super) fn drop_fetched(&mut self, partition: &TopicPartition) {
        let mut freed = 0;
        self.ready.retain(|fetched| {
            let stays = fetched.partition != *partition;
            freed += if stays { 0 } else { fetched.size };
            stays
        });
        self.buffered_size -= freed;
    }
}
