//! Sends a leader's batches to its followers, as far as their windows and the page cache allow.

use std::collections::VecDeque;

use smallvec::SmallVec;
use synod_cluster::limits::{CHECK_QUORUM_TICKS, RESEND_TICKS};
use synod_paxos::{FeedStatus, Message, NodeId};

use super::follower_windows::InFlight;
use super::speed::TimedBatch;
use crate::device::TARGET_MS;
use crate::partition::{Effects, Partition};

/// What a leader has in flight to its followers.
#[derive(Debug, Default)]
pub(crate) struct Feeds {
    followers: Vec<Feed>,
    /// Counts the cold reads, so that lagging followers take turns with them.
    pub(super) read_count: usize,
    pub(super) timed: Option<TimedBatch>,
    /// The log's end at the last two checks of its [speed](super::speed), the older first.
    pub(super) period_ends: [u64; 2],
}

#[derive(Debug)]
struct Feed {
    node: NodeId,
    /// Each message with its end offset, oldest first.
    messages: VecDeque<(u64, InFlight)>,
    /// Ticks without any response while batches are unacknowledged.
    silent_ticks: u32,
}

impl Feeds {
    pub(crate) fn clear(&mut self) {
        self.followers.clear();
        self.timed = None;
        self.period_ends = [0; 2];
    }

    fn of(&mut self, node: NodeId) -> &mut Feed {
        let known = self.followers.iter().position(|feed| feed.node == node);
        let index = known.unwrap_or(self.followers.len());
        if known.is_none() {
            self.followers.push(Feed { node, messages: VecDeque::new(), silent_ticks: 0 });
        }
        &mut self.followers[index]
    }
}

impl Feed {
    /// Ends the messages that the core has given up for lost, and those that are acknowledged.
    fn settle(&mut self, status: FeedStatus, now_ms: u64) {
        while self.messages.back().is_some_and(|(end, _)| *end > status.next) {
            self.messages.pop_back();
        }
        let awaited_end = status.awaited_end.unwrap_or(u64::MAX);
        while self.messages.front().is_some_and(|(end, _)| *end < awaited_end)
            && let Some((_, message)) = self.messages.pop_front()
        {
            message.finish(now_ms);
        }
    }

    fn is_overdue(&self) -> bool {
        self.silent_ticks >= CHECK_QUORUM_TICKS
    }
}

impl Partition {
    /// Grants one message to each follower that can take one. Returns whether there was any.
    pub(crate) fn feed_followers(&mut self, effects: &mut Effects) -> bool {
        if !self.has_flow_control() {
            return false;
        }
        let mut statuses: SmallVec<FeedStatus, 4> = self.replica.feeds().collect();
        if statuses.is_empty() {
            return false;
        }
        let first = self.transit.feeds.read_count % statuses.len();
        statuses.rotate_left(first);
        let mut has_granted = false;
        for status in statuses {
            let feed = self.transit.feeds.of(status.node);
            feed.settle(status, effects.windows.now_ms);
            if status.awaits_grant
                && !feed.is_overdue()
                && let Some(size) = self.request_grant(status, effects)
            {
                self.replica.handle_grant(status.node, size);
                has_granted = true;
            }
        }
        has_granted
    }

    /// Cold batches are loaded before the grant, so that they hold no part of the window meanwhile.
    fn request_grant(&mut self, status: FeedStatus, effects: &mut Effects) -> Option<u64> {
        let FeedStatus { node, next, .. } = status;
        if let Some(backlog_size) = self.transit.in_hand.size_from(next) {
            return effects.windows.request(node, self.key, backlog_size);
        }
        if self.transit.cold_reads.loading.is_some_and(|(from, _)| from == next) {
            return None;
        }
        let message_size = self.replica.config().message_size;
        let backlog_size = self.view.log().size_from(next).min(message_size);
        let size = effects.windows.request(node, self.key, backlog_size)?.min(message_size);
        self.prepare_read_ahead(next, size, message_size, effects).then_some(size)
    }

    /// The followers that lack batches and still respond.
    pub(super) fn waiting_feeds(&self) -> impl Iterator<Item = FeedStatus> {
        let followers = &self.transit.feeds.followers;
        let is_overdue = |node| followers.iter().any(|feed| feed.node == node && feed.is_overdue());
        self.replica.feeds().filter(move |status| status.awaits_grant && !is_overdue(status.node))
    }

    /// Counts the batches of a message against the follower's window.
    pub(super) fn note_sent(&mut self, to: NodeId, message: &Message, effects: &mut Effects) {
        let is_granted = matches!(message, Message::Accept(_) | Message::Adopt(_));
        let Some(last) = message.batches().last().filter(|_| is_granted && self.has_flow_control())
        else {
            return;
        };
        // The follower's own clients yield to a longer target. Otherwise every broker of an
        // overloaded cluster would lag behind the others.
        let is_new = last.end > self.replica.decided_end();
        let slack_ms = if is_new { TARGET_MS } else { 0 };
        let size = message.batches().iter().map(|batch| u64::from(batch.size)).sum();
        let in_flight = effects.windows.begin(to, self.key, size, slack_ms);
        self.transit.feeds.of(to).messages.push_back((last.end, in_flight));
    }

    /// Notes a message from a peer. Only one of this leader's ballot is a response, and shows that
    /// its messages arrive.
    pub(crate) fn note_received(&mut self, from: NodeId, message: &Message, effects: &mut Effects) {
        if self.has_flow_control()
            && message.ballot() == self.ballot()
            && self.replica.feeds().any(|status| status.node == from)
        {
            self.transit.feeds.of(from).silent_ticks = 0;
            effects.windows.note_response(from);
        }
    }

    /// Finds the followers that respond neither to batches nor to the probes after them.
    pub(crate) fn tick_feeds(&mut self, effects: &mut Effects) {
        for status in self.replica.feeds() {
            // A follower may take as long for a batch as this broker does.
            let is_awaited =
                status.awaited_end.is_some_and(|end| end <= self.replica.durable_end());
            if !is_awaited
                || !self.has_flow_control()
                || effects.windows.is_transferring(status.node)
                || !self.transit.cold_reads.messages.is_empty()
            {
                continue;
            }
            let feed = self.transit.feeds.of(status.node);
            feed.silent_ticks = feed.silent_ticks.saturating_add(1);
            if feed.is_overdue() {
                // If only this replica is offline, the broker's others need the window.
                feed.messages.clear();
                effects.windows.note_overdue(status.node);
            }
        }
    }

    /// Requests a response from followers whose heartbeats do not count as contact. Call it before
    /// a tick.
    pub(crate) fn probe_if_followed_by(&mut self, unresponsive: &[NodeId]) {
        let is_due = self.ended.is_none() && self.ticks.is_multiple_of(RESEND_TICKS.into());
        if is_due && unresponsive.iter().any(|node| self.followers().contains(node)) {
            self.replica.handle_probe();
        }
    }

    /// The metadata group has none. It is known by sending its own heartbeats.
    pub(crate) fn has_flow_control(&self) -> bool {
        self.replica.config().heartbeat_ticks == 0
    }
}
