//! Workers without a session.

use synod_cluster::reply::Reply;
use synod_groups::groups::partition_state::MAX_STATE_SIZE;
use synod_wire::jobs::Outcome::{self, Accept, Delete, Extend, Reject, Unused};
use synod_wire::jobs::{MAX_LOCK_MS, ReceiptError};

use super::world::{KEY, TARGET, World, dead_letters};
use crate::queues::{Action, Change, Receipt, ReceiptKey, Receive, Receiver, Updated};

impl World {
    pub(super) fn receive(&mut self, id: u64, max_records: u16) -> Vec<Receipt> {
        self.receive_with(id, max_records, false)
    }

    pub(super) fn receive_with(
        &mut self,
        id: u64,
        max_records: u16,
        takes_runs: bool,
    ) -> Vec<Receipt> {
        let new_key = ReceiptKey([id; 2]);
        let receiver = Receiver { id, is_repeated: true, lock_ms: Some(1000), new_key, takes_runs };
        let call =
            Receive { group: "workers".into(), max_records, max_bytes: usize::MAX, receiver };
        let (reply, response) = Reply::channel();
        self.send(call.request(KEY, reply).action);
        let acquired = response.try_recv().unwrap().unwrap();
        let (key, ranges) = (acquired.receipt_key, acquired.ranges.into_iter());
        ranges.flat_map(|it| it.offsets.map(move |at| key.sign(at, it.delivery_count))).collect()
    }

    pub(super) fn update(&mut self, change: Change) -> Updated {
        let (reply, response) = Reply::channel();
        self.send(Action::Update { change, reply });
        response.try_recv().unwrap().unwrap()
    }

    pub(super) fn apply(&mut self, receipt: Receipt, outcome: Outcome) -> Result<(), ReceiptError> {
        self.update(Change::Settle(vec![(receipt, outcome)])).results[0]
    }
}

#[test]
fn repeated_receive_gets_the_same_receipts_from_a_new_leader() {
    let mut world = World::new(|_| {});
    world.produce("-");
    world.produce("--");
    let first = world.receive(1, 2);
    world.fail_over();
    assert_eq!((world.receive(2, 9).len(), world.receive(1, 2)), (1, first));
}

#[test]
fn receipt_is_valid_until_the_next_delivery_or_in_an_ordered_queue_until_its_expiry() {
    for (is_ordered, late) in [(false, Ok(())), (true, Err(ReceiptError::Expired))] {
        let mut world = World::new(|it| it.ordered_by_key = is_ordered);
        world.produce("ab");
        let old = world.receive(1, 2);
        world.pass(1000);
        let new = world.receive(2, 1)[0];
        assert_eq!(world.apply(old[0], Accept), Err(ReceiptError::Superseded));
        assert_eq!(
            world.apply(Receipt { offset: 1, ..old[0] }, Accept),
            Err(ReceiptError::Invalid)
        );
        assert_eq!(world.apply(old[1], Accept), late);
        assert_eq!([world.apply(new, Accept), world.apply(new, Accept)], [Ok(()); 2]);
        assert_eq!(world.apply(new, Extend { lock_ms: None }), Err(ReceiptError::Finished));
    }
}

#[test]
fn backoff_follows_an_expired_lock_unless_it_was_a_visibility_timeout() {
    for (flag, is_extended) in
        [0, Receiver::NO_BACKOFF].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut world = World::new(|it| it.retry_backoff_ms = 9000);
        world.produce("-");
        let receipt = world.receive(1 | flag, 1)[0];
        if is_extended {
            world.apply(receipt, Extend { lock_ms: Some(1000) }).unwrap();
        }
        world.pass(1000);
        if flag == 0 {
            world.pass(8990);
            assert_eq!(world.receive(2, 1), []);
            world.pass(20);
        }
        assert_eq!(world.receive(3, 1)[0].delivery_count, 2);
    }
}

#[test]
fn deletion_takes_an_older_receipt_unless_the_queue_is_ordered() {
    for (is_ordered, result, lag) in [(false, Ok(()), 0), (true, Err(ReceiptError::Superseded), 1)]
    {
        let mut world = World::new(|it| it.ordered_by_key = is_ordered);
        world.produce("a");
        let old = world.receive(1, 1)[0];
        world.pass(1000);
        assert_eq!(world.receive(2, 1)[0].delivery_count, 2);
        assert_eq!(world.apply(old, Delete), result);
        assert_eq!(world.describe().lag, lag);
    }
}

#[test]
fn record_of_an_sqs_queue_can_be_deleted_after_its_last_lock_until_the_next_receive() {
    let mut world = World::new(|it| {
        it.archives_on_receive = true;
        it.delivery_count_limit = 1;
        it.dead_letters = dead_letters(true);
    });
    let target = world.partition.settings.target.take();
    world.produce("--");
    let receipts = world.receive(1, 2);
    world.pass(5000);
    world.fail_over();
    assert_eq!(world.apply(receipts[0], Delete), Ok(()));
    assert_eq!(world.receive(2, 9), []);
    assert_eq!(world.apply(receipts[1], Delete), Err(ReceiptError::Finished));
    world.partition.settings.target = target;
    world.settle();
    assert_eq!(world.dead_offsets(), [1]);
}

#[test]
fn unused_delivery_is_not_counted() {
    let mut world = World::new(|it| it.delivery_count_limit = 1);
    world.produce("-");
    for id in 1..4 {
        let receipt = world.receive(id, 1)[0];
        assert_eq!(receipt.delivery_count, 1);
        assert_eq!(world.apply(receipt, Unused), Ok(()));
    }
}

#[test]
fn receipt_from_before_a_purge_or_a_reset_affects_nothing() {
    let mut world = World::new(|_| {});
    world.produce("--");
    let old = world.receive(1, 1)[0];
    assert_eq!(world.update(Change::Finish(0..u64::MAX)).finished_count, 2);
    world.produce("-");
    assert_eq!((world.apply(old, Accept), world.describe().lag), (Ok(()), 1));
    world.reset(0);
    world.fail_over();
    world.receive(2, 1);
    assert_eq!(world.apply(old, Accept), Err(ReceiptError::Invalid));
}

#[test]
fn error_reaches_the_dead_letter_through_a_failover() {
    let mut world = World::new(|it| it.dead_letters = dead_letters(true));
    world.partition.settings.target = None;
    world.produce("-");
    let receipt = world.receive(1, 1)[0];
    world.apply(receipt, Reject { error: Some("€".repeat(1000)) }).unwrap();
    world.fail_over();
    world.partition.settings.target = Some(TARGET);
    world.send(Action::Resume);
    let reason = ("__dlq.errors.reason".into(), Some("€".repeat(341).into()));
    assert_eq!(world.dead[0].headers.last(), Some(&reason));
}

#[test]
fn state_fits_when_the_most_records_in_flight_have_different_deadlines() {
    let mut world = World::new(|_| {});
    (0..13).for_each(|_| world.produce(&"-".repeat(10_000)));
    let receipts = Vec::from_iter((1..50).flat_map(|id| world.receive(id, 10_000)));
    let size = |it: &World| it.stored.state.as_ref().unwrap().data.len();
    assert_eq!((receipts.len(), size(&world) < 1000), (120_000, true));
    let extend = |it: Receipt| (it, Extend { lock_ms: Some(MAX_LOCK_MS - 100 * it.offset) });
    world.update(Change::Settle(receipts.into_iter().map(extend).collect()));
    assert!(size(&world) < MAX_STATE_SIZE / 2, "{}", size(&world));
}
