//! Limits the bytes in flight to what can be finished in a short time, and shares them fairly.
//!
//! The limit needs no measured bandwidth. It grows while work finishes within its target time and
//! shrinks in proportion when work takes longer, so it follows a device or a link whose speed
//! changes. A *flow* is a source of work, such as a connection. One that stays within its share of
//! the limit never waits. The others go in the order in which their work would end if all flows
//! got equal shares, so a small request does not wait for a large one of each other flow.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// The time that work may spend in the queues of disks and links. Much less would split the syncs
/// of a hundred partitions into more operations than a cloud volume has.
pub const TARGET_MS: u64 = 150;

#[derive(Debug)]
pub struct Window<F> {
    bounds: RangeInclusive<u64>,
    limit: u64,
    /// Bytes in flight, and their maximum since there last were none.
    size: u64,
    peak_size: u64,
    /// The flows that have work in flight or wait.
    flows: BTreeMap<F, Flow>,
    /// Each with the value of `share_size` at which its work would end, in ascending order.
    waiting: VecDeque<(u64, F)>,
    /// The bytes that each flow would have got so far with equal shares.
    share_size: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Flow {
    size: u64,
    is_waiting: bool,
}

impl<F: Copy + Ord> Window<F> {
    /// The limit begins at the lower of its `bounds`.
    pub fn new(bounds: RangeInclusive<u64>) -> Window<F> {
        assert!(*bounds.start() > 0 && !bounds.is_empty(), "a window must admit something");
        Window {
            limit: *bounds.start(),
            bounds,
            size: 0,
            peak_size: 0,
            flows: BTreeMap::new(),
            waiting: VecDeque::new(),
            share_size: 0,
        }
    }

    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// Whether no flow has work in flight or waits.
    pub fn is_idle(&self) -> bool {
        self.flows.is_empty()
    }

    /// Whether a flow may begin work of this size now. If not, it waits, and should try again when
    /// it [is due](Window::due) or some of its work has ended. A flow that is due may exceed the
    /// limit, so work of any size gets its turn.
    pub fn request(&mut self, flow: F, size: u64) -> bool {
        let is_open = self.waiting.is_empty() && self.size < self.limit;
        if !is_open && !self.is_within_share(flow, size) {
            self.enqueue(flow, size);
            if self.due() != Some(flow) {
                return false;
            }
        }
        self.withdraw(flow);
        true
    }

    fn enqueue(&mut self, flow: F, size: u64) {
        if !std::mem::replace(&mut self.flows.entry(flow).or_default().is_waiting, true) {
            let end = self.share_size + size;
            let position = self.waiting.partition_point(|(other_end, _)| *other_end <= end);
            self.waiting.insert(position, (end, flow));
        }
    }

    /// The waiting flow whose request would succeed. Those behind it wait until it has made or
    /// withdrawn that request.
    pub fn due(&self) -> Option<F> {
        self.waiting.front().map(|(_, flow)| *flow).filter(|_| self.size < self.limit)
    }

    /// Ends a flow's wait, if it waits.
    pub fn withdraw(&mut self, flow: F) {
        if !self.waiting.is_empty() && self.flows.get(&flow).is_some_and(|own| own.is_waiting) {
            let position = self.waiting.iter().position(|(_, other)| *other == flow);
            self.waiting.remove(position.expect("a waiting flow is in the queue"));
            self.update(flow, |own| own.is_waiting = false);
        }
    }

    pub fn begin(&mut self, flow: F, size: u64) {
        if self.size == 0 {
            self.peak_size = 0;
        }
        self.size += size;
        self.peak_size = self.peak_size.max(self.size);
        self.update(flow, |own| own.size += size);
        self.share_size += size.div_ceil(self.flows.len().max(1) as u64);
    }

    /// Frees the bytes of work that is finished or lost.
    pub fn end(&mut self, flow: F, size: u64) {
        assert!(size <= self.size, "more work ends than began");
        self.size -= size;
        self.update(flow, |own| own.size -= size);
    }

    /// Adapts the limit to the time that some work took.
    ///
    /// A whole window of work scales the limit by `target_ms / took_ms`, and adds the lower bound.
    /// That addition gives equal limits to the windows that compete for one device.
    pub fn adapt(&mut self, size: u64, took_ms: u64, target_ms: u64) {
        let (min, max) = self.bounds.clone().into_inner();
        let size = size.min(self.limit);
        let scaled = (size * target_ms / took_ms.max(1)).min(2 * size);
        let wanted = self.limit - size + scaled + size * min / self.limit;
        // Quick work says nothing about much more work.
        let proven = self.limit.max(2 * self.peak_size);
        self.limit = wanted.min(proven).clamp(min, max);
    }

    fn is_within_share(&self, flow: F, size: u64) -> bool {
        let own = self.flows.get(&flow);
        let flow_count = self.flows.len() + usize::from(own.is_none());
        own.map_or(0, |own| own.size) + size <= self.limit / flow_count as u64
    }

