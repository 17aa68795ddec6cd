//! Commits of a record stream: with out-of-order processing, while the stream is idle, and across
//! rebalances.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, TryStreamExt};
use synod_client::consumer::{
    Committer, Consumer, ConsumerConfig, ConsumerRecord, GroupConfig, RecordStream, Start,
};
use synod_client::wire::{ApiKey, ErrorCode};
use synod_client::{Compression, Error};
use tokio::sync::Barrier;
use tokio::time::timeout;

use super::{Fault, Group, Stage, TIMEOUT};
use crate::consumer::{BATCH, batch};
use crate::fake::Fake;
use crate::world::World;

/// A stream of one batch, with its committer and fake brokers.
struct Read {
    group: Arc<Mutex<Group>>,
    stream: RecordStream,
    committer: Committer,
    _brokers: Vec<Fake>,
}

impl Read {
    async fn start(auto_commit: Option<Duration>) -> Self {
        let settings = GroupConfig::new("g")
            .heartbeat_interval(Duration::from_millis(10))
            .auto_commit(auto_commit);
        let Stage { group, consumer, _brokers } = Stage::start_as(settings, []).await;
        group.lock().unwrap().records = BATCH;
        let stream = consumer.into_stream();
        let committer = stream.committer();
        Self { group, stream, committer, _brokers }
    }

    async fn next(&mut self) -> ConsumerRecord {
        let next = timeout(TIMEOUT, self.stream.try_next()).await;
        next.expect("a record in time").unwrap().expect("the stream goes on")
    }

    async fn all(&mut self) -> Vec<ConsumerRecord> {
        let mut records = Vec::new();
        while records.len() < BATCH as usize {
            records.push(self.next().await);
        }
        records
    }

    async fn commit(&self, record: &ConsumerRecord) -> Result<(), Error> {
        timeout(TIMEOUT, self.committer.commit(record)).await.expect("an answer in time")
    }

    fn committed(&self) -> Vec<i64> {
        self.group.lock().unwrap().committed.clone()
    }
}

/// Polls the idle stream until `offset` is committed.
async fn until_committed(group: &Mutex<Group>, stream: &mut RecordStream, offset: i64) {
    let committed = async {
        while group.lock().unwrap().committed.last() != Some(&offset) {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        record = stream.next() => panic!("nothing more to read: {record:?}"),
        done = timeout(TIMEOUT, committed) => done.expect("committed in time"),
    }
}

#[tokio::test]
async fn offset_is_committed_once_all_earlier_records_are_processed() {
    let mut read = Read::start(None).await;
    let records = read.all().await;
    for (ended, expected) in [(2, 0), (0, 1), (4, 1), (1, 3), (3, 5)] {
        read.commit(&records[ended]).await.unwrap();
        assert_eq!(read.committed().last(), Some(&expected), "after {ended}");
    }
    assert_eq!(read.committed(), [0, 1, 3, 5], "nothing is committed twice");
}

#[tokio::test]
async fn concurrent_processing_never_commits_an_unprocessed_record() {
    let mut read = Read::start(None).await;
    let all_begun = Barrier::new(BATCH as usize);
    let (committer, group) = (&read.committer, &read.group);
    let open = &Mutex::new((0..BATCH).collect::<Vec<_>>());
    let records = (&mut read.stream).take(BATCH as usize);
    let done = records.try_for_each_concurrent(None, |record| {
        let all_begun = &all_begun;
        async move {
            all_begun.wait().await;
            for _ in record.offset..BATCH {
                tokio::task::yield_now().await;
            }
            open.lock().unwrap().retain(|offset| *offset != record.offset);
            committer.commit(&record).await?;
            let first = open.lock().unwrap().first().copied().unwrap_or(BATCH);
            assert!(group.lock().unwrap().committed.iter().all(|offset| *offset <= first));
            Ok(())
        }
    });
    timeout(TIMEOUT, done).await.expect("in time").unwrap();
    assert_eq!(read.committed().last(), Some(&BATCH));
}

#[tokio::test]
async fn commit_is_not_blocked_by_a_pending_read_or_an_unpolled_commit() {
    let mut read = Read::start(None).await;
    let records = read.all().await;
    let mut next = read.stream.next();
    assert!((&mut next).now_or_never().is_none(), "there is no further record");
    let mut forgotten = Box::pin(read.committer.commit(&records[0]));
    assert!((&mut forgotten).now_or_never().is_none(), "it is in flight");
    let second = timeout(TIMEOUT, read.committer.commit(&records[1])).await;
    second.expect("an answer in time").unwrap();
    assert_eq!(read.group.lock().unwrap().committed.last(), Some(&2));
    forgotten.await.unwrap();
}

#[tokio::test]
async fn commit_fails_with_closed_after_the_stream_is_dropped() {
    for has_committed in [false, true] {
        let mut read = Read::start(None).await;
        let records = read.all().await;
        if has_committed {
            read.commit(&records[0]).await.unwrap();
        }
        let Read { group, stream, committer, _brokers } = read;
        drop(stream);
        committer.mark_processed(&records[1]);
        let refused = timeout(TIMEOUT, committer.commit(&records[1])).await.expect("in time");
        assert!(matches!(refused, Err(Error::Closed)), "{refused:?}");
        assert_eq!(group.lock().unwrap().committed, [1][..usize::from(has_committed)]);
    }
}

#[tokio::test]
async fn rejected_commit_is_covered_by_the_next_one() {
    let mut read = Read::start(None).await;
    let records = read.all().await;
    let codes = [
        ErrorCode::REBALANCE_IN_PROGRESS,
        ErrorCode::ILLEGAL_GENERATION,
        ErrorCode::UNKNOWN_MEMBER_ID,
    ];
    for (record, code) in records.iter().zip(codes) {
        read.group.lock().unwrap().faults.push_back((ApiKey::OFFSET_COMMIT, Fault::Error(code)));
        let refused = read.commit(record).await.unwrap_err();
        assert_eq!(refused.code(), Some(code));
    }
    read.commit(&records[3]).await.unwrap();
    assert_eq!(read.committed(), [4]);
}

#[tokio::test]
async fn records_of_a_revoked_partition_are_redelivered_instead_of_committed() {
    let mut read = Read::start(None).await;
    let records = read.all().await;
    read.commit(&records[0]).await.unwrap();
    let rebalance = (ApiKey::HEARTBEAT, Fault::Error(ErrorCode::REBALANCE_IN_PROGRESS));
    read.group.lock().unwrap().faults.push_back(rebalance);
    let again = read.next().await;
    assert_eq!((again.offset, read.group.lock().unwrap().generation), (1, 2));
    let refused = read.commit(&records[4]).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::ILLEGAL_GENERATION), "{refused}");
    assert!(refused.to_string().contains("t-0"), "{refused}");
    assert_eq!(read.committed(), [1]);
    read.commit(&again).await.unwrap();
    assert_eq!(read.committed(), [1, 2]);
}

