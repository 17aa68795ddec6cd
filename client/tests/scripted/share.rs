//! The share consumer against brokers that lose sessions, connections and leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use synod_client::Cluster;
use synod_client::consumer::Acknowledgement::Accept;
use synod_client::consumer::{AcknowledgementMode, ShareConfig, ShareConsumer, ShareRecord};
use synod_client::wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use synod_client::wire::messages::find_coordinator::{Coordinator, FindCoordinatorResponse};
use synod_client::wire::messages::share_acknowledge::{
    self, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use synod_client::wire::messages::share_fetch::{
    AcquiredRecords, FetchTopic, PartitionData, ShareFetchRequest, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use synod_client::wire::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use synod_client::wire::{ApiKey, ErrorCode, Uuid};
use tokio::time::timeout;

use crate::fake::{Call, Fake, Reply, basics, config};

/// Time limit that detects a hang.
const WAIT: Duration = Duration::from_secs(20);

/// Three brokers and topic `t`. Records are named by partition and offset.
#[derive(Default)]
struct Model {
    addresses: Vec<SocketAddr>,
    leaders: Vec<i32>,
    available: BTreeSet<(i32, i64)>,
    acquired: BTreeSet<(i32, i64)>,
    accepted: BTreeSet<(i32, i64)>,
    most_acquired: usize,
    /// The next epoch and the partitions, by broker.
    sessions: BTreeMap<i32, (i32, BTreeSet<i32>)>,
    /// The broker that does not respond.
    silent: i32,
    /// The error for the next share request; `NONE` closes the connection.
    fault: Option<ErrorCode>,
    heartbeat_error: Option<ErrorCode>,
    join_count: usize,
    piggybacked_count: usize,
}

pub(crate) fn coordinator(call: &Call) -> Reply {
    let coordinators = vec![Coordinator { node_id: 1, ..Coordinator::default() }];
    call.answer(&FindCoordinatorResponse { coordinators, ..Default::default() })
}

fn batch(offset: i64) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.append(&NewRecord::default()).unwrap();
    let stamp = ProducerStamp { producer_id: -1, producer_epoch: -1, base_sequence: -1 };
    let mut bytes = builder.build(Compression::None, stamp).unwrap().to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes.into()
}

impl Model {
    fn respond(&mut self, broker: i32, call: &Call) -> Reply {
        match call.key {
            _ if broker == self.silent => Reply::Silence,
            ApiKey::FIND_COORDINATOR => coordinator(call),
            ApiKey::SHARE_GROUP_HEARTBEAT => call.answer(&self.heartbeat(call.request())),
            ApiKey::SHARE_FETCH | ApiKey::SHARE_ACKNOWLEDGE if self.fault.is_some() => {
                self.close(broker);
                match (self.fault.take().unwrap(), call.key) {
                    (ErrorCode::NONE, _) => Reply::Close,
                    (error_code, ApiKey::SHARE_FETCH) => {
                        call.answer(&ShareFetchResponse { error_code, ..Default::default() })
                    }
                    (error_code, _) => {
                        call.answer(&ShareAcknowledgeResponse { error_code, ..Default::default() })
                    }
                }
            }
            ApiKey::SHARE_FETCH => call.answer(&self.fetch(broker, call.request())),
            ApiKey::SHARE_ACKNOWLEDGE => call.answer(&self.acknowledge(broker, call.request())),
            _ => basics(call, &self.addresses, &self.leaders).unwrap(),
        }
    }

    fn heartbeat(&mut self, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
        if request.member_epoch == 0 {
            assert_eq!(request.subscribed_topic_names, Some(vec!["t".into()]));
            self.join_count += 1;
        }
        let partitions = (0..self.leaders.len() as i32).collect();
        let topic_partitions = vec![TopicPartitions { topic_id: Uuid::ZERO, partitions }];
        ShareGroupHeartbeatResponse {
            error_code: self.heartbeat_error.take().unwrap_or_default(),
            member_epoch: 1,
            heartbeat_interval_ms: 10,
            assignment: request.subscribed_topic_names.map(|_| Assignment { topic_partitions }),
            ..Default::default()
        }
    }

    fn release(&mut self, is_released: impl Fn(i32) -> bool) {
        let released: BTreeSet<_> =
            self.acquired.iter().filter(|it| is_released(it.0)).copied().collect();
        self.acquired = &self.acquired - &released;
        self.available.extend(released);
    }

    fn close(&mut self, broker: i32) {
        let (_, partitions) = self.sessions.remove(&broker).unwrap_or_default();
        self.release(|partition| partitions.contains(&partition));
    }

    fn move_leader(&mut self, partition: i32, broker: i32) {
        self.leaders[partition as usize] = broker;
        self.release(|it| it == partition);
    }

    fn code(&self, broker: i32, partition: i32) -> ErrorCode {
        match self.leaders[partition as usize] == broker {
            true => ErrorCode::NONE,
            false => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        }
    }

    /// Checks the epoch and accepts the acknowledged records; returns the partitions named.
    fn apply(&mut self, broker: i32, epoch: i32, topics: Vec<FetchTopic>) -> Vec<i32> {
        let (expected, _) = self.sessions.entry(broker).or_default();
        assert!(epoch == *expected || epoch == -1 && *expected > 0, "epoch {epoch}");
        *expected += 1;
        let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
        let apply = |partition: share_acknowledge::AcknowledgePartition| {
            let index = partition.partition_index;
            for batch in partition.acknowledgement_batches {
                assert_eq!((epoch != 0, batch.acknowledge_types), (true, vec![1]));
                for offset in batch.first_offset..=batch.last_offset {
                    if self.code(broker, index).is_none() {
                        assert!(self.acquired.remove(&(index, offset)), "{index}/{offset}");
                        self.accepted.insert((index, offset));
                    }
                }
            }
            index
        };
        partitions.map(apply).collect()
    }

    fn acknowledge(
        &mut self,
        broker: i32,
        request: ShareAcknowledgeRequest,
    ) -> ShareAcknowledgeResponse {
        let named = self.apply(broker, request.share_session_epoch, request.topics);
        if request.share_session_epoch == -1 {
            self.close(broker);
        }
        let partitions =
            named.into_iter().map(|partition_index| share_acknowledge::PartitionData {
                partition_index,
                error_code: self.code(broker, partition_index),
                ..Default::default()
            });
        let topic = ShareAcknowledgeTopicResponse {
            topic_id: Uuid::ZERO,
            partitions: partitions.collect(),
        };
        ShareAcknowledgeResponse { responses: vec![topic], ..Default::default() }
    }

    fn fetch(&mut self, broker: i32, request: ShareFetchRequest) -> ShareFetchResponse {
        let accepted_count = self.accepted.len();
        let named = self.apply(broker, request.share_session_epoch, request.topics);
        self.piggybacked_count += self.accepted.len() - accepted_count;
        let (_, session) = self.sessions.get_mut(&broker).unwrap();
        session.extend(named);
        session.retain(|it| {
            !request.forgotten_topics_data.iter().any(|gone| gone.partitions.contains(it))
        });
        let mut left = request.max_records;
        let mut partitions = Vec::new();
        for index in session.clone() {
            let code = self.code(broker, index);
            let mut data = PartitionData {
                partition_index: index,
                error_code: code,
                acknowledge_error_code: code,
                ..Default::default()
            };
            while code.is_none()
                && left > 0
                && let Some(&(_, offset)) = self.available.iter().find(|it| it.0 == index)
            {
                self.acquired.extend(self.available.take(&(index, offset)));
                data.records.push(batch(offset));
                data.acquired_records.push(AcquiredRecords {
                    first_offset: offset,
                    last_offset: offset,
                    delivery_count: 1,
                });
                left -= 1;
            }
            partitions.push(data);
        }
        self.most_acquired = self.most_acquired.max(self.acquired.len());
        let responses = vec![ShareFetchableTopicResponse { topic_id: Uuid::ZERO, partitions }];
        ShareFetchResponse { acquisition_lock_timeout_ms: 600_000, responses, ..Default::default() }
    }
}

/// A consumer of partitions with these leaders and `count` records each.
async fn start(
    leaders: &[i32],
    count: i64,
    settings: ShareConfig,
) -> (ShareConsumer, Arc<Mutex<Model>>, Vec<Fake>) {
    let bound = [Fake::bind().await, Fake::bind().await, Fake::bind().await];
    let partitions = 0..leaders.len() as i32;
    let model = Model {
        addresses: bound.iter().map(|(_, address)| *address).collect(),
        leaders: leaders.into(),
        available: partitions.flat_map(|index| (0..count).map(move |it| (index, it))).collect(),
        ..Model::default()
    };
    let config = config(model.addresses[0])
        .request_timeout(WAIT * 10)
        .suspect_after(Duration::from_millis(50));
    let model = Arc::new(Mutex::new(model));
    let run = |(broker, (listener, _))| {
        let model = model.clone();
        Fake::run(listener, move |call| model.lock().unwrap().respond(broker, call))
    };
    let fakes = (1..).zip(bound).map(run).collect();
    let consumer = ShareConsumer::new(Cluster::connect(config).await.unwrap(), settings).unwrap();
    consumer.subscribe(["t"]);
    (consumer, model, fakes)
}

fn explicit() -> ShareConfig {
    ShareConfig::new("g").acknowledgement_mode(AcknowledgementMode::Explicit)
}

async fn next(consumer: &ShareConsumer) -> Vec<ShareRecord> {
    let records = consumer.poll(WAIT).await.unwrap();
    assert!(!records.is_empty());
    records
}

#[tokio::test]
async fn the_record_limit_holds_over_all_brokers_and_none_starves() {
    for limit in [1, 2, 7] {
        let (consumer, model, _fakes) =
            start(&[1, 2, 3], 20, explicit().record_limit(Some(limit))).await;
        let mut held = Vec::new();
        for done in 0..60 {
            while held.len() < limit.min(60 - done) {
                held.extend(next(&consumer).await);
            }
            consumer.acknowledge(&held.remove(0), Accept).await.unwrap();
        }
        let model = model.lock().unwrap();
        assert_eq!((model.accepted.len(), model.most_acquired), (60, limit));
    }
}

#[tokio::test]
async fn cancelled_polls_and_commits_neither_lose_nor_accept_unseen_records() {
    let settings = ShareConfig::new("g").max_fetch_records(3).prefetch(true);
    let (consumer, model, _fakes) = start(&[1, 2, 3], 30, settings).await;
    let mut seen = BTreeSet::new();
    while seen.len() < 90 {
        for record in consumer.poll(WAIT).now_or_never().into_iter().flat_map(Result::unwrap) {
            assert!(seen.insert((record.partition, record.offset)));
        }
        if seen.len() % 4 == 0 {
            consumer.commit().now_or_never();
        }
        tokio::task::yield_now().await;
        assert!(model.lock().unwrap().accepted.is_subset(&seen));
    }
    assert!(consumer.commit().await.values().all(Result::is_ok));
    assert_eq!(model.lock().unwrap().accepted, seen);
}

#[tokio::test]
async fn fetches_carry_the_acknowledgements_and_closing_releases_the_rest() {
    let (consumer, model, _fakes) =
        start(&[1], 9, ShareConfig::new("g").max_fetch_records(3)).await;
    for _ in 0..3 {
        assert_eq!(next(&consumer).await.len(), 3);
    }
    consumer.close().await;
    let model = model.lock().unwrap();
    assert_eq!((model.piggybacked_count, model.available.len(), model.sessions.len()), (6, 3, 0));
}

#[tokio::test]
async fn a_lost_session_fails_its_acknowledgements_and_a_new_one_gets_the_records() {
    use ErrorCode as Code;
    for fault in [Code::NONE, Code::SHARE_SESSION_NOT_FOUND, Code::INVALID_SHARE_SESSION_EPOCH] {
        let (consumer, model, _fakes) = start(&[1], 2, explicit()).await;
        let old = next(&consumer).await;
        model.lock().unwrap().fault = Some(fault);
        let error = consumer.acknowledge(&old[0], Accept).await.unwrap_err();
        assert_eq!(error.code().unwrap_or_default(), fault);
        let new = next(&consumer).await;
        let stale = consumer.acknowledge(&old[1], Accept).await.unwrap_err();
        assert_eq!(stale.code(), Some(Code::INVALID_RECORD_STATE));
        assert!(consumer.commit().await.into_values().next().unwrap().is_err());
        for record in &new {
            consumer.acknowledge(record, Accept);
        }
        assert!(consumer.commit().await.into_values().next().unwrap().is_ok());
        assert_eq!(model.lock().unwrap().accepted.len(), 2);
    }
}

#[tokio::test]
async fn a_leader_change_fails_only_its_partition_which_is_fetched_from_the_new_leader() {
    let (consumer, model, _fakes) = start(&[2, 2], 1, ShareConfig::new("g")).await;
    assert_eq!(next(&consumer).await.len(), 2);
    model.lock().unwrap().move_leader(1, 3);
    let codes = consumer.commit().await.into_values().map(|it| it.err()?.code());
    assert_eq!(codes.collect::<Vec<_>>(), [None, Some(ErrorCode::NOT_LEADER_OR_FOLLOWER)]);
    assert_eq!(next(&consumer).await[0].partition, 1);
    assert!(consumer.commit().await.values().all(Result::is_ok));
    assert_eq!(model.lock().unwrap().accepted.len(), 2);
}

#[tokio::test]
async fn unresponsive_former_leader_does_not_hold_the_record_limit() {
    let (consumer, model, _fakes) = start(&[2], 2, explicit().record_limit(Some(1))).await;
    consumer.acknowledge(&next(&consumer).await[0], Accept).await.unwrap();
    model.lock().unwrap().silent = 2;
    assert!(consumer.poll(Duration::from_millis(10)).await.unwrap().is_empty());
    model.lock().unwrap().move_leader(0, 3);
    assert_eq!(next(&consumer).await[0].offset, 1);
}

#[tokio::test]
async fn denials_fail_one_poll_and_a_fenced_member_rejoins_with_its_locks() {
    let (consumer, model, _fakes) = start(&[1], 1, explicit()).await;
    let record = next(&consumer).await.remove(0);
    model.lock().unwrap().heartbeat_error = Some(ErrorCode::GROUP_AUTHORIZATION_FAILED);
    let error = consumer.poll(WAIT).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::GROUP_AUTHORIZATION_FAILED));
    let join_count = model.lock().unwrap().join_count;
    model.lock().unwrap().heartbeat_error = Some(ErrorCode::FENCED_MEMBER_EPOCH);
    let rejoined = async {
        while model.lock().unwrap().join_count == join_count {
            consumer.poll(Duration::from_millis(5)).await.unwrap();
        }
    };
    timeout(WAIT, rejoined).await.unwrap();
    consumer.acknowledge(&record, Accept).await.unwrap();
}