    fn update(&mut self, flow: F, change: impl FnOnce(&mut Flow)) {
        let own = self.flows.entry(flow).or_default();
        change(own);
        if *own == Flow::default() {
            self.flows.remove(&flow);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// Flows that always have another request, in front of a device that works in order.
    struct Overload {
        window: Window<usize>,
        request_sizes: Vec<u64>,
        /// Flow and time of admission.
        queue: VecDeque<(usize, u64)>,
        /// Bytes that are done of the first request.
        done_size: u64,
        now_ms: u64,
    }

    impl Overload {
        fn new(request_sizes: &[u64]) -> Overload {
            Overload {
                window: Window::new(MB..=1_000 * MB),
                request_sizes: request_sizes.to_vec(),
                queue: VecDeque::new(),
                done_size: 0,
                now_ms: 0,
            }
        }

        /// Returns each flow's finished bytes, and the longest time in flight.
        fn run(&mut self, seconds: u64, megabytes_per_second: u64) -> (Vec<u64>, u64) {
            let mut finished = vec![0; self.request_sizes.len()];
            let mut longest_ms = 0;
            for _ in 0..seconds * 1000 {
                for (flow, size) in self.request_sizes.iter().copied().enumerate() {
                    while self.window.request(flow, size) {
                        self.window.begin(flow, size);
                        self.queue.push_back((flow, self.now_ms));
                    }
                }
                self.now_ms += 1;
                self.done_size += megabytes_per_second * 1000;
                while let Some(&(flow, began_ms)) = self.queue.front()
                    && self.request_sizes[flow] <= self.done_size
                {
                    let size = self.request_sizes[flow];
                    self.queue.pop_front();
                    self.done_size = if self.queue.is_empty() { 0 } else { self.done_size - size };
                    self.window.adapt(size, self.now_ms - began_ms, TARGET_MS);
                    self.window.end(flow, size);
                    finished[flow] += size;
                    longest_ms = longest_ms.max(self.now_ms - began_ms);
                }
            }
            (finished, longest_ms)
        }
    }

    #[test]
    fn device_stays_busy_with_a_short_queue_whatever_its_speed_becomes() {
        let mut overload = Overload::new(&[MB]);
        for speed in [25, 1_000, 100, 10, 500] {
            let (finished, _) = overload.run(10, speed);
            assert!(finished[0] * 100 >= 98 * 10 * speed * MB, "{speed} MB/s: {finished:?}");
            let (_, longest_ms) = overload.run(5, speed);
            // The lower bound and the last request come on top of the target.
            assert!(
                longest_ms <= TARGET_MS * 3 / 2 + 2_000 / speed,
                "{speed} MB/s: {longest_ms} ms"
            );
        }
    }

    #[test]
    fn flows_get_similar_shares_whatever_the_size_of_their_requests() {
        let (finished, _) = Overload::new(&[MB, MB, 100_000, 16_000]).run(20, 50);
        assert!(finished.iter().all(|size| size.abs_diff(250 * MB) < 50 * MB), "{finished:?}");
    }

    #[test]
    fn small_flow_passes_those_that_wait_and_they_keep_their_order() {
        let mut window = Window::new(100..=100);
        assert!(window.request('a', 1_000), "an empty window takes any size");
        window.begin('a', 1_000);
        assert_eq!(['b', 'c', 'a', 'b'].map(|flow| window.request(flow, 60)), [false; 4]);
        assert!(window.request('d', 25));
        assert_eq!(window.due(), None);
        window.end('a', 1_000);
        assert!(!window.request('c', 60));
        assert_eq!(window.due(), Some('b'));
        window.withdraw('b');
        assert!(window.request('c', 60) && window.request('a', 60));
        assert!(window.flows.is_empty() && window.waiting.is_empty());
    }

    #[test]
    fn occasional_request_beyond_its_share_waits_for_few_of_many_bulk_flows() {
        let mut window = Window::new(1..=1);
        window.begin(0, MB);
        let mut in_flight = (0, MB);
        let mut passed_count = 0;
        for turn in 0..1_000 {
            assert!((0..30).all(|flow| !window.request(flow, MB)));
            if turn % 37 == 0 {
                assert!(!window.request(30, MB / 10));
                passed_count = 0;
            }
            window.end(in_flight.0, in_flight.1);
            let next = window.due().unwrap();
            let size = if next == 30 { MB / 10 } else { MB };
            assert!(window.request(next, size));
            window.begin(next, size);
            in_flight = (next, size);
            passed_count += u32::from(window.flows.get(&30).is_some_and(|own| own.is_waiting));
            assert!(passed_count <= 5, "turn {turn}");
        }
    }

    #[test]
    fn light_load_does_not_open_the_window_for_a_later_burst() {
        let mut window = Window::new(MB..=100 * MB);
        for _ in 0..10_000 {
            window.begin((), 10_000);
            window.adapt(10_000, 1, TARGET_MS);
            window.end((), 10_000);
        }
        assert_eq!(window.limit(), MB);
    }
}