#[tokio::test]
async fn automatic_commits_cover_only_processed_records() {
    let mut read = Read::start(Some(Duration::from_millis(1))).await;
    let records = read.all().await;
    read.committer.mark_processed(&records[1]);
    until_committed(&read.group, &mut read.stream, 0).await;
    read.committer.mark_processed(&records[0]);
    until_committed(&read.group, &mut read.stream, 2).await;
    read.committer.mark_processed(&records[2]);
    until_committed(&read.group, &mut read.stream, 3).await;
    assert!(read.committed().is_sorted());
}

#[tokio::test]
async fn stream_without_a_committer_commits_all_delivered_records() {
    let settings = GroupConfig::new("g").auto_commit(Some(Duration::from_millis(1)));
    let Stage { group, consumer, _brokers } = Stage::start_as(settings, []).await;
    group.lock().unwrap().records = BATCH;
    let mut stream = consumer.into_stream();
    for offset in 0..BATCH {
        let next = timeout(TIMEOUT, stream.try_next()).await.expect("in time");
        assert_eq!(next.unwrap().map(|record| record.offset), Some(offset));
    }
    until_committed(&group, &mut stream, BATCH).await;
}

#[tokio::test]
async fn stream_and_committer_work_from_other_tasks() {
    let mut read = Read::start(None).await;
    let committer = read.committer.clone();
    let reader = tokio::spawn(async move {
        let records = read.all().await;
        let each = records.into_iter().map(|record| {
            let committer = committer.clone();
            tokio::spawn(async move { committer.commit(&record).await })
        });
        for committed in each.collect::<Vec<_>>() {
            committed.await.unwrap().unwrap();
        }
        read.committed()
    });
    let committed = timeout(TIMEOUT, reader).await.expect("in time").unwrap();
    assert_eq!(committed.last(), Some(&BATCH));
}

#[tokio::test]
async fn commit_without_a_group_is_a_config_error() {
    let world = World::start(1, 1, 1).await;
    world.state().partitions[0].append(batch(0, Compression::None)).unwrap();
    let mut consumer = Consumer::new(world.cluster().await, ConsumerConfig::default()).unwrap();
    consumer.assign_topic("t", Start::Beginning).await.unwrap();
    let mut stream = consumer.into_stream();
    let committer = stream.committer();
    let record = stream.try_next().await.unwrap().unwrap();
    let refused = committer.commit(&record).await;
    assert!(matches!(refused, Err(Error::Config(_))), "{refused:?}");
}
