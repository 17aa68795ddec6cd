//! Membership in a share group: heartbeats, and the assignment that they bring.

use std::collections::BTreeSet;

use synod_wire::Str;
use synod_wire::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::state::Shared;
use crate::Error;
use crate::consumer::failures::FailureStreak;
use crate::consumer::group::pace::{JOIN_EPOCH, LEAVE_EPOCH, Pace};
use crate::coordinator::Coordinator;

pub(super) struct Membership<'a> {
    coordinator: Coordinator,
    shared: &'a Shared,
    /// `None` until the first subscription.
    topics: watch::Receiver<Option<Vec<Str>>>,
    epoch: i32,
    pace: Pace,
}

impl<'a> Membership<'a> {
    pub(super) fn new(
        coordinator: Coordinator,
        shared: &'a Shared,
        topics: watch::Receiver<Option<Vec<Str>>>,
    ) -> Self {
        let pace = Pace::new(coordinator.cluster().config());
        Self { coordinator, shared, topics, epoch: JOIN_EPOCH, pace }
    }

    /// Sends heartbeats and retries every error. Returns only if the consumer never subscribes.
    pub(super) async fn stay(&mut self) {
        if self.topics.wait_for(Option::is_some).await.is_err() {
            return;
        }
        let report_after = self.coordinator.cluster().config().operation_timeout;
        let mut failures = FailureStreak::default();
        // With the subscription, a heartbeat gets the whole assignment back.
        let mut sends_topics = true;
        loop {
            let began = Instant::now();
            let topics = self.topics.borrow_and_update().clone().filter(|_| sends_topics);
            let result = self.send(self.epoch, topics).await;
            sends_topics = result.is_err();
            let pause = match result {
                Ok(response) => {
                    failures.end(Instant::now());
                    self.epoch = response.member_epoch;
                    if let Some(assignment) = response.assignment {
                        self.assign(assignment);
                    }
                    self.pace.after_response(response.heartbeat_interval_ms)
                }
                Err(error) => {
                    failures.note(began, &error);
                    let is_outage = failures.outlived(report_after, Instant::now()).is_some();
                    let pause = self.pace.after_error(&error);
                    self.handle_error(error, is_outage);
                    pause
                }
            };
            tokio::select! {
                Ok(()) = self.topics.changed() => {
                    sends_topics = true;
                    self.pace.hurry();
                }
                () = sleep(pause) => {}
            }
        }
    }

    fn assign(&self, assignment: Assignment) {
        let mut assigned = BTreeSet::new();
        for topic in assignment.topic_partitions {
            assigned.extend(topic.partitions.into_iter().map(|index| (topic.topic_id, index)));
        }
        self.shared.change(|state| state.routes.assign(assigned));
    }

    fn handle_error(&mut self, error: Error, is_outage: bool) {
        tracing::debug!(group = %self.coordinator.group(), %error, "heartbeat failed; retrying");
        self.coordinator.learn(&error);
        if self.epoch != JOIN_EPOCH && Pace::is_fenced(&error) {
            // Locks do not depend on the membership, so the records stay.
            self.epoch = JOIN_EPOCH;
            self.pace.hurry();
        } else if is_outage || !error.is_retriable() {
            self.shared.lock().error = Some(error);
            self.shared.arrived.notify_waiters();
        }
    }

    /// Leaves the group without retrying. If the request fails, the member's session expires.
    pub(super) async fn leave(&self) {
        if self.topics.borrow().is_none() {
            return;
        }
        if let Err(error) = self.send(LEAVE_EPOCH, None).await {
            tracing::debug!(%error, "cannot leave the share group; the session will expire");
        }
    }

    async fn send(
        &self,
        member_epoch: i32,
        subscribed_topic_names: Option<Vec<Str>>,
    ) -> Result<ShareGroupHeartbeatResponse, Error> {
        let group = self.coordinator.group();
        let request = ShareGroupHeartbeatRequest {
            group_id: Str::from(&**group),
            member_id: self.shared.lock().member.id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names,
        };
        let check = |response: &ShareGroupHeartbeatResponse| {
            let message = response.error_message.as_deref();
            Error::check(response.error_code, || format!("group {group}"), message)
        };
        self.coordinator.attempt(&request, check, self.pace.timeout()).await
    }
}
