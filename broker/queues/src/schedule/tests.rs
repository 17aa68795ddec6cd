//! The parts that need no cluster. The simulator tests the service as a whole.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_log::batch::Batch;
use synod_log::random::Random;
use synod_replica::partition::lone::Harness;
use synod_replica::partition::{Acks, ScheduleHeaders};
use synod_wire::batch::{BatchBuilder, Batches, Compression, NewRecord, ProducerStamp, Record};
use synod_wire::partition_for_key;
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID};

use super::batches::{Source, Target};
use super::ids::IdHash;
use super::index::{Index, Scanned};
use super::progress::{Bound, Cursor, Delivery, Position, Progress};
use super::reader::{Reader, scan};

const NOW: i64 = 1_800_000_000_000;

fn headers<'a>(pairs: &[(&str, &'a str)]) -> ScheduleHeaders<'a> {
    let mut headers = ScheduleHeaders::default();
    pairs.iter().for_each(|(name, value)| headers.add(name, Some(value.as_bytes())));
    headers
}

#[test]
fn record_is_due_at_the_later_of_its_valid_headers() {
    let due = |pairs| headers(pairs).due_ms(1000);
    assert_eq!(due(&[("other", "5")]), 0);
    assert_eq!(due(&[(DELAY, "1h"), (DELAY, "2s")]), 3000);
    assert_eq!(due(&[(DELIVER_AT, "2000"), (DELAY, "2s")]), 3000);
    assert_eq!(due(&[(DELIVER_AT, "4000"), (DELAY, "2s")]), 4000);
    assert_eq!(due(&[(DELIVER_AT, "soon")]), 0, "what is in the log is not lost");
    assert_eq!(due(&[(DELIVER_AT, "9223372036854775807")]), 1 << 54);
}

#[test]
fn malformed_and_absurd_headers_are_rejected_with_the_reason() {
    for (name, value, reason) in [
        (DELIVER_AT, "2030-01-31T12:00:00", "with a time zone"),
        (DELIVER_AT, "1800000000", "Unix seconds"),
        (DELIVER_AT, "1800000000000000", "10 years"),
        (DELAY, "30", "units"),
        (DELAY, "600w", "10 years"),
        (SCHEDULE_ID, "", "empty"),
    ] {
        let message = headers(&[(name, value)]).check(NOW).unwrap_err();
        assert!(message.contains(name) && message.contains(reason), "{message}");
    }
    assert_eq!(headers(&[(DELIVER_AT, "0"), (DELAY, "500w")]).check(NOW), Ok(()));
}

#[test]
fn record_needs_a_scheduler_unless_it_is_due_and_has_no_id() {
    for (name, value, is_needed) in [
        (DELAY, "1ms", true),
        (DELAY, "soon", true),
        (DELIVER_AT, "2100-01-01T00:00:00Z", true),
        (SCHEDULE_ID, "a", true),
        (DELAY, "0", false),
        (DELIVER_AT, "2001-01-01T00:00:00Z", false),
        ("delay", "1h", false),
    ] {
        assert_eq!(headers(&[(name, value)]).needs_scheduler(NOW), is_needed, "{name}={value}");
    }
}

/// A leader delivers in steps of any size while its clock goes back and forth. A follower that
/// knows only some cursors, and a replica that starts from the last one, agree with a plain map.
#[test]
fn index_has_exactly_the_pending_records_on_every_replica() {
    for seed in 0..20 {
        let mut random = Random::of(seed, 0);
        let (mut leader, mut follower) = (Index::default(), Index::default());
        let (mut log, mut cursor) = (Vec::<Scanned>::new(), Cursor::default());
        let mut pending: BTreeMap<Position, Option<IdHash>> = BTreeMap::new();
        for step in 0..60 {
            let from = log.len();
            for offset in from as u64..from as u64 + random.below(80) {
                let position = Position { due_ms: step * 10 + random.below(300), offset };
                let id = random.chance(50).then(|| IdHash::of(&[random.below(200) as u8]));
                let cancels = id.is_some() && random.chance(20);
                pending.retain(|_, other| id.is_none() || *other != id);
                pending.extend((!cancels).then_some((position, id)));
                // An id may name any earlier record by its position, also one that is delivered.
                let names_one = id.is_some() && !log.is_empty() && random.chance(20);
                let replaces = names_one.then(|| log[random.index(log.len())].position);
                pending.retain(|position, _| Some(*position) != replaces);
                log.push(Scanned { position, id, cancels, replaces });
            }
            let (end, time_ms) = (log.len() as u64, step * 10 + random.below(100));
            leader.extend(&log[from..], end);
            follower.extend(&log[from..], end);
            let count = random.index(60);
            let taken: Vec<_> = leader.due(time_ms).take(count).map(|it| it.0).collect();
            assert!(pending.keys().filter(|it| it.due_ms <= time_ms).take(count).eq(&taken));
            pending.retain(|position, _| !taken.contains(position));
            taken.last().inspect(|&&last| cursor.add(Bound { end, last }));
            cursor.set_start(leader.start());
            leader.advance(&cursor);
            while leader.sweep() {}
            if random.chance(20) {
                follower.advance(&cursor);
            }
        }
        follower.advance(&cursor);
        let mut restarted = Index::default();
        restarted.advance(&cursor);
        restarted.extend(&log, log.len() as u64);
        for index in [leader, follower, restarted] {
            let expected = pending.iter().map(|(position, id)| (*position, id.is_some()));
            assert!(index.due(u64::MAX).eq(expected), "seed {seed}");
            assert_eq!(index.count(), pending.len());
            assert_eq!(Some(index.start()), pending.keys().map(|it| it.offset).min());
        }
    }
}

