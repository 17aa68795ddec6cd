//! An adding replica's side of a copy: whom it asks, for how much, and when it asks another.

use std::collections::VecDeque;

use synod_cluster::metadata::{MetadataImage, PartitionImage};
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::budget::PART_SIZE;

/// Minimum and maximum timeout of a request, after which another replica is tried. A round trip is
/// added.
pub(super) const TIMEOUT_MS: (u64, u64) = (200, 6_400);

/// Most bytes in flight for one copy.
const MAX_WINDOW_SIZE: u64 = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// When the request in flight was sent.
    asked_ms: Option<u64>,
    /// Bytes received in this turn.
    received_size: usize,
    /// When bytes arrived, and how many, in the two round trips before the latest.
    arrivals: VecDeque<(u64, u64)>,
    timeout_ms: u64,
    /// Number of consecutive timeouts. `turn` counts all timeouts, and selects the source.
    unanswered: u32,
    turn: usize,
    /// A source had no more batches, so the rest is requested from the leader.
    is_near: bool,
    /// The value of `is_near` at the last request.
    was_near: bool,
    /// The log end at the last request. The next request waits until the log is synced up to here.
    end: u64,
}

impl Transfer {
    pub(super) fn handle_part(&mut self, size: usize, is_all: bool) {
        self.received_size += size;
        self.is_near |= is_all;
    }

    /// Notes progress or a timeout, and returns the bytes received since the last call. A response
    /// without progress does not stop the timeout.
    pub(super) fn step(&mut self, log_end: u64, round_trip_ms: u64, now_ms: u64) -> usize {
        let size = std::mem::take(&mut self.received_size);
        if size > 0 {
            self.arrivals.push_back((now_ms, size as u64));
            self.arrivals.retain(|(at_ms, _)| now_ms < at_ms + 2 * round_trip_ms);
        }
        let Some(asked_ms) = self.asked_ms else { return size };
        let waited_ms = now_ms - asked_ms;
        if log_end != self.end || self.is_near && !self.was_near {
            self.asked_ms = None;
            self.timeout_ms = 3 * waited_ms;
            self.unanswered = 0;
        } else if waited_ms >= self.timeout_ms.clamp(TIMEOUT_MS.0, TIMEOUT_MS.1) + round_trip_ms {
            self.asked_ms = None;
            self.timeout_ms = 2 * waited_ms;
            self.unanswered += 1;
            self.turn += 1;
            self.is_near = false;
            self.arrivals.clear();
        }
        size
    }

    pub(super) fn is_answered(&self) -> bool {
        self.unanswered == 0
    }

    /// If a request is due, notes it and returns its window. That is what arrived in two round
    /// trips, so it grows until the link or a disk is the limit, and queues little on either.
    pub(super) fn request(&mut self, log_end: u64, durable_end: u64, now_ms: u64) -> Option<u64> {
        if self.asked_ms.is_some() || durable_end < self.end.min(log_end) {
            return None;
        }
        self.asked_ms = Some(now_ms);
        self.end = log_end;
        self.was_near = self.is_near;
        let arrived_size: u64 = self.arrivals.iter().map(|(_, size)| size).sum();
        Some(arrived_size.clamp(PART_SIZE, MAX_WINDOW_SIZE))
    }

    /// Chooses the replica to copy from. Prefers followers, because the leader serves clients.
    pub(super) fn source(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        entry: &PartitionImage,
    ) -> NodeId {
        let followers =
            entry.replicas.iter().filter(|it| **it != entry.leader && image.is_live(**it));
        let mut all: Vec<_> = followers.filter(|_| !self.is_near).collect();
        let first = key.partition as usize % all.len().max(1);
        all.push(&entry.leader);
        NodeId(all[(first + self.turn) % all.len()].0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives a whole part at each of these times, and returns the last window in parts.
    fn window_after(copy: &mut Transfer, round_trip_ms: u64, times_ms: &[u64]) -> u64 {
        let windows = times_ms.iter().map(|&now_ms| {
            let end = copy.end + 1;
            copy.handle_part(PART_SIZE as usize, false);
            assert_eq!(copy.step(end, round_trip_ms, now_ms), PART_SIZE as usize);
            copy.request(end, end, now_ms).unwrap() / PART_SIZE
        });
        Vec::from_iter(windows).pop().unwrap()
    }

    #[test]
    fn window_is_what_arrived_in_two_round_trips() {
        let window = |round_trip_ms, times_ms: &[u64]| {
            window_after(&mut Transfer::default(), round_trip_ms, times_ms)
        };
        assert_eq!(window(0, &[5, 10, 15]), 1, "one site");
        assert_eq!(window(200, &[2_000, 4_000, 6_000]), 1, "a narrow link");
        assert_eq!(window(200, &[205, 410]), 2);
        assert_eq!(window(200, &[205, 410, 615, 620]), 3);
        assert_eq!(window(200, &Vec::from_iter(200..300)), MAX_WINDOW_SIZE / PART_SIZE);
    }

    #[test]
    fn pause_of_a_round_trip_is_no_timeout_and_a_timeout_closes_the_window() {
        let mut copy = Transfer::default();
        assert_eq!(window_after(&mut copy, 300, &[0, 1, 2]), 3);
        let mut request_at = |now_ms| {
            copy.step(3, 300, now_ms);
            copy.request(3, 3, now_ms)
        };
        assert_eq!([request_at(400), request_at(502)], [None, Some(PART_SIZE)]);
        assert!(!copy.is_answered());
    }

    #[test]
    fn request_waits_until_the_log_is_synced_up_to_the_one_before() {
        let mut copy = Transfer::default();
        assert!(copy.request(10, 0, 0).is_some());
        copy.step(20, 0, 1);
        assert!(copy.request(20, 9, 1).is_none());
        assert!(copy.request(20, 10, 1).is_some());
    }
}
