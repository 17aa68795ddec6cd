//! A partition's leader asks the coordinator, on any broker, whether a transaction may write there.

use std::collections::BTreeSet;

use synod_cluster::metadata::internal_topics::coordinator_key;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_replica::calls::{CallError, Calls, Target};
use synod_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use synod_wire::{ErrorCode, Str};

use super::{CALL_TIMEOUT_MS, Producer, TRANSACTIONS_TOPIC, TransactionError, TransactionRequest};
use crate::groups::TopicPartition;

/// The version of AddPartitionsToTxn that brokers use.
const VERSION: i16 = 4;

/// A number that the transaction's markers will exceed, and those of earlier ones do not.
type VerifiedReply = Reply<Result<u64, TransactionError>>;

/// Asks whether a transaction is open and may write to a partition.
#[derive(Clone, Debug)]
pub struct Verification {
    pub id: Str,
    pub who: Producer,
    pub partition: TopicPartition,
    /// Otherwise the coordinator adds the partition, as in Kafka's `transaction.version` 2.
    pub verify_only: bool,
}

impl Verification {
    /// Asks the coordinator once. After a retriable error the partition may have been added.
    pub fn send(self, calls: &Calls, reply: VerifiedReply) {
        let image = calls.image();
        let Some(key) = coordinator_key(&image, TRANSACTIONS_TOPIC, &self.id) else {
            // Without a coordinator there is no transaction.
            return reply.send(Err(TransactionError::InvalidState));
        };
        match Target::leader(&image, key, CALL_TIMEOUT_MS) {
            Some(target) if target.broker == calls.broker() => self.serve(calls, reply),
            Some(target) => calls.call_kafka(target, VERSION, &self.encode(), reply.map(result_of)),
            None => reply.send(Err(TransactionError::NotAvailable)),
        }
    }

    fn serve(self, calls: &Calls, reply: VerifiedReply) {
        let Verification { id, who, partition, verify_only } = self;
        let reply = reply.or_if_dropped(Err(TransactionError::NotCoordinator));
        let Some(key) = coordinator_key(&calls.image(), TRANSACTIONS_TOPIC, &id) else { return };
        let id = id.clone();
        let partitions = BTreeSet::from([partition]);
        let request = match verify_only {
            true => TransactionRequest::Verify(id, who, partitions, reply),
            // Such a producer gets a new epoch for each transaction: its connection is irrelevant.
            false => TransactionRequest::Add(id, who, partitions, 0, reply),
        };
        calls.serve(key, request);
    }

    fn encode(self) -> AddPartitionsToTxnRequest {
        let TopicPartition { topic: name, partition } = self.partition;
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: self.id,
            producer_id: self.who.id,
            producer_epoch: self.who.epoch,
            verify_only: self.verify_only,
            topics: vec![AddPartitionsToTxnTopic { name, partitions: vec![partition] }],
        };
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
    }

    /// Brokers ask about one partition of one transaction at a time.
    fn decode(request: &AddPartitionsToTxnRequest) -> Option<Verification> {
        let [transaction] = &request.transactions[..] else { return None };
        let [topic] = &transaction.topics[..] else { return None };
        let [partition] = topic.partitions[..] else { return None };
        Some(Verification {
            id: transaction.transactional_id.clone(),
            who: Producer { id: transaction.producer_id, epoch: transaction.producer_epoch },
            partition: TopicPartition { topic: topic.name.clone(), partition },
            verify_only: transaction.verify_only,
        })
    }
}

/// Serves another broker's [`Verification`].
pub fn serve_verification(
    calls: &Calls,
    request: AddPartitionsToTxnRequest,
    reply: Reply<AddPartitionsToTxnResponse>,
) {
    let Some(verification) = Verification::decode(&request) else {
        let error_code = ErrorCode::INVALID_REQUEST;
        return reply.send(AddPartitionsToTxnResponse { error_code, ..Default::default() });
    };
    let Verification { id: transactional_id, partition, .. } = verification.clone();
    let respond = move |result: Result<u64, TransactionError>| {
        let results_by_partition = vec![AddPartitionsToTxnPartitionResult {
            partition_index: partition.partition,
            partition_error_code: result.err().map_or(ErrorCode::NONE, |error| error.code(true)),
        }];
        let topic = AddPartitionsToTxnTopicResult { name: partition.topic, results_by_partition };
        let synod = result.unwrap_or(0).cast_signed();
        let result =
            AddPartitionsToTxnResult { transactional_id, topic_results: vec![topic], synod };
        AddPartitionsToTxnResponse { results_by_transaction: vec![result], ..Default::default() }
    };
    verification.serve(calls, reply.map(respond));
}

fn result_of(
    response: Result<AddPartitionsToTxnResponse, CallError>,
) -> Result<u64, TransactionError> {
    let results = response.map(|it| it.results_by_transaction).unwrap_or_default();
    let result = results.first().ok_or(TransactionError::NotAvailable)?;
    let partition = result.topic_results.iter().flat_map(|it| &it.results_by_partition).next();
    let code = partition.ok_or(TransactionError::NotAvailable)?.partition_error_code;
    match code.is_none() || is_planted(PlantedBug::RemoteRejectionIgnored) {
        true => Ok(result.synod.cast_unsigned()),
        false => Err(TransactionError::of_code(code)),
    }
}
