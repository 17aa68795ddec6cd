//! The membership task for the consumer protocol (KIP-848). The coordinator assigns partitions, and
//! heartbeats carry the subscription, the assignment and the owned partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_wire::assignor::by_topic;
use synod_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use synod_wire::{ErrorCode, Str, Uuid};
use tokio::time::{Instant, sleep, timeout};

use super::member::{Command, DesiredState, Identity, MemberTask, News, Shared};
use super::pace::{JOIN_EPOCH, LEAVE_EPOCH, Pace};
use crate::Error;
use crate::cluster::{Metadata, TopicPartition};

/// The member epoch with which a static member leaves and keeps its partitions.
const STATIC_LEAVE_EPOCH: i32 = -2;

pub(crate) struct Heartbeats {
    task: MemberTask,
    member_id: Str,
    rack: Option<Str>,
    epoch: i32,
    pace: Pace,
    /// The coordinator's last assignment.
    target: Vec<TopicPartitions>,
    /// The ids of the topics that were ever assigned.
    topic_ids: BTreeMap<Arc<str>, Uuid>,
    responded_at: Instant,
    /// Until this time after a join, an empty assignment is not reported: it is rarely final.
    settled_at: Option<Instant>,
}

impl Heartbeats {
    pub(crate) fn new(task: MemberTask, member_id: Str, rack: &str) -> Self {
        Self {
            pace: Pace::new(task.coordinator.cluster().config()),
            task,
            member_id,
            rack: (!rack.is_empty()).then(|| rack.into()),
            epoch: JOIN_EPOCH,
            target: Vec::new(),
            topic_ids: BTreeMap::new(),
            responded_at: Instant::now(),
            settled_at: None,
        }
    }

    /// Runs until the consumer leaves the group or is dropped.
    pub(crate) async fn run(mut self) {
        let mut next = self.task.commands.recv().await;
        while let Some(Command::Join(desired)) = next {
            self.task.number = desired.number;
            next = match self.stay(desired).await {
                Ok(command) => command,
                Err(news) => {
                    self.task.tell(news).await;
                    self.task.commands.recv().await
                }
            };
        }
        self.leave().await;
        if let Some(Command::Leave(done)) = next {
            // The consumer may have stopped waiting.
            let _ = done.send(());
        }
    }

    /// Sends heartbeats until a command comes, or until the membership ends.
    async fn stay(&mut self, mut desired: DesiredState) -> Result<Option<Command>, News> {
        if self.epoch == JOIN_EPOCH && !desired.owned.is_empty() {
            // The consumer sent this before it learned of the loss.
            return Err(News::Lost(self.error(ErrorCode::FENCED_MEMBER_EPOCH, None)));
        }
        self.pace.hurry();
        let mut reported = None;
        // A full heartbeat sends all fields, and its response repeats the assignment.
        let mut is_full = true;
        loop {
            let began = Instant::now();
            let result = self.send(&self.request(is_full.then_some(&desired))).await;
            self.task.shared.heard(began, result.as_ref().map(|_| ()));
            is_full = result.is_err();
            let pause = match result {
                Ok(response) => {
                    let pause = self.handle_response(response);
                    let partitions = self.resolve(&desired).await;
                    let is_early = self.settled_at.is_some_and(|at| Instant::now() < at);
                    if reported.as_ref() != Some(&partitions)
                        && !(is_early && partitions.is_empty() && desired.owned.is_empty())
                        // Do not block heartbeats while the consumer's notification queue is full.
                        && let Ok(permit) = self.task.news.try_reserve()
                    {
                        // The consumer owns them until its next desired state says otherwise.
                        desired.owned.extend(partitions.iter().cloned());
                        reported = Some(partitions.clone());
                        is_full = true;
                        let news = News::Assigned { partitions, partition_counts: None };
                        permit.send((desired.number, news));
                    }
                    pause
                }
                Err(error) => self.handle_error(error)?,
            };
            tokio::select! {
                command = self.task.commands.recv() => return Ok(command),
                () = sleep(pause) => {}
            }
            if let Some(error) = self.task.poll_overdue() {
                self.leave().await;
                return Err(News::Lost(error));
            }
        }
    }

