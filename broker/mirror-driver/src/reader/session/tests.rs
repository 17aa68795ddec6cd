use std::sync::mpsc::Receiver;

use synod_log::batch::Batch;
use synod_wire::messages::fetch::FetchableTopicResponse;

use super::*;

const ID: [u8; 16] = [7; 16];

fn add(
    session: &mut Session,
    index: u32,
    offset: u64,
    now: Instant,
) -> Receiver<Result<Fetched, Fault>> {
    let (reply, response) = Reply::channel();
    let fetch = Fetch { topic_id: TopicId::new(ID).unwrap(), leader_epoch: 3, offset, reply };
    session.add(("t".into(), index), fetch, now);
    response
}

/// Responds for partitions with these high watermarks; those above 0 have a batch from 0 on.
fn respond(session: &mut Session, session_id: i32, ends: &[(i32, u64)], times: (Instant, Instant)) {
    let data = |&(partition_index, end): &(i32, u64)| PartitionData {
        partition_index,
        high_watermark: end.cast_signed(),
        records: match end {
            0 => Default::default(),
            _ => Batch::gap(&(0..end), 3).to_bytes().into(),
        },
        ..PartitionData::default()
    };
    let partitions = ends.iter().map(data).collect();
    let topic = FetchableTopicResponse { topic_id: Uuid(ID), partitions, ..Default::default() };
    let response = FetchResponse { session_id, responses: vec![topic], ..Default::default() };
    session.handle_response(response, &(Arc::new(()) as _), times).unwrap();
}

/// The partitions that the next request names and forgets, and whether it waits.
fn next(session: &mut Session, now: Instant) -> (Vec<i32>, Vec<i32>, bool) {
    let request = session.request(1000, now);
    let told = request.topics.iter().flat_map(|it| &it.partitions).map(|it| it.partition);
    let forgotten = request.forgotten_topics_data.iter().flat_map(|it| it.partitions.clone());
    (told.collect(), forgotten.collect(), request.max_wait_ms > 0)
}

#[test]
fn a_partition_is_not_fetched_while_it_appends_and_an_idle_one_keeps_its_place() {
    let (mut session, now) = (Session::default(), Instant::now());
    let (busy, idle) = (add(&mut session, 0, 0, now), add(&mut session, 1, 0, now));
    assert_eq!(next(&mut session, now), (vec![0, 1], vec![], true));
    respond(&mut session, 9, &[(0, 5), (1, 0)], (now, now));
    assert_eq!(busy.try_recv().unwrap().unwrap().batches.len(), 1);
    assert!(idle.try_recv().is_err() && !session.is_ready());
    assert_eq!(next(&mut session, now), (vec![], vec![0], false));
    respond(&mut session, 9, &[], (now, now + IDLE));
    assert_eq!(idle.try_recv().unwrap().unwrap().high_watermark, 0);
    let _busy = add(&mut session, 0, 5, now + IDLE);
    assert_eq!(next(&mut session, now + IDLE), (vec![0], vec![], false));
    assert_eq!(next(&mut session, now + IDLE + GONE), (vec![], vec![1], true));
}

#[test]
fn records_for_an_earlier_offset_are_not_delivered() {
    let (mut session, now) = (Session::default(), Instant::now());
    let _replaced = add(&mut session, 0, 0, now);
    next(&mut session, now);
    let later = add(&mut session, 0, 2, now);
    respond(&mut session, 9, &[(0, 5)], (now, now + IDLE));
    assert!(later.try_recv().is_err());
    assert_eq!(next(&mut session, now), (vec![0], vec![], true));
}

#[test]
fn a_source_without_sessions_is_told_all_partitions_each_time() {
    let (mut session, now) = (Session::default(), Instant::now());
    let _waiting = add(&mut session, 0, 0, now);
    for _ in 0..2 {
        assert_eq!(next(&mut session, now), (vec![0], vec![], true));
        respond(&mut session, 0, &[(0, 0)], (now, now));
    }
}

#[test]
fn source_that_returns_none_of_its_records_gets_time_to_read_them() {
    let (mut session, now) = (Session::default(), Instant::now());
    let _waiting = add(&mut session, 0, 0, now);
    assert_eq!(session.request(1000, now).max_wait_ms, WAIT_MS);
    let partitions = vec![PartitionData { high_watermark: 9, ..PartitionData::default() }];
    let topic = FetchableTopicResponse { topic_id: Uuid(ID), partitions, ..Default::default() };
    let response = FetchResponse { responses: vec![topic], ..Default::default() };
    session.handle_response(response, &(Arc::new(()) as _), (now, now)).unwrap();
    assert_eq!(session.request(1000, now).max_wait_ms, BACKLOG_WAIT_MS);
}

#[test]
fn topic_without_an_id_is_fetched_by_name() {
    let (mut session, now) = (Session::default(), Instant::now());
    let _waiting = add(&mut session, 0, 0, now);
    assert_eq!(session.version(), 13);
    let topic_id = TopicId::of(synod_log::key::PartitionKey { topic: [0; 16], partition: 0 });
    session.add(
        ("old".into(), 0),
        Fetch { topic_id, leader_epoch: 0, offset: 0, reply: Reply::new(drop) },
        now,
    );
    assert_eq!(session.version(), 12);
}
