//! Has the partitions of ended transactions marked, wherever they are led, until each has its
//! marker.
//!
//! Each broker is sent one request at a time. What has come meanwhile goes with the next one, so
//! that batches grow with the load.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use synod_node::groups::{TopicPartition, partition_of};
use synod_node::metadata::BrokerId;
use synod_node::shard::ShardRequest;
use synod_node::transactions::{Ended, Marking, TRANSACTIONS_TOPIC};
use synod_paxos::NodeId;
use synod_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerResult, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use synod_wire::{ErrorCode, Message, RequestHeader};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::api::write_txn_markers;
use crate::broker::Broker;
use crate::context::Context;

/// Transactions whose markers one request brings at most.
const MARKERS_AT_ONCE: usize = 1000;

/// Time before a partition that could not be marked is tried again: nothing tells when the cause of
/// a refusal, such as a full disk, is gone.
const PAUSE: Duration = Duration::from_millis(20);

const VERSION: i16 = 1;

/// Sends the markers of this broker's coordinators.
#[derive(Debug)]
struct MarkerSender {
    broker: Arc<Broker>,
    /// What is on its way to each broker.
    queues: HashMap<BrokerId, mpsc::UnboundedSender<Marking>>,
    /// Where what has to be tried again comes in.
    again: mpsc::UnboundedSender<Marking>,
}

/// Works until the broker stops.
pub(super) async fn send(broker: Arc<Broker>, mut ended: mpsc::UnboundedReceiver<Ended>) {
    let (again, mut retries) = mpsc::unbounded_channel();
    let mut sender = MarkerSender { broker, queues: HashMap::new(), again };
    loop {
        let marking = tokio::select! {
            Some(ended) = ended.recv() => Marking::new(ended),
            Some(marking) = retries.recv() => marking,
            else => return,
        };
        sender.route(marking).await;
    }
}

impl MarkerSender {
    /// Hands each partition to the queue of the broker that leads it.
    async fn route(&mut self, mut marking: Marking) {
        let round = coordinator_view(&self.broker, &marking).map(|(_, round)| round);
        if !marking.is_wanted(round) {
            return;
        }
        // Deleted partitions never answer.
        report(&self.broker, &mut marking, &BTreeMap::new()).await;
        for (leader, marking) in marking.by_leader(&self.broker.image()) {
            match leader {
                Some(leader) => self.queue(leader, marking),
                None => try_later(self.again.clone(), vec![marking]),
            }
        }
    }

    fn queue(&mut self, leader: BrokerId, marking: Marking) {
        let (broker, again) = (&self.broker, &self.again);
        let queue = self.queues.entry(leader).or_insert_with(|| {
            let (queue, waiting) = mpsc::unbounded_channel();
            tokio::spawn(mark(broker.clone(), leader, waiting, again.clone()));
            queue
        });
        // It ends with this broker's runtime alone.
        let _ = queue.send(marking);
    }
}

fn coordinator_view(broker: &Broker, marking: &Marking) -> Option<(synod_log::PartitionKey, u32)> {
    let image = broker.image();
    let topic = image.topic(TRANSACTIONS_TOPIC)?;
    let count = u32::try_from(topic.partitions.len()).ok()?;
    let view = broker.directory().partition(topic.id, partition_of(marking.id(), count))?;
    Some((view.key(), view.leading_round()?))
}

/// Tells the coordinator which partitions have their marker.
async fn report(
    broker: &Broker,
    marking: &mut Marking,
    answers: &BTreeMap<TopicPartition, ErrorCode>,
) {
    let Some(request) = marking.handle_answers(&broker.image(), answers) else { return };
    let Some((key, _)) = coordinator_view(broker, marking) else { return };
    let request = ShardRequest::Serve { key, request: Box::new(request) };
    let shard = synod_node::shard::shard_of(key, broker.shard_count());
    broker.shard(shard).send(request).await;
}

fn try_later(again: mpsc::UnboundedSender<Marking>, rest: Vec<Marking>) {
    tokio::spawn(async move {
        sleep(PAUSE).await;
        // Nobody takes it once the broker stops.
        rest.into_iter().for_each(|marking| drop(again.send(marking)));
    });
}

/// Marks partitions that one broker leads.
async fn mark(
    broker: Arc<Broker>,
    leader: BrokerId,
    mut waiting: mpsc::UnboundedReceiver<Marking>,
    again: mpsc::UnboundedSender<Marking>,
) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, MARKERS_AT_ONCE).await > 0 {
        let request = WriteTxnMarkersRequest { markers: batch.iter().map(marker).collect() };
        let response = ask(&broker, leader, request).await.unwrap_or_default();
        let mut results = response.markers.iter();
        let mut rest = Vec::new();
        for mut marking in batch.drain(..) {
            let answers = results.next().map(answers).unwrap_or_default();
            report(&broker, &mut marking, &answers).await;
            if !marking.partitions().is_empty() {
                rest.push(marking);
            }
        }
        if !rest.is_empty() {
            try_later(again.clone(), rest);
        }
    }
}

async fn ask(
    broker: &Arc<Broker>,
    leader: BrokerId,
    request: WriteTxnMarkersRequest,
) -> Option<WriteTxnMarkersResponse> {
    if leader != broker.id() {
        return broker.encoded_calls().call(NodeId(leader.0), VERSION, &request).await;
    }
    let address = broker.kafka_address();
    let context = Context::new(broker.clone(), None, address, address);
    let api_key = WriteTxnMarkersRequest::KEY.0;
    let header = RequestHeader { api_key, api_version: VERSION, ..Default::default() };
    Some(write_txn_markers::handle(&context, &header, request).await)
}

fn marker(marking: &Marking) -> WritableTxnMarker {
    let marker = marking.marker();
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for TopicPartition { topic, partition } in marking.partitions() {
        match topics.last_mut() {
            Some(last) if last.name == *topic => last.partition_indexes.push(*partition),
            _ => topics.push(WritableTxnMarkerTopic {
                name: topic.clone(),
                partition_indexes: vec![*partition],
            }),
        }
    }
    WritableTxnMarker {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        transaction_result: marker.is_commit,
        topics,
        coordinator_epoch: marker.coordinator_epoch,
        // By `synod` partitions tell a late marker whatever the version.
        transaction_version: 0,
        synod: marker.number.cast_signed(),
    }
}

fn answers(result: &WritableTxnMarkerResult) -> BTreeMap<TopicPartition, ErrorCode> {
    let all = result.topics.iter().flat_map(|topic| {
        let partition = |index| TopicPartition { topic: topic.name.detached(), partition: index };
        topic.partitions.iter().map(move |it| (partition(it.partition_index), it.error_code))
    });
    all.collect()
}
