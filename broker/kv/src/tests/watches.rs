//! Watch behaviour that the simulator does not exercise or cannot assert.

use std::task::Waker;

use synod_etcd::messages::{DeleteRangeResponse, WatchCreateRequest, WatchResponse};

use super::*;
use crate::ChangesRequest;
use crate::watch::{Step, StreamId, Watches};

/// A stream with one watch of all keys.
struct Watcher(Watches, StreamId);

impl Watcher {
    fn new(leader: &mut Leader, request: WatchCreateRequest) -> Watcher {
        let mut watches = Watches::default();
        let stream = watches.open(Waker::noop().clone());
        let request = WatchCreateRequest { range_end: KeyRange::ALL.end, ..request };
        watches.create(stream, &request, &leader.ask(ChangesRequest::default()).unwrap());
        Watcher(watches, stream)
    }

    fn told(&mut self, leader: &mut Leader) -> Vec<WatchResponse> {
        let Watcher(watches, stream) = self;
        while let Some(request) = watches.feed().filter(|it| it.from <= leader.store().revision()) {
            watches.handle_feed(leader.ask(request).unwrap());
        }
        let mut told = Vec::new();
        while let Some(step) = watches.poll(*stream) {
            told.extend(match step {
                Step::Send(responses) => responses,
                Step::Read(id, it) => watches.handle_read(*stream, id, leader.ask(it).unwrap()),
            });
        }
        told
    }
}

#[test]
fn compaction_ends_only_a_watch_that_is_seconds_behind() {
    let mut leader = Leader::new();
    let mut watcher = Watcher::new(&mut leader, WatchCreateRequest::default());
    for (revision, seconds, expected) in [(4, 1, (3, 0)), (7, 2, (0, 7))] {
        (0..3).for_each(|_| leader.put("k", 0, 0).unwrap());
        leader.compact(revision);
        leader.pass(seconds);
        let told = watcher.told(&mut leader).remove(0);
        assert_eq!((told.events.len(), told.compact_revision), expected);
    }
    assert_eq!(watcher.0.feed(), None);
}

#[test]
fn revision_is_fragmented_only_on_request() {
    let mut leader = Leader::new();
    (0..3).for_each(|key| leader.put(&key.to_string(), 600_000, 0).unwrap());
    leader.ask::<DeleteRangeResponse>(delete("")).unwrap();
    for (fragment, expected) in [(false, vec![(3, false)]), (true, vec![(2, true), (1, false)])] {
        let request =
            WatchCreateRequest { start_revision: 5, prev_kv: true, fragment, ..Default::default() };
        let told = Watcher::new(&mut leader, request).told(&mut leader);
        assert_eq!(Vec::from_iter(told.iter().map(|it| (it.events.len(), it.fragment))), expected);
    }
}

#[test]
fn oversized_previous_values_cancel_only_the_watch_that_requests_them() {
    let mut leader = Leader::new();
    (0..64).for_each(|key| leader.put(&key.to_string(), 1 << 20, 0).unwrap());
    let watchers = [false, true].map(|prev_kv| {
        Watcher::new(&mut leader, WatchCreateRequest { prev_kv, ..Default::default() })
    });
    leader.ask::<DeleteRangeResponse>(delete("")).unwrap();
    let told = watchers.map(|mut watcher| watcher.told(&mut leader).remove(0));
    assert_eq!(told.map(|it| (it.events.len(), it.canceled)), [(64, false), (0, true)]);
}

#[test]
fn progress_follows_the_events_that_it_covers() {
    let mut leader = Leader::new();
    let request = WatchCreateRequest { progress_notify: true, ..Default::default() };
    let mut watcher = Watcher::new(&mut leader, request);
    let brief = |told: Vec<WatchResponse>| {
        Vec::from_iter(told.iter().map(|it| (it.watch_id, it.header.revision, it.events.len())))
    };
    watcher.0.request_progress(watcher.1, 2);
    assert_eq!(brief(watcher.told(&mut leader)), []);
    leader.put("k", 0, 0).unwrap();
    assert_eq!(brief(watcher.told(&mut leader)), [(0, 2, 1), (-1, 2, 0)]);
    assert_eq!(brief(watcher.0.notify_progress(watcher.1)), [], "it was not idle");
    assert_eq!(brief(watcher.0.notify_progress(watcher.1)), [(0, 2, 0)]);
}

#[test]
fn watches_over_the_memory_limit_are_rejected_until_one_ends() {
    let mut leader = Leader::new();
    let Watcher(mut watches, stream) = Watcher::new(&mut leader, WatchCreateRequest::default());
    let store = leader.ask(ChangesRequest::default()).unwrap();
    let large = WatchCreateRequest { key: vec![b'k'; 1 << 20].into(), ..Default::default() };
    let create = |watches: &mut Watches| watches.create(stream, &large, &store).remove(0);
    assert!((0..127).all(|_| !create(&mut watches).canceled));
    assert_eq!(create(&mut watches).cancel_reason, Error::TOO_MANY_WATCHES.message);
    watches.cancel(stream, 1).unwrap();
    assert!(!create(&mut watches).canceled);
}
