use std::sync::mpsc::{Sender, channel};
use std::task::Wake;

use synod_paxos::NodeId;

use super::*;

struct Connection(u64, Sender<u64>);

impl Wake for Connection {
    fn wake(self: Arc<Self>) {
        self.1.send(self.0).unwrap();
    }
}

fn followed_by(node: u32) -> ReplicaSets {
    ReplicaSets::of(&[NodeId(node)])
}

fn is_admitted(ticket: &mut Ticket) -> bool {
    ticket.poll_admit(Waker::noop()).is_ready()
}

#[test]
fn next_connection_is_woken_by_a_response_a_withdrawal_or_an_admission() {
    let admission = Admission::new(100..=100, || 0);
    let (sender, receiver) = channel();
    let woken = || Vec::from_iter(receiver.try_iter());
    let poll = |ticket: &mut Ticket| {
        let waker = Arc::new(Connection(ticket.connection, sender.clone())).into();
        ticket.poll_admit(&waker).is_ready()
    };
    let [mut first, mut second, mut third, mut fourth] = [(1, 100), (2, 60), (3, 60), (4, 60)]
        .map(|(number, size)| admission.ticket(number, ReplicaSets::default(), size));
    assert!(poll(&mut first) && !poll(&mut second) && !poll(&mut third) && !poll(&mut fourth));
    assert!(woken().is_empty());
    drop(first);
    assert_eq!(woken(), [2]);
    second.withdraw();
    assert_eq!(woken(), [3]);
    assert!(poll(&mut third));
    assert_eq!(woken(), [4]);
}

#[test]
fn undecided_request_holds_up_only_the_connections_of_its_replicas() {
    let admission = Admission::new(100..=100, || 0);
    let mut first = admission.ticket(1, ReplicaSets::default(), 100);
    assert!(is_admitted(&mut first));
    let (unsynced, undecided) = first.begin(followed_by(2));
    let mut same = admission.ticket(2, followed_by(2), 100);
    let mut other = admission.ticket(3, followed_by(3), 100);
    assert!(!is_admitted(&mut same) && !is_admitted(&mut other), "all need the disk");
    drop(unsynced);
    assert!(!is_admitted(&mut same) && is_admitted(&mut other));
    drop((other, undecided));
    assert!(is_admitted(&mut same));
}

#[test]
fn only_written_bytes_open_a_window_and_distance_does_not_close_it() {
    for (written_size, took_ms, round_trip_ms, is_opened) in
        [(100, 1, 0, true), (0, 1, 0, false), (100, 400, 200, true), (100, 2_000, 0, false)]
    {
        let clock = Arc::new(AtomicU64::new(0));
        let now_ms = clock.clone();
        let admission = Admission::new(100..=1_000, move || now_ms.load(Relaxed));
        admission.set_round_trip(round_trip_ms);
        let mut ticket = admission.ticket(1, followed_by(2), 100);
        assert!(is_admitted(&mut ticket));
        let (unsynced, undecided) = ticket.begin(followed_by(2));
        unsynced.note_written(written_size);
        drop(unsynced);
        clock.store(took_ms, Relaxed);
        drop(undecided);
        let limit = admission.state().gate(Resource::Replicas(followed_by(2))).window.limit();
        assert_eq!(limit == 200, is_opened, "{written_size} bytes in {took_ms} ms: {limit}");
    }
}

#[test]
fn sets_of_five_brokers_have_windows_of_their_own() {
    let set =
        |bits: u32| Vec::from_iter((1..=5).filter(|id| bits >> (id - 1) & 1 == 1).map(NodeId));
    let all =
        std::collections::BTreeSet::from_iter((0..32).map(|bits| ReplicaSets::of(&set(bits))));
    assert_eq!(all.len(), 32);
}
