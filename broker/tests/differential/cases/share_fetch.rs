//! ShareFetch and ShareAcknowledge: sessions, acquisition and acknowledgements.

use kafka_protocol::messages::share_fetch_request::ForgottenTopic;
use kafka_protocol::messages::{ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse};
use uuid::Uuid;

use crate::differential::run::{Run, error, list};
use crate::support::batch::Batch;
use crate::support::share::{
    ACCEPT, Ack, GAP, REJECT, RELEASE, RENEW, Worker, acquired, configure,
};
use crate::support::wire::{produce_request, text};

const UNKNOWN_ID: Uuid = Uuid::from_u128(0x5eed);

pub(super) fn run(run: &mut Run) {
    let queue = Queue::new(run, "share-sessions", &[], &[]);
    names(run, &queue);
    epochs(run, &queue);
    partitions(run, &queue);
    malformed_acknowledgements(run);
    ownership(run);
    closing(run);
    limits(run);
    renewal(run);
}

/// A topic of one partition, and a group with the same name.
struct Queue(String);

impl Queue {
    /// The topic has one batch of each of these sizes.
    fn new(run: &Run, name: &str, batches: &[usize], configs: &[(&str, &str)]) -> Queue {
        let queue = Queue(run.create(name, 1, &[]));
        configure(&mut run.connect(), &queue.0, configs);
        for size in batches {
            let batch = Batch::of(&vec!["job"; *size]).encode();
            run.connect().call(9, &produce_request(&queue.0, 0, -1, batch));
        }
        Worker::join(run.address(), &queue.0, &queue.0);
        queue
    }

    /// Partition leaders do not check membership, so this one does not join.
    fn worker(&self, run: &Run) -> Worker {
        Worker::new(run.connect(), &self.0, &self.0)
    }

    /// A worker with an open session.
    fn opened(&self, run: &Run) -> Worker {
        let mut worker = self.worker(run);
        let request = worker.fetch_request(&[]);
        assert_eq!(worker.connection.call(1, &request).error_code, 0);
        worker
    }
}

/// Partitions with nothing to report are left out, since a broker need not list them.
fn fetched(response: &ShareFetchResponse) -> String {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let failed: Vec<_> =
        partitions.filter(|it| (it.error_code, it.acknowledge_error_code) != (0, 0)).collect();
    let failed = list(&failed, |it| {
        let (fetch, ack) = (error(it.error_code), error(it.acknowledge_error_code));
        format!("{} fetch {fetch} ack {ack}", it.partition_index)
    });
    let (code, lock_ms) = (error(response.error_code), response.acquisition_lock_timeout_ms);
    format!("{code} lock {lock_ms} failed {failed} acquired {:?}", acquired(response))
}

fn acknowledged(response: &ShareAcknowledgeResponse) -> String {
    let partitions: Vec<_> = response.responses.iter().flat_map(|it| &it.partitions).collect();
    let shown = list(&partitions, |it| format!("{} {}", it.partition_index, error(it.error_code)));
    format!("{} {shown}", error(response.error_code))
}

