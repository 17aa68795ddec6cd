//! A source's side of a copy: a sliding window of parts.
//!
//! A `Learn` acknowledges the log below its offset, and its size is the window. A request that
//! acknowledges nothing new was sent after a timeout, so the stream starts again from it.

use std::collections::VecDeque;

use synod_paxos::{Learn, Learned};

#[derive(Debug)]
pub(super) struct Stream {
    request: Learn,
    /// The end offset and the size of each part in flight.
    parts: VecDeque<(u64, u64)>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    /// Where the next part begins is not known until this one is sent.
    Reading,
    /// All that was decided has been sent.
    Drained,
}

impl Stream {
    pub(super) fn new(request: Learn) -> Stream {
        Stream { request, parts: VecDeque::new(), state: State::Ready }
    }

    pub(super) fn handle_request(&mut self, request: Learn) {
        let is_in_flight = self.request.from < request.from && request.from < self.next_offset();
        if !is_in_flight || request.ballot != self.request.ballot {
            return *self = Stream::new(request);
        }
        self.parts.retain(|(end, _)| *end > request.from);
        self.request = request;
    }

    pub(super) fn has_next(&self) -> bool {
        self.state == State::Ready && self.free_size() > 0
    }

    /// The request for the next part, which the source's replica is to answer.
    pub(super) fn next(&mut self, part_size: u64) -> Learn {
        self.state = State::Reading;
        Learn {
            from: self.next_offset(),
            max_size: part_size.min(self.free_size()),
            ..self.request
        }
    }

    pub(super) fn handle_sent(&mut self, part: &Learned, size: usize) {
        // Otherwise it was read before the stream started again.
        if self.state == State::Reading {
            self.parts.extend(part.batches.last().map(|last| (last.end, size as u64)));
            self.state = if part.is_all { State::Drained } else { State::Ready };
        }
    }

    fn next_offset(&self) -> u64 {
        self.parts.back().map_or(self.request.from, |(end, _)| *end)
    }

    fn free_size(&self) -> u64 {
        self.request.max_size.saturating_sub(self.parts.iter().map(|(_, size)| size).sum())
    }
}

#[cfg(test)]
mod tests {
    use synod_paxos::{Ballot, Batch, NodeId};

    use super::*;

    const PART_SIZE: u64 = 10;
    const LOG_END: u64 = 100;

    fn request(from: u64, max_size: u64) -> Learn {
        Learn { ballot: Ballot { round: 1, node: NodeId(1) }, from, max_size }
    }

    /// Each offset takes one byte.
    fn send(stream: &mut Stream, Learn { ballot, from, max_size }: Learn) {
        let end = LOG_END.min(from + max_size);
        let size = end - from;
        let batches = vec![Batch { base: from, end, round: 1, size: size as u32, checksum: 0 }];
        let is_all = end == LOG_END;
        let part = Learned { ballot, from, prev_round: None, restart: false, batches, is_all };
        stream.handle_sent(&part, size as usize);
    }

    /// Where the parts begin that follow a request.
    fn parts_after(stream: &mut Stream, request: Learn) -> Vec<u64> {
        stream.handle_request(request);
        let mut starts = Vec::new();
        while stream.has_next() {
            let next = stream.next(PART_SIZE);
            starts.push(next.from);
            send(stream, next);
        }
        starts
    }

    fn with_three_parts_in_flight() -> Stream {
        let mut stream = Stream::new(request(0, 30));
        assert_eq!(parts_after(&mut stream, request(0, 30)), [0, 10, 20]);
        stream
    }

    #[test]
    fn acknowledgement_moves_the_window_and_sets_its_size() {
        let mut stream = with_three_parts_in_flight();
        assert_eq!(parts_after(&mut stream, request(10, 30)), [30]);
        assert_eq!(parts_after(&mut stream, request(20, 40)), [40, 50]);
        assert_eq!(parts_after(&mut stream, request(30, 10)), [0; 0]);
    }

    #[test]
    fn request_for_one_part_at_a_time_gets_one() {
        let mut stream = with_three_parts_in_flight();
        assert_eq!(parts_after(&mut stream, request(30, PART_SIZE)), [30]);
        assert_eq!(parts_after(&mut stream, request(40, PART_SIZE)), [40]);
    }

    #[test]
    fn repeated_request_or_another_ballot_starts_the_stream_again() {
        let mut stream = with_three_parts_in_flight();
        assert_eq!(parts_after(&mut stream, request(0, 20)), [0, 10]);
        let ballot = Ballot { round: 2, node: NodeId(2) };
        assert_eq!(parts_after(&mut stream, Learn { ballot, ..request(10, 20) }), [10, 20]);
    }

    #[test]
    fn late_acknowledgements_after_the_last_part_repeat_nothing() {
        let mut stream = with_three_parts_in_flight();
        assert_eq!(parts_after(&mut stream, request(70, 50)), [70, 80, 90]);
        assert_eq!(parts_after(&mut stream, request(80, 50)), [0; 0]);
    }

    #[test]
    fn part_that_waited_for_the_disk_does_not_move_a_stream_that_started_again() {
        let mut stream = with_three_parts_in_flight();
        stream.handle_request(request(10, 50));
        let slow = stream.next(PART_SIZE);
        assert!(!stream.has_next());
        stream.handle_request(request(10, 50));
        send(&mut stream, slow);
        assert_eq!(stream.next(PART_SIZE).from, 10);
    }
}
