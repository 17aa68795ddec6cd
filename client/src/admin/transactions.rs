//! Transaction administration.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_wire::ErrorCode;
use synod_wire::messages::describe_transactions::{DescribeTransactionsRequest, TransactionState};
use synod_wire::messages::init_producer_id::InitProducerIdRequest;
use synod_wire::messages::list_transactions::ListTransactionsRequest;

use super::{Admin, only};
use crate::Error;
use crate::cluster::TopicPartition;
use crate::coordinator::Coordinator;

/// Transaction timeout of the fencing producer, which never writes.
const TIMEOUT_MS: i32 = 60_000;

/// A transactional id as listed by [`Admin::transactions`].
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// let all = admin.transactions().await?;
/// let open = all.iter().filter(|transaction| transaction.state == "Ongoing");
/// println!("{} transactions are open", open.count());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The transactional id.
    pub id: String,
    /// `Ongoing` for an open one, `CompleteCommit`, `Empty` and so on.
    pub state: String,
    /// The producer id assigned to the transactional id.
    pub producer_id: i64,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// The state of a transactional id's latest transaction.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// let transaction = admin.transaction("billing-1").await?;
/// println!("{} since {:?}", transaction.state, transaction.started_ms);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// The transactional id.
    pub id: String,
    /// `Ongoing` for an open one, `CompleteCommit`, `Empty` and so on.
    pub state: String,
    /// The producer id assigned to the transactional id.
    pub producer_id: i64,
    /// The producer epoch. Producers with an older one are fenced.
    pub producer_epoch: i16,
    /// The transaction timeout.
    pub timeout: Duration,
    /// When the open transaction began, in ms since 1970.
    pub started_ms: Option<i64>,
    /// The partitions in the transaction.
    pub partitions: Vec<TopicPartition>,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

impl Admin {
    /// Returns all transactional ids that the coordinators know, sorted.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// for transaction in admin.transactions().await? {
    ///     println!("{}: {}", transaction.id, transaction.state);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// A broker did not respond, or rejected the request.
    pub async fn transactions(&self) -> Result<Vec<ListedTransaction>, Error> {
        self.cluster.retry(|| self.ask_for_transactions()).await
    }

    async fn ask_for_transactions(&self) -> Result<Vec<ListedTransaction>, Error> {
        let request = ListTransactionsRequest::default();
        let metadata = self.cluster.metadata();
        let asked = metadata.brokers().map(|broker| async {
let response = tokio::select! {
                response = async { self.cluster.broker(broker.id).await?.send(&request).await } => response?,
                error = self.loss_of(broker.id) => return Err(error),
            };
            Error::check(response.error_code, || format!("broker {}", broker.id), None)?;
            let listed = response.transaction_states.into_iter().map(|it| ListedTransaction {
                id: it.transactional_id.into(),
                state: it.transaction_state.into(),
                producer_id: it.producer_id,
                coordinator: broker.id,
            });
            Ok(listed.collect::<Vec<_>>())
        });
        let answers: Result<Vec<_>, Error> = join_all(asked).await.into_iter().collect();
        let mut all: Vec<_> = answers?.into_iter().flatten().collect();
        all.sort_by(|a, b| a.id.cmp(&b.id));
        // During a coordinator change, two brokers may list the same transactional id.
        all.dedup_by(|a, b| a.id == b.id);
        Ok(all)
    }

    /// Returns when the cluster has given up on a broker. A request to it could wait much longer.
    async fn loss_of(&self, id: i32) -> Error {
        while self.cluster.metadata().brokers().any(|it| it.id == id) {
            tokio::time::sleep(Duration::from_millis(500)).await;
            // The next round repeats a failed refresh.
            let _ = self.cluster.refresh_metadata().await;
        }
        Error::broker(ErrorCode::COORDINATOR_NOT_AVAILABLE, format!("broker {id}"), None)
    }

    /// Describes the latest transaction of a transactional id.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// println!("{}", admin.transaction("billing-1").await?.state);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], with `TRANSACTIONAL_ID_NOT_FOUND` for an unknown id.
    pub async fn transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        let coordinator = self.transaction_coordinator(id);
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
        let context = || format!("transactional id {id}");
        let asked = coordinator.ask(&request, |response| {
            let state = response.transaction_states.first();
            Error::check(state.map_or(ErrorCode::NONE, |it| it.error_code), context, None)
        });
        let response = asked.await?;
        let state = only(response.transaction_states, &context())?;
        Ok(described(state, coordinator.connect().await?.0))
    }

    /// Aborts the open transaction of a transactional id, if there is one. This fences the current
    /// producer; a new producer can use the id.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// admin.abort_transaction("billing-1").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], with `TRANSACTIONAL_ID_NOT_FOUND` for an unknown id.
    pub async fn abort_transaction(&self, id: &str) -> Result<(), Error> {
        // Check that the id exists, because InitProducerId would create it.
        self.transaction(id).await?;
        self.fence(id, 0).await
    }

    /// As [`Admin::abort_transaction`], but only for the transaction with this
    /// [`started_ms`](TransactionDescription::started_ms). Kafka cannot check that, and aborts
    /// whichever is open.
    ///
    /// # Errors
    /// [`Error::Broker`], with `INVALID_TXN_STATE` if that transaction has ended.
    pub async fn abort_transaction_started_at(
        &self,
        id: &str,
        started_ms: i64,
    ) -> Result<(), Error> {
        self.fence(id, started_ms).await
    }

    async fn fence(&self, id: &str, started_ms: i64) -> Result<(), Error> {
        let request = InitProducerIdRequest {
            synod: started_ms,
            transactional_id: Some(id.into()),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        let context = || format!("transactional id {id}");
        let check = |code| Error::check(code, context, None);
        let asked = self.transaction_coordinator(id);
        asked.ask(&request, |response| check(response.error_code)).await.map(drop)
    }

    fn transaction_coordinator(&self, id: &str) -> Coordinator {
        Coordinator::of_transactions(self.cluster.clone(), id.into())
    }
}

fn described(state: TransactionState, coordinator: i32) -> TransactionDescription {
    let partitions = state.topics.into_iter().flat_map(|topic| {
        let name: Arc<str> = Arc::from(&*topic.topic);
        topic.partitions.into_iter().map(move |index| TopicPartition::new(name.clone(), index))
    });
    TransactionDescription {
        id: state.transactional_id.into(),
        state: state.transaction_state.into(),
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        timeout: Duration::from_millis(u64::try_from(state.transaction_timeout_ms).unwrap_or(0)),
        started_ms: Some(state.transaction_start_time_ms).filter(|time_ms| *time_ms >= 0),
        partitions: partitions.collect(),
        coordinator,
    }
}