/// Notes the response to the worker's next ShareFetch, after `change`.
fn fetch(
    run: &mut Run,
    case: &str,
    worker: &mut Worker,
    acks: &[Ack<'_>],
    change: impl FnOnce(ShareFetchRequest) -> ShareFetchRequest,
) {
    let request = change(worker.fetch_request(acks));
    let response = run.ask(&mut worker.connection, 1, &request);
    run.note(&format!("share fetch, {case}"), response.map(|it| fetched(&it)));
}

fn ack(run: &mut Run, case: &str, worker: &mut Worker, acks: &[Ack<'_>]) {
    let request = worker.ack_request(acks);
    let response = run.ask(&mut worker.connection, 1, &request);
    run.note(&format!("share acknowledge, {case}"), response.map(|it| acknowledged(&it)));
}

fn same(request: ShareFetchRequest) -> ShareFetchRequest {
    request
}

/// For a request that will get records.
fn waiting(request: ShareFetchRequest) -> ShareFetchRequest {
    request.with_max_wait_ms(20_000)
}

fn names(run: &mut Run, queue: &Queue) {
    let (longest, long) = ("m".repeat(36), "m".repeat(37));
    for (case, member) in [("empty", ""), ("36 characters", &longest), ("37 characters", &long)] {
        let worker = &mut Worker { member: member.to_owned(), ..queue.worker(run) };
        fetch(run, &format!("member id {case}"), worker, &[], same);
        ack(run, &format!("member id {case}"), worker, &[]);
    }
    fetch(run, "null member id", &mut queue.worker(run), &[], |it| it.with_member_id(None));
    fetch(run, "null group", &mut queue.worker(run), &[], |it| it.with_group_id(None));
    fetch(run, "empty group", &mut queue.worker(run), &[], |it| {
        it.with_group_id(Some(text("").into())).with_topics(Vec::new())
    });
}

fn epochs(run: &mut Run, queue: &Queue) {
    for epoch in [-2, -1, 0, 1] {
        let case = format!("epoch {epoch} without a session");
        fetch(run, &case, &mut Worker { epoch, ..queue.worker(run) }, &[], same);
        ack(run, &case, &mut Worker { epoch, ..queue.worker(run) }, &[]);
    }
    for epoch in [-2, -1, 0, 1, 2] {
        let case = format!("epoch {epoch} where 1 is next");
        let worker = &mut Worker { epoch, ..queue.opened(run) };
        fetch(run, &case, worker, &[], same);
        worker.epoch = 1;
        fetch(run, &format!("epoch 1 after {case}"), worker, &[], same);
        let worker = &mut Worker { epoch, ..queue.opened(run) };
        ack(run, &case, worker, &[]);
        worker.epoch = 1;
        ack(run, &format!("epoch 1 after {case}"), worker, &[]);
    }
    fetch(run, "epoch 0 with acknowledgements", &mut queue.worker(run), &[(0, 0, ACCEPT)], same);
    let first = queue.opened(run);
    let second = &mut Worker { member: first.member.clone(), epoch: 1, ..queue.worker(run) };
    fetch(run, "session of another connection", second, &[], same);
}

fn partitions(run: &mut Run, queue: &Queue) {
    let worker = &mut Worker { topic: UNKNOWN_ID, ..queue.opened(run) };
    ack(run, "unknown topic", worker, &[(0, 0, ACCEPT)]);
    fetch(run, "unknown topic", worker, &[(0, 0, ACCEPT)], same);
    for (case, partition) in [("unknown partition", 7), ("negative partition", -1)] {
        let worker = &mut Worker { partition, ..queue.worker(run) };
        fetch(run, case, worker, &[], same);
        fetch(run, &format!("{case}, implied"), worker, &[], |it| it.with_topics(Vec::new()));
        fetch(run, &format!("{case}, acknowledged"), worker, &[(0, 0, ACCEPT)], same);
        ack(run, case, worker, &[(0, 0, ACCEPT)]);
        let forgotten = ForgottenTopic::default()
            .with_topic_id(worker.topic)
            .with_partitions(vec![worker.partition]);
        fetch(run, &format!("{case}, forgotten"), worker, &[], |it| {
            it.with_topics(Vec::new()).with_forgotten_topics_data(vec![forgotten])
        });
    }
    fetch(run, "no topics", &mut queue.worker(run), &[], |it| it.with_topics(Vec::new()));
    ack(run, "nothing was fetched", &mut queue.opened(run), &[(0, 0, ACCEPT)]);
}

fn malformed_acknowledgements(run: &mut Run) {
    let queue = Queue::new(run, "share-malformed", &[10], &[]);
    let worker = &mut queue.worker(run);
    fetch(run, "first delivery", worker, &[], waiting);
    let cases: [(&str, &[Ack<'_>]); 11] = [
        ("first offset above last", &[(3, 2, ACCEPT)]),
        ("unordered batches", &[(4, 5, ACCEPT), (0, 1, ACCEPT)]),
        ("overlapping batches", &[(0, 3, ACCEPT), (2, 5, ACCEPT)]),
        ("no type", &[(0, 1, &[])]),
        ("too few types", &[(0, 2, &[1, 1])]),
        ("too many types", &[(0, 1, &[1, 1, 1])]),
        ("type -1", &[(0, 1, &[-1])]),
        ("type 5", &[(0, 1, &[5])]),
        ("renew in version 1", &[(0, 1, RENEW)]),
        ("offsets that were never fetched", &[(20, 21, ACCEPT)]),
        ("up to the largest offset", &[(0, i64::MAX, ACCEPT)]),
    ];
    for (case, acks) in cases {
        ack(run, case, worker, acks);
        fetch(run, case, worker, acks, same);
    }
    ack(run, "batches that share an offset", worker, &[(0, 3, ACCEPT), (3, 5, ACCEPT)]);
    ack(run, "negative offsets", worker, &[(-5, -2, ACCEPT)]);
    ack(run, "after all that was rejected", worker, &[(0, 9, ACCEPT)]);
}

fn ownership(run: &mut Run) {
    let queue = Queue::new(run, "share-ownership", &[10], &[]);
    let owner = &mut queue.worker(run);
    owner.take(500);
    let other = &mut queue.worker(run);
    fetch(run, "records held by another member", other, &[], same);
    ack(run, "another member's records", other, &[(0, 9, ACCEPT)]);
    fetch(run, "acknowledging another member's records", other, &[(0, 9, ACCEPT)], same);
    ack(run, "one record in the middle", owner, &[(5, 5, ACCEPT)]);
    ack(run, "repeated", owner, &[(5, 5, ACCEPT)]);
    ack(run, "partly repeated", owner, &[(0, 1, RELEASE), (4, 6, ACCEPT)]);
    ack(run, "a type for each offset", owner, &[(0, 4, &[1, 3, 0, 2, 2])]);
    ack(run, "repeated below the start offset", owner, &[(0, 1, ACCEPT)]);
    ack(run, "after a release", owner, &[(3, 3, ACCEPT)]);
    fetch(run, "released records", other, &[], waiting);
    ack(run, "late, after another member acquired them", owner, &[(3, 4, ACCEPT)]);
    ack(run, "reject and gap", owner, &[(6, 6, REJECT), (7, 7, GAP), (8, 9, ACCEPT)]);
    fetch(run, "releasing and acquiring in one request", other, &[(3, 4, &[2, 1])], waiting);
    for count in 4..=5 {
        fetch(run, &format!("delivery {count}"), other, &[(3, 3, RELEASE)], waiting);
    }
    fetch(run, "beyond the delivery limit", other, &[(3, 3, RELEASE)], same);
}

fn closing(run: &mut Run) {
    let queue = Queue::new(run, "share-closing", &[4], &[]);
    let first = &mut queue.worker(run);
    first.take(500);
    first.epoch = 0;
    fetch(run, "a new session of a member that holds records", first, &[], same);
    first.epoch = -1;
    fetch(run, "closing with acknowledgements", first, &[(0, 0, ACCEPT)], same);
    let mut second = queue.worker(run);
    fetch(run, "records of a closed session", &mut second, &[], waiting);
    ack(run, "before the connection is lost", &mut second, &[(1, 2, ACCEPT)]);
    drop(second);
    let third = &mut queue.worker(run);
    fetch(run, "records of a lost connection", third, &[], waiting);
    third.epoch = -1;
    ack(run, "closing", third, &[]);
    fetch(run, "records of a session closed by ShareAcknowledge", first, &[], waiting);
}

fn limits(run: &mut Run) {
    let queue = Queue::new(run, "share-limits", &[3; 8], &[]);
    let worker = &mut queue.worker(run);
    fetch(run, "max records 1", worker, &[], |it| waiting(it).with_max_records(1));
    fetch(run, "max records 3", worker, &[], |it| waiting(it).with_max_records(3));
    fetch(run, "max records 4", worker, &[], |it| waiting(it).with_max_records(4));
    fetch(run, "max bytes 1", worker, &[], |it| waiting(it).with_max_bytes(1));
    fetch(run, "max records 0", worker, &[], |it| it.with_max_records(0));
    fetch(run, "max records -1", worker, &[], |it| it.with_max_records(-1));
    for (case, mode, count) in [("record limit 2", 1, 2), ("record limit 3", 1, 3)] {
        let request = worker.poll_request(&[]).with_max_records(count);
        let response = worker.fetch_v2(&request, mode, false);
        run.note(&format!("share fetch v2, {case}"), Ok(fetched(&response)));
    }
    fetch(run, "max bytes 0", worker, &[], |it| it.with_max_bytes(0));
    fetch(run, "negative wait", worker, &[], |it| it.with_max_wait_ms(-1));
    let request = worker.fetch_request(&[]);
    run.note("share fetch v2, acquire mode 2", Ok(fetched(&worker.fetch_v2(&request, 2, false))));
}

fn renewal(run: &mut Run) {
    let queue = Queue::new(run, "share-renewal", &[2, 2], &[]);
    let worker = &mut queue.worker(run);
    worker.take(1);
    let cases: [(&str, bool, &[Ack<'_>]); 4] = [
        ("renew", true, &[(0, 1, RENEW)]),
        ("renew without the flag", false, &[(0, 1, RENEW)]),
        ("renew of records never fetched", true, &[(2, 3, RENEW)]),
        ("the flag without acknowledgements", true, &[]),
    ];
    for (case, is_renew, acks) in cases {
        let request = worker.ack_request(acks);
        let (response, lock_ms) = worker.ack_v2(&request, is_renew);
        let shown = format!("{} lock {lock_ms}", acknowledged(&response));
        run.note(&format!("share acknowledge v2, {case}"), Ok(shown));
        let request = worker.fetch_request(acks).with_min_bytes(0).with_max_bytes(0);
        let response = worker.fetch_v2(&request.with_max_records(0), 0, is_renew);
        run.note(&format!("share fetch v2, {case}"), Ok(fetched(&response)));
    }
    let request = worker.fetch_request(&[(0, 1, RENEW)]);
    let response = worker.fetch_v2(&request, 0, true);
    run.note("share fetch v2, renew with limits", Ok(fetched(&response)));
    ack(run, "the next epoch after a renew with limits", worker, &[(0, 1, ACCEPT)]);

    let queue =
        Queue::new(run, "share-no-renewal", &[1], &[("share.renew.acknowledge.enable", "false")]);
    let worker = &mut queue.worker(run);
    worker.take(1);
    let request = worker.ack_request(&[(0, 0, RENEW)]);
    let shown = acknowledged(&worker.ack_v2(&request, true).0);
    run.note("share acknowledge v2, renew is disabled", Ok(shown));
}
