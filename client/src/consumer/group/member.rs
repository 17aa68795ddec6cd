//! The membership task for the classic protocol. It joins the group, assigns partitions if it is
//! the group leader, and sends heartbeats.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use synod_wire::messages::heartbeat::HeartbeatRequest;
use synod_wire::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use synod_wire::{ErrorCode, Str};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::config::GroupConfig;
use super::joining::Joining;
use crate::cluster::TopicPartition;
use crate::consumer::failures::FailureStreak;
use crate::coordinator::Coordinator;
use crate::{Connection, Error};

/// First LeaveGroup version with a list of members.
const LEAVE_MANY_VERSION: i16 = 3;

/// A command from the consumer to its membership task.
#[derive(Debug)]
pub(crate) enum Command {
    /// Join, or join again.
    Join(DesiredState),
    /// Leave the group, then notify the sender.
    Leave(oneshot::Sender<()>),
}

/// The subscription and partitions with which a member joins.
#[derive(Debug)]
pub(crate) struct DesiredState {
    /// A sequence number, which tags the resulting [`News`].
    pub(crate) number: u64,
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// A pattern for the coordinator to match, with the consumer protocol.
    pub(crate) regex: Option<Str>,
    /// The partitions that the member keeps during the rebalance.
    pub(crate) owned: BTreeSet<TopicPartition>,
    /// The previous assignment, including partitions revoked since.
    pub(crate) previous: BTreeSet<TopicPartition>,
}

/// A notification from the membership task to the consumer.
#[derive(Debug)]
pub(crate) enum News {
    /// The member belongs to a new generation and has these partitions.
    Assigned { partitions: BTreeSet<TopicPartition>, partition_counts: Option<Counts> },
    /// A rebalance has started: the consumer must revoke partitions as required and rejoin.
    Rebalance,
    /// The member was removed from the group and has lost its partitions.
    Lost(Error),
    /// Joining can never succeed.
    Failed(Error),
}

/// Numbers of partitions that the leader's assignment is based on.
pub(crate) type Counts = std::collections::BTreeMap<Arc<str>, i32>;

/// The member id and generation that identify a member to the coordinator.
#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    pub(crate) member_id: Str,
    /// -1 while the member is not part of a generation.
    pub(crate) generation: i32,
}

/// State shared by the consumer and its membership task.
#[derive(Debug)]
pub(crate) struct Shared {
    identity: Mutex<Identity>,
    last_poll: Mutex<Instant>,
    /// Consecutive failures of requests to the coordinator.
    failures: Mutex<FailureStreak>,
}

impl Shared {
    pub(crate) fn new() -> Self {
        let identity = Identity { member_id: Str::EMPTY, generation: -1 };
        Self {
            identity: Mutex::new(identity),
            last_poll: Mutex::new(Instant::now()),
            failures: Mutex::default(),
        }
    }

    pub(crate) fn identity(&self) -> Identity {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_identity(&self, identity: Identity) {
        *self.identity.lock().unwrap_or_else(PoisonError::into_inner) = identity;
    }

    /// Records the time of a poll, for the `max_poll_interval` check.
    pub(crate) fn polled(&self) {
        *self.last_poll.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    fn last_poll(&self) -> Instant {
        *self.last_poll.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the result of a coordinator request that started at `began`.
    pub(super) fn heard(&self, began: Instant, answer: Result<(), &Error>) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        match answer {
            Err(error) if error.is_retriable() => failures.note(began, error),
            // Only retriable errors count towards the retry timeout.
            Ok(()) | Err(_) => failures.end(Instant::now()),
        }
    }

    /// The last error, if coordinator requests have been failing for `retry_timeout`.
    pub(crate) fn outlived(&self, retry_timeout: Duration, now: Instant) -> Option<Error> {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.outlived(retry_timeout, now)
    }
}

pub(crate) struct MemberTask {
    pub(crate) config: GroupConfig,
    pub(crate) coordinator: Coordinator,
    pub(crate) shared: Arc<Shared>,
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) news: mpsc::Sender<(u64, News)>,
    /// Sequence number of the current desired state, sent with each notification.
    pub(crate) number: u64,
}

impl MemberTask {
    /// Runs until the consumer leaves the group or is dropped.
    pub(crate) async fn run(mut self) {
        let mut next = self.commands.recv().await;
        loop {
            next = match next {
                None => return self.leave("the consumer was dropped").await,
                Some(Command::Leave(done)) => {
                    self.leave("the consumer was closed").await;
                    // The consumer may have stopped waiting.
                    let _ = done.send(());
                    return;
                }
                Some(Command::Join(desired)) => self.join(desired).await,
            };
        }
    }

    pub(super) async fn tell(&self, news: News) {
        // The send fails only if the consumer has dropped its membership.
        let _ = self.news.send((self.number, news)).await;
    }

    /// Joins the group and sends heartbeats. Returns the next command.
    async fn join(&mut self, desired: DesiredState) -> Option<Command> {
        self.number = desired.number;
        let joining = Joining {
            config: &self.config,
            coordinator: &self.coordinator,
            shared: &self.shared,
            desired: &desired,
        };
        let joined = tokio::select! {
            joined = joining.run() => joined,
            command = self.commands.recv() => return command,
        };
        match joined {
            Ok(joined) => {
                let (partitions, partition_counts) = (joined.partitions, joined.partition_counts);
                self.tell(News::Assigned { partitions, partition_counts }).await;
                self.stay().await
            }
            Err(error) => {
                self.tell(News::Failed(error)).await;
                self.commands.recv().await
            }
        }
    }