#[test]
fn pending_record_with_an_id_takes_26_bytes_until_it_is_delivered() {
    const COUNT: u64 = 200_000;
    let record = |offset: u64| Scanned {
        position: Position { due_ms: offset * 7919 % COUNT, offset },
        id: Some(IdHash::of(&offset.to_le_bytes())),
        cancels: false,
        replaces: None,
    };
    let mut index = Index::default();
    index.extend(&(0..COUNT).map(record).collect::<Vec<_>>(), COUNT);
    assert!(index.size() as u64 <= 26 * COUNT, "{}", index.size());
    for left in [COUNT / 2, 0] {
        let last = Position { due_ms: COUNT - left - 1, offset: COUNT };
        index.advance(&Cursor { start: 0, bounds: vec![Bound { end: COUNT, last }] });
        while index.sweep() {}
        let (count, size) = (index.count() as u64, index.size() as u64);
        assert!(count == left && size <= 32 * count, "{size} bytes for {count}");
    }
}

#[test]
fn stored_format_does_not_change() {
    let last = Position { due_ms: 300, offset: 4 };
    let progress = Progress {
        rounds: Default::default(),
        producer_id: 1,
        number: 2,
        cursor: Cursor { start: 3, bounds: vec![Bound { end: 5, last }] },
        outbox: vec![Delivery { number: 2, topic: [9; 16], partition: 6, records: vec![last] }],
    };
    let bytes = [&[1, 2, 2, 3, 1, 5, 172, 2, 4, 1, 2][..], &[9; 16], &[6, 1, 172, 2, 4]].concat();
    // Release 0.2.0 neither writes nor reads the rounds at the end.
    assert_eq!(progress.encode(), [&bytes[..], &[0, 0]].concat());
    assert_eq!(Progress::decode(&bytes), Some(progress));
    assert_eq!(Progress::decode(&[&[2], &bytes[1..]].concat()), None);
}

/// A log of two compressed batches whose 200 records are due in reverse order.
fn source() -> (Source, Vec<Position>) {
    let mut harness = Harness::ready();
    for numbers in [0..100, 100..200] {
        let mut builder = BatchBuilder::new();
        for number in numbers {
            let (key, at) = (format!("key {number}"), Bytes::from((1000 - number).to_string()));
            let headers = [(DELIVER_AT.into(), Some(at)), ("null".into(), None)];
            let (key, value) = (Some(key.as_bytes()), Some(&b"value"[..]));
            builder.append(&NewRecord { timestamp: 1, key, value, headers: &headers }).unwrap();
        }
        let bytes = builder.build(Compression::Zstd, ProducerStamp::NONE).unwrap();
        harness.append(Batch::parse(bytes).unwrap().0, Acks::All);
    }
    harness.quiesce();
    let log = harness.partition.view().log().clone();
    let (scanned, high_watermark) = scan(&log, 0, 200).unwrap();
    let positions = scanned.iter().rev().map(|it| it.position).collect();
    (Source { log, high_watermark, producer_id: 7, time_ms: NOW }, positions)
}

#[test]
fn plan_partitions_by_key_within_the_size_limit_and_can_be_rebuilt() {
    let (source, positions) = source();
    let target =
        Target { topic: [1; 16], partition_count: 3, keyless_partition: 0, max_batch_size: 500 };
    for capacity in [0, 2000, 1 << 20] {
        let (mut reader, mut offered) = (Reader::default(), &positions[..]);
        reader.capacity = capacity;
        let mut delivered: Vec<Record> = Vec::new();
        while !offered.is_empty() {
            let plan = source.plan(&mut reader, offered, target, 1).unwrap();
            offered = &offered[plan.count..];
            for (delivery, bytes) in plan.deliveries {
                assert!(bytes.len() <= 500 && reader.size <= capacity + 200);
                assert_eq!(source.rebuild(&delivery).unwrap().as_ref(), Some(&bytes));
                let batch = Batches::new(bytes).next().unwrap().unwrap();
                for (record, position) in batch.records(0).unwrap().zip(delivery.records) {
                    let (record, key) = (record.unwrap(), format!("key {}", position.offset));
                    assert_eq!(record.key.as_deref(), Some(key.as_bytes()));
                    assert_eq!(delivery.partition, partition_for_key(key.as_bytes(), 3));
                    assert_eq!(
                        (record.timestamp, &record.headers[1]),
                        (NOW, &("null".into(), None))
                    );
                    delivered.push(record);
                }
            }
        }
        assert_eq!(delivered.len(), 200);
    }
}
