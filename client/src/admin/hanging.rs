//! Hanging transactions: open on a partition, but unknown to every coordinator.

use synod_wire::ErrorCode;
use synod_wire::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use synod_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};

use super::{Admin, only};
use crate::cluster::{Isolation, OffsetSpec, PerPartition, TopicPartition};
use crate::{Connection, Error};

/// The leaders of this topic's partitions are the transaction coordinators.
const STATE_TOPIC: &str = "__transaction_state";

/// A transaction that is open on a partition but unknown to every coordinator. Consumers with
/// `read_committed` isolation cannot read past it.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for hanging in admin.hanging_transactions().await? {
///     println!("{} is held up at {}", hanging.partition, hanging.first_offset);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HangingTransaction {
    /// The partition on which it is open.
    pub partition: TopicPartition,
    /// Id of the producer that wrote it.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Offset of its first record.
    pub first_offset: i64,
    coordinator_epoch: i32,
}

impl Admin {
    /// Returns the hanging transactions of all partitions. The caller needs Describe on every
    /// transactional id: brokers omit unauthorized ids, whose transactions then appear to hang.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// println!("{} transactions hang", admin.hanging_transactions().await?.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A request to a partition leader or a coordinator failed.
    pub async fn hanging_transactions(&self) -> Result<Vec<HangingTransaction>, Error> {
        let topics = self.topics().await?;
        let partitions = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| TopicPartition::new(topic.name.clone(), it.index))
        });
        let partitions = partitions.collect();
        self.hanging_in(partitions).await
    }

    /// Aborts the [hanging transactions](Self::hanging_transactions) of one partition, and returns
    /// them. Those that a coordinator knows are left alone.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// admin.abort_hanging_transactions(TopicPartition::new("orders", 0)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A request to the leader or a coordinator failed. Some transactions may already be aborted.
    pub async fn abort_hanging_transactions(
        &self,
        partition: TopicPartition,
    ) -> Result<Vec<HangingTransaction>, Error> {
        let all = self.hanging_in(vec![partition]).await?;
        for hanging in &all {
            self.abort_hanging(hanging).await?;
        }
        Ok(all)
    }

    /// Aborts one of the transactions that [`Admin::hanging_in`] has just returned.
    ///
    /// # Errors
    /// The request to the partition's leader failed.
    pub async fn abort_hanging(&self, hanging: &HangingTransaction) -> Result<(), Error> {
        let ask = |connection, _| abort(connection, hanging);
        self.cluster.ask_leaders([hanging.partition.clone()], ask).await.into_values().collect()
    }

    /// A coordinator tracks a partition from before a transaction's first record until after its
    /// marker. So a transaction hangs if it is open both before and after the check that no
    /// coordinator tracks it.
    pub async fn hanging_in(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<Vec<HangingTransaction>, Error> {
        let open = self.open_in(partitions).await?;
        if open.is_empty() {
            return Ok(open);
        }
        let unknown = self.cluster.retry(|| self.unknown_of(open.clone())).await?;
        let mut partitions: Vec<_> = unknown.iter().map(|it| it.partition.clone()).collect();
        partitions.dedup();
        let mut open = self.open_in(partitions).await?;
        open.retain(|it| unknown.contains(it));
        Ok(open)
    }

    async fn open_in(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<Vec<HangingTransaction>, Error> {
        let answers = self.cluster.ask_leaders(partitions, describe).await;
        Ok(answers.into_values().collect::<Result<Vec<_>, _>>()?.concat())
    }

    async fn unknown_of(
        &self,
        mut open: Vec<HangingTransaction>,
    ) -> Result<Vec<HangingTransaction>, Error> {
        let coordinators = self.coordinators().await?;
        let listed = self.transactions().await?;
        // The list may lack the ids of a coordinator that moved meanwhile.
        if coordinators != self.coordinators().await? {
            return Err(Error::broker(
                ErrorCode::COORDINATOR_NOT_AVAILABLE,
                STATE_TOPIC.to_owned(),
                None,
            ));
        }
        for listed in listed {
            if open.iter().any(|it| it.producer_id == listed.producer_id) {
                let known = self.transaction(&listed.id).await?.partitions;
                open.retain(|it| {
                    it.producer_id != listed.producer_id || !known.contains(&it.partition)
                });
            }
        }
        Ok(open)
    }

    /// Returns the broker and leader epoch of each coordinator, once all of them serve requests. A
    /// broker that is not yet the leader would list no transactions and report no error.
    async fn coordinators(&self) -> Result<Vec<(Option<i32>, i32)>, Error> {
        let topics = self.topics().await?;
        let logs = topics.iter().find(|it| &*it.name == STATE_TOPIC);
        let logs = logs.map_or(&[][..], |topic| &topic.partitions);
        let partitions: Vec<_> =
            logs.iter().map(|it| TopicPartition::new(STATE_TOPIC, it.index)).collect();
        let ends =
            self.cluster.list_offsets(partitions, OffsetSpec::End, Isolation::default()).await;
        ends.into_values().try_for_each(|end| end.map(drop))?;
        Ok(logs.iter().map(|it| (it.leader, it.leader_epoch)).collect())
    }
}

/// All open transactions of some partitions, hanging or not.
async fn describe(
    connection: Connection,
    partitions: Vec<TopicPartition>,
) -> Result<PerPartition<Vec<HangingTransaction>>, Error> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|all| TopicRequest {
        name: (&*all[0].topic).into(),
        partition_indexes: all.iter().map(|it| it.partition).collect(),
    });
    let request = DescribeProducersRequest { topics: topics.collect() };
    let mut results = PerPartition::new();
    for topic in connection.send(&request).await?.topics {
        for answer in topic.partitions {
            let partition = TopicPartition::new(&*topic.name, answer.partition_index);
            let open = answer.active_producers.iter().filter(|it| it.current_txn_start_offset >= 0);
            let open = open.map(|it| HangingTransaction {
                partition: partition.clone(),
                producer_id: it.producer_id,
                producer_epoch: i16::try_from(it.producer_epoch).unwrap_or(i16::MAX),
                first_offset: it.current_txn_start_offset,
                coordinator_epoch: it.coordinator_epoch.max(0),
            });
            let result = Error::check(answer.error_code, || partition.to_string(), None);
            let result = result.map(|()| open.collect());
            results.insert(partition, result);
        }
    }
    Ok(results)
}

async fn abort(
    connection: Connection,
    hanging: &HangingTransaction,
) -> Result<PerPartition<()>, Error> {
    let TopicPartition { topic, partition } = &hanging.partition;
    let topic =
        WritableTxnMarkerTopic { name: (&**topic).into(), partition_indexes: vec![*partition] };
    let marker = WritableTxnMarker {
        producer_id: hanging.producer_id,
        producer_epoch: hanging.producer_epoch,
        transaction_result: false,
        topics: vec![topic],
        coordinator_epoch: hanging.coordinator_epoch,
        ..WritableTxnMarker::default()
    };
    let response = connection.send(&WriteTxnMarkersRequest { markers: vec![marker] }).await?;
    let name = hanging.partition.to_string();
    let answers =
        response.markers.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
    let code = only(answers.collect(), &name)?.error_code;
    Ok([(hanging.partition.clone(), Error::check(code, || name, None))].into())
}