    fn request(&self, desired: Option<&DesiredState>) -> ConsumerGroupHeartbeatRequest {
        let config = &self.task.config;
        let short = ConsumerGroupHeartbeatRequest {
            group_id: Str::from(&*config.id),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: config.instance_id.as_deref().map(Str::from),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let Some(desired) = desired else { return short };
        let owned = by_topic(desired.owned.iter()).into_iter().filter_map(|owned| {
            let topic_id = *self.topic_ids.get(&*owned.topic)?;
            Some(TopicPartitions { topic_id, partitions: owned.partitions })
        });
        let rebalance_timeout = config.max_poll_interval.as_millis();
        ConsumerGroupHeartbeatRequest {
            rack_id: self.rack.clone(),
            rebalance_timeout_ms: i32::try_from(rebalance_timeout).unwrap_or(i32::MAX),
            subscribed_topic_names: Some(
                desired.topics.iter().map(|it| Str::from(&**it)).collect(),
            ),
            subscribed_topic_regex: Some(desired.regex.clone().unwrap_or(Str::EMPTY)),
            server_assignor: config.server_assignor.as_deref().map(Str::from),
            topic_partitions: Some(owned.collect()),
            ..short
        }
    }

    async fn send(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Error> {
        let check = |response: &ConsumerGroupHeartbeatResponse| match response.error_code {
            ErrorCode::NONE => Ok(()),
            code => Err(self.error(code, response.error_message.as_deref())),
        };
        self.task.coordinator.attempt(request, check, self.pace.timeout()).await
    }

    fn error(&self, code: ErrorCode, message: Option<&str>) -> Error {
        Error::broker(code, format!("group {}", self.task.config.id), message)
    }

    /// Returns the pause before the next heartbeat.
    fn handle_response(&mut self, response: ConsumerGroupHeartbeatResponse) -> Duration {
        self.responded_at = Instant::now();
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        self.settled_at.get_or_insert(self.responded_at + Duration::from_millis(interval_ms));
        self.epoch = response.member_epoch;
        let identity = Identity { member_id: self.member_id.clone(), generation: self.epoch };
        self.task.shared.set_identity(identity);
        if let Some(assignment) = response.assignment {
            self.target = assignment.topic_partitions;
        }
        self.pace.after_response(response.heartbeat_interval_ms)
    }

    /// Returns the delay before the next heartbeat, or the event that ends the membership.
    fn handle_error(&mut self, error: Error) -> Result<Duration, News> {
        self.task.coordinator.learn(&error);
        let has_expired = self.responded_at.elapsed() > self.task.config.session_timeout;
        if self.epoch != JOIN_EPOCH && (has_expired || Pace::is_fenced(&error)) {
            self.reset();
            return Err(News::Lost(error));
        }
        if !error.is_retriable() {
            // The epoch stays, so that closing the consumer still leaves the group.
            return Err(News::Failed(error));
        }
        tracing::debug!(group = %self.task.config.id, %error, "heartbeat failed; retrying");
        Ok(self.pace.after_error(&error))
    }

    /// Resolves the target assignment's topic ids to names. Topics missing from the metadata are
    /// resolved after a later heartbeat.
    async fn resolve(&mut self, desired: &DesiredState) -> BTreeSet<TopicPartition> {
        let cluster = self.task.coordinator.cluster();
        let names = |metadata: Arc<Metadata>| -> BTreeMap<Uuid, Arc<str>> {
            metadata.topics().map(|topic| (topic.id, topic.name.clone())).collect()
        };
        let mut known = names(cluster.metadata());
        if self.target.iter().any(|topic| !known.contains_key(&topic.topic_id)) {
            let refresh = async {
                match desired.regex {
                    Some(_) => cluster.all_topics().await,
                    None => cluster.refresh_metadata().await,
                }
            };
            if let Ok(Ok(metadata)) = timeout(self.pace.timeout(), refresh).await {
                known = names(metadata);
            }
        }
        let mut partitions = BTreeSet::new();
        for topic in &self.target {
            // The target can lag behind a change of the subscription.
            let is_wanted =
                |name: &&Arc<str>| desired.regex.is_some() || desired.topics.contains(*name);
            let Some(name) = known.get(&topic.topic_id).filter(is_wanted) else { continue };
            cluster.want_topics([name]);
            self.topic_ids.insert(name.clone(), topic.topic_id);
            partitions
                .extend(topic.partitions.iter().map(|&it| TopicPartition::new(name.clone(), it)));
        }
        partitions
    }

    /// Leaves the group without retrying. If the request fails, the member's session expires.
    async fn leave(&mut self) {
        let has_joined = self.epoch != JOIN_EPOCH;
        let is_static = self.task.config.instance_id.is_some();
        let member_epoch = if is_static { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        let request = ConsumerGroupHeartbeatRequest { member_epoch, ..self.request(None) };
        self.reset();
        if has_joined && let Err(error) = self.send(&request).await {
            tracing::debug!(%error, "cannot leave the group; the member's session will expire");
        }
    }

    fn reset(&mut self) {
        self.epoch = JOIN_EPOCH;
        self.target.clear();
        self.topic_ids.clear();
        self.settled_at = None;
        self.task.shared.set_identity(Shared::new().identity());
    }
}