    /// Sends heartbeats until a command arrives.
    async fn stay(&mut self) -> Option<Command> {
        let mut has_told = false;
        let mut heard = Instant::now();
        let mut next = heard + self.config.heartbeat_interval;
        loop {
            tokio::select! {
                command = self.commands.recv() => return command,
                () = sleep_until(next) => {}
            }
            if let Some(error) = self.poll_overdue() {
                self.leave("the consumer exceeded max_poll_interval").await;
                self.tell(News::Lost(error)).await;
                return self.commands.recv().await;
            }
            let now = Instant::now();
            next = now + self.config.heartbeat_interval;
            // Commands can wait for this: the heartbeat has a short timeout.
            let beat = self.beat().await;
            match beat {
                Ok(()) => heard = Instant::now(),
                Err(error) => match error.code() {
                    Some(ErrorCode::REBALANCE_IN_PROGRESS) => {
                        heard = Instant::now();
                        if !has_told {
                            has_told = true;
                            self.tell(News::Rebalance).await;
                        }
                    }
                    Some(
                        ErrorCode::UNKNOWN_MEMBER_ID
                        | ErrorCode::ILLEGAL_GENERATION
                        | ErrorCode::FENCED_INSTANCE_ID,
                    ) => return self.lose(error).await,
                    _ if !error.is_retriable() => return self.lose(error).await,
                    _ if heard.elapsed() > self.config.session_timeout => {
                        return self.lose(error).await;
                    }
                    // The coordinator may have changed, so retry sooner than usual.
                    _ => next = now + self.config.heartbeat_interval / 10,
                },
            }
        }
    }

    /// The reason to leave the group, if the consumer has stopped polling.
    pub(super) fn poll_overdue(&self) -> Option<Error> {
        let millis = self.config.max_poll_interval.as_millis();
        (self.shared.last_poll().elapsed() > self.config.max_poll_interval).then(|| {
            Error::config(format!(
                "no poll for more than max_poll_interval ({millis} ms): left the group"
            ))
        })
    }

    /// Handles a lost membership: resets the identity and notifies the consumer.
    async fn lose(&mut self, error: Error) -> Option<Command> {
        let mut identity = self.shared.identity();
        if error.code() != Some(ErrorCode::ILLEGAL_GENERATION) {
            identity.member_id = Str::EMPTY;
        }
        identity.generation = -1;
        self.shared.set_identity(identity);
        let news = match error.code() {
            Some(ErrorCode::FENCED_INSTANCE_ID) => News::Failed(error),
            _ => News::Lost(error),
        };
        self.tell(news).await;
        self.commands.recv().await
    }

    async fn beat(&self) -> Result<(), Error> {
        let identity = self.shared.identity();
        let request = HeartbeatRequest {
            group_id: Str::from(&*self.config.id),
            generation_id: identity.generation,
            member_id: identity.member_id,
            group_instance_id: self.config.instance_id.as_deref().map(Str::from),
            ..HeartbeatRequest::default()
        };
        let context = || format!("group {}", self.config.id);
        let time_limit = self.response_timeout();
        let began = Instant::now();
        let beat = self.coordinator.attempt(
            &request,
            |response| Error::check(response.error_code, context, None),
            time_limit,
        );
        let result = beat.await.map(drop);
        self.shared.heard(began, result.as_ref().copied());
        if let Err(error) = &result {
            self.coordinator.learn(error);
        }
        result
    }

    fn response_timeout(&self) -> Duration {
        let suspect_after = self.coordinator.cluster().config().suspect_after;
        suspect_after.saturating_mul(4).min(self.config.session_timeout / 3)
    }

    /// Sends LeaveGroup without retrying; if it fails, the session expires. A static member sends
    /// no request.
    async fn leave(&self, reason: &str) {
        let identity = self.shared.identity();
        self.shared.set_identity(Identity { member_id: Str::EMPTY, generation: -1 });
        if identity.member_id.is_empty() || self.config.instance_id.is_some() {
            return;
        }
        let leave = async {
            let (_, connection) = self.coordinator.connect().await?;
            let request = leave_request(&self.config, &identity, &connection, reason)?;
            connection.send(&request).await
        };
        if tokio::time::timeout(self.response_timeout(), leave).await.is_err() {
            tracing::debug!(
                group = %self.config.id,
                "the LeaveGroup request timed out; the member's session will expire"
            );
        }
    }
}

fn leave_request(
    config: &GroupConfig,
    identity: &Identity,
    connection: &Connection,
    reason: &str,
) -> Result<LeaveGroupRequest, Error> {
    let group_id = Str::from(&*config.id);
    let member_id = identity.member_id.clone();
    if connection.version::<LeaveGroupRequest>()? < LEAVE_MANY_VERSION {
        return Ok(LeaveGroupRequest { group_id, member_id, ..LeaveGroupRequest::default() });
    }
    let member =
        MemberIdentity { member_id, reason: Some(reason.into()), ..MemberIdentity::default() };
    Ok(LeaveGroupRequest { group_id, members: vec![member], ..LeaveGroupRequest::default() })
}
