//! Fencing for topics with `fence.lock`: checks that the producer's token holds the lock.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_cluster::kafka_config::TopicConfig;
use synod_etcd::messages::RangeResponse;
use synod_kv::lock;
use synod_replica::partition::PartitionView;
use synod_replica::partition::fence::{Claim, Fence, token_of};
use synod_replica::partition::validate::Refusal;
use synod_wire::ErrorCode;

use crate::api::Call;
use crate::kv_leader::{ask, assigned};

/// Builds the fencing claims for the batches of one request.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// Locks that could not be read. The request does not wait for them again with each partition.
    unreadable: BTreeSet<Arc<str>>,
}

impl Claims {
    /// Builds the claim for one batch. The shard makes the final decision, even for a stale token,
    /// because only it can recognize a duplicate batch.
    pub(super) async fn make(
        &mut self,
        call: &Call,
        view: &PartitionView,
        config: &TopicConfig,
    ) -> Result<Option<Box<Claim>>, Refusal> {
        let Some(lock) = config.fence_lock.clone() else { return Ok(None) };
        let refuse = |code: ErrorCode, text| Refusal { message: Some(text), ..code.into() };
        let token = call.header.client_id.as_deref().and_then(token_of).ok_or_else(|| {
            let text =
                format!("this topic is fenced by the lock {lock}: add fence-TOKEN to client.id");
            refuse(ErrorCode::POLICY_VIOLATION, text)
        })?;
        let round = view.leading_round().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let mut claim = Claim { fence: Fence { lock: lock.clone(), round, token }, holds: false };
        if claim.is_above(view.fence().as_deref()) {
            // Producers retry after this error.
            let unknown =
                || refuse(ErrorCode::NOT_ENOUGH_REPLICAS, format!("cannot read the lock {lock}"));
            let holder = Box::pin(self.holder(call, &lock)).await.ok_or_else(unknown)?;
            claim.handle_holder(&holder);
        }
        Ok(Some(Box::new(claim)))
    }

    async fn holder(&mut self, call: &Call, name: &Arc<str>) -> Option<RangeResponse> {
        if self.unreadable.contains(name) || assigned(&call.context.image()).is_none() {
            return None;
        }
        let read = ask(call.context.broker(), lock::holder(name.as_bytes())).await;
        read.inspect_err(|_| _ = self.unreadable.insert(name.clone())).ok()
    }
}
