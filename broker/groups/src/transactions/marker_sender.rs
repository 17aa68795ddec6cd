//! Sends a coordinator's markers to the leaders of partitions, until each partition has its marker.
//!
//! All markers of one turn for one broker share a request.

use std::collections::{BTreeMap, VecDeque};

use synod_cluster::metadata::{BrokerId, MetadataImage};
use synod_cluster::state_log::Now;
use synod_replica::calls::{CallError, Caller, Calls, Port, Target};
use synod_wire::ErrorCode;
use synod_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerResult, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use super::{CALL_TIMEOUT_MS, Marking, TransactionRequest, write_markers};
use crate::groups::TopicPartition;

/// Most transactions in one request.
const MARKERS_AT_ONCE: usize = 1000;

/// Time before a partition is tried again: nothing signals when the cause of a rejection, such as a
/// full disk, is gone.
const PAUSE_MS: u64 = 20;

const VERSION: i16 = 1;

#[derive(Debug)]
pub(super) struct MarkerSender {
    /// Events are the number of a request and its response, which is empty if the call failed.
    caller: Caller<(u64, WriteTxnMarkersResponse)>,
    unsent: Vec<Marking>,
    in_flight: BTreeMap<u64, Vec<Marking>>,
    request_count: u64,
    /// In the order of their times.
    retries: VecDeque<(u64, Marking)>,
}

impl MarkerSender {
    pub(super) fn new(port: Port) -> MarkerSender {
        let (unsent, in_flight, retries) = Default::default();
        MarkerSender { caller: Caller::new(port), unsent, in_flight, request_count: 0, retries }
    }

    pub(super) fn calls(&self) -> &Calls {
        self.caller.calls()
    }

    pub(super) fn add(&mut self, marking: Marking) {
        self.unsent.push(marking);
    }

    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.retries.front().map(|(at_ms, _)| *at_ms)
    }

    /// Takes responses and sends what is due. Returns the reports for the coordinator.
    pub(super) fn step(&mut self, now: Now) -> Vec<TransactionRequest> {
        let mut marked = Vec::new();
        while let Some((number, response)) = self.caller.poll() {
            let (image, mut results) = (self.calls().image(), response.markers.iter());
            for mut marking in self.in_flight.remove(&number).unwrap_or_default() {
                let codes = results.next().map(codes_of).unwrap_or_default();
                marked.extend(marking.handle_answers(&image, &codes));
                // Another broker may lead a soft-deleted topic of the same name.
                let has_succeeded = !codes.is_empty() && codes.values().all(|it| it.is_none());
                match has_succeeded && !marking.partitions().is_empty() {
                    true => self.add(marking),
                    false => self.retry(marking, now),
                }
            }
        }
        let due_count = self.retries.partition_point(|(at_ms, _)| *at_ms <= now.mono_ms);
        self.unsent.extend(self.retries.drain(..due_count).map(|(_, marking)| marking));
        if !self.unsent.is_empty() {
            self.route(&self.calls().image(), now, &mut marked);
        }
        marked
    }

    fn route(&mut self, image: &MetadataImage, now: Now, marked: &mut Vec<TransactionRequest>) {
        let mut batches: BTreeMap<BrokerId, Vec<Marking>> = BTreeMap::new();
        for mut marking in std::mem::take(&mut self.unsent) {
            // Purged partitions never respond.
            marked.extend(marking.handle_answers(image, &BTreeMap::new()));
            for (leader, part) in marking.by_leader(image) {
                match leader {
                    Some(leader) => batches.entry(leader).or_default().push(part),
                    None => self.retry(part, now),
                }
            }
        }
        for (leader, mut batch) in batches {
            while !batch.is_empty() {
                self.send(leader, batch.split_off(batch.len().saturating_sub(MARKERS_AT_ONCE)));
            }
        }
    }

    fn retry(&mut self, marking: Marking, now: Now) {
        if !marking.partitions().is_empty() {
            self.retries.push_back((now.mono_ms + PAUSE_MS, marking));
        }
    }

    fn send(&mut self, broker: BrokerId, batch: Vec<Marking>) {
        let request = WriteTxnMarkersRequest { markers: batch.iter().map(marker).collect() };
        self.request_count += 1;
        let number = self.request_count;
        self.in_flight.insert(number, batch);
        let (calls, reply) = (self.calls(), self.caller.reply(move |response| (number, response)));
        if broker == calls.broker() {
            return write_markers(calls, request, reply);
        }
        let target = Target { broker, partition: None, timeout_ms: CALL_TIMEOUT_MS, grace_ms: 0 };
        let reply = reply.map(Result::<_, CallError>::unwrap_or_default);
        calls.call_kafka(target, VERSION, &request, reply);
    }
}

fn marker(marking: &Marking) -> WritableTxnMarker {
    let marker = marking.marker();
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for TopicPartition { topic, partition } in marking.addressed() {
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
        // Partitions recognize a late marker by `synod`, whatever the version.
        transaction_version: 0,
        synod: marker.number.cast_signed(),
    }
}

fn codes_of(result: &WritableTxnMarkerResult) -> BTreeMap<TopicPartition, ErrorCode> {
    let all = result.topics.iter().flat_map(|topic| {
        let partition = |index| TopicPartition { topic: topic.name.clone(), partition: index };
        topic.partitions.iter().map(move |it| (partition(it.partition_index), it.error_code))
    });
    all.collect()
}
