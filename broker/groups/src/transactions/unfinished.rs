//! The call that guards the deletion of `__transaction_state`.

use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};

use super::{Outcome, Phase, TransactionError, TransactionRequest, TransactionsState};

/// Asks a coordinator whether a committed transaction still lacks markers. Only its log knows that
/// such a transaction must not be aborted. It needs cluster version 10.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct HasUnfinishedCommits;

impl Call for HasUnfinishedCommits {
    const KIND: i16 = -72;
    type Response = Option<bool>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let reply = reply.map(|state: Result<TransactionsState, TransactionError>| {
            let committing = Phase::Prepared(Outcome::Commit);
            Some(state.ok()?.iter().any(|(_, transaction)| transaction.phase == committing))
        });
        calls.serve(key, TransactionRequest::List(reply));
    }
}
