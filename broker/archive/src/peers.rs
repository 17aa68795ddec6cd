//! Requests to other brokers, and the check that all of them use the same store.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::archive::ObjectRef;
use synod_cluster::metadata::{BrokerId, TopicId};
use synod_replica::calls::{PauseId, Target};
use synod_replica::partition::Position;
use synod_wire::backup::CleanupRequest;

use crate::context::{Archive, request};
use crate::fault::{Fault, Result, unavailable};
use crate::format::{self, SavedPartition, names};
use crate::hub::KIND;

/// The timeout of a request, in periods.
const TIMEOUT_PERIODS: u64 = 10;

/// Encoded with postcard, so variants may only be appended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Only responds.
    Ping,
    /// Reads another broker's object, and writes, lists and deletes one.
    Check(ObjectRef),
    Pause(PauseId),
    /// Returns [`Positions`] once they are decided.
    Unpause(PauseId),
    /// Uploads a partition up to its position. Returns [`Progress`].
    Save(TopicId, u32, Position),
    /// Restores a partition. Returns [`Progress`].
    Load(TopicId, u32, Box<Restoration>),
    /// Makes a cleanup due.
    Cleanup,
    /// As `Save`, without the records that were deleted or compacted since the cut.
    SaveRemaining(TopicId, u32, Position),
    /// As `Load`, without these offsets.
    LoadSkipping(TopicId, u32, Box<Restoration>, Vec<Range<u64>>),
    /// Runs a cleanup. Returns its report, or `None` if the request must be repeated.
    Clean(CleanupRequest),
    /// As `Pause`, with the milliseconds that the slowest broker took to respond to `Ping`.
    PauseAcross(PauseId, u64),
}

pub(crate) type Positions = Vec<([u8; 16], u32, Position)>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Restoration {
    pub(crate) saved: SavedPartition,
    /// The first round of the restored partition.
    pub(crate) round: u32,
    /// Set if the transaction coordinators are not restored: the producers whose open transactions
    /// had been committed. All others are aborted.
    pub(crate) committed: Option<Vec<i64>>,
}

/// A leader responds within a period, and continues while the request is repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Progress {
    At(u64),
    Done(SavedPartition),
}

impl Archive {
    pub(crate) fn timeout_ms(&self) -> u64 {
        TIMEOUT_PERIODS * self.limits.period_ms
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        broker: BrokerId,
        call: &Request,
    ) -> Result<T> {
        let mut body = KIND.to_be_bytes().to_vec();
        postcard::to_extend(call, &mut body).map_err(unavailable)?;
        let body = Bytes::from(body);
        let target = Target { broker, partition: None, timeout_ms: self.timeout_ms(), grace_ms: 0 };
        let response = request(|reply| {
            if broker == self.calls.broker() {
                self.hub.serve(&body, reply.map(Ok))
            } else {
                self.calls.exchange(target, body, reply)
            }
        });
        let response: Option<Result<Bytes>> =
            response.await?.ok().and_then(|bytes| postcard::from_bytes(&bytes).ok());
        let response = response.unwrap_or_else(|| Err(unavailable("no response")));
        postcard::from_bytes(&response.map_err(|fault| fault.of(format_args!("broker {broker}")))?)
            .map_err(unavailable)
    }

    pub(crate) fn live_brokers(&self) -> Vec<BrokerId> {
        self.image().brokers().filter(|broker| !broker.lost).map(|broker| broker.id).collect()
    }

    pub(crate) async fn call_all<T: DeserializeOwned>(
        &self,
        brokers: &[BrokerId],
        request: Request,
    ) -> Vec<Result<T>> {
        join_all(brokers.iter().map(|broker| self.call(*broker, &request))).await
    }

    pub(crate) async fn put_marker(&self) -> Result<ObjectRef> {
        // A broker that has just started may not have read the cluster's id yet.
        self.expect(|| self.image().cluster_id().is_some()).await?;
        let cluster = self.cluster_id();
        self.put(&names::directory(&cluster, "markers/"), vec![format::encode(&cluster)]).await
    }

    /// Serves [`Request::Check`].
    pub(crate) async fn check_access(&self, marker: &ObjectRef) -> Result {
        if self.access == StoreAccess::ReadOnly {
            return self.list(names::BACKUPS).await.map(drop);
        }
        self.get(marker).await.map_err(|fault| match fault {
            Fault::Corrupt(_) => unavailable(
                "it does not see the objects of another broker; object_store.url must name the \
                 same bucket or shared directory on all brokers",
            ),
            fault => fault,
        })?;
        self.list(&names::directory(&self.cluster_id(), "markers")).await?;
        self.discard_marker(&self.put_marker().await?).await
    }

    async fn discard_marker(&self, marker: &ObjectRef) -> Result {
        if self.access != StoreAccess::Full {
            return Ok(());
        }
        self.delete(&marker.name).await.map_err(|fault| {
            unavailable(format!(
                "{fault}; if the keys must not delete, set object_store.access to no-delete"
            ))
        })
    }

    /// Precedes all work that writes to the store.
    pub(crate) async fn check_store(&self) -> Result {
        self.require_unfenced()?;
        self.check_marker().await?;
        self.check_fence().await
    }

    /// Checks that the store is the one that the cluster has used so far, and not, for example, the
    /// empty mount point of a shared directory. The first use checks that all brokers share it.
    pub(crate) async fn check_marker(&self) -> Result {
        let marker = || self.image().catalog().state.marker.clone();
        loop {
            let old = marker();
            if let Some(old) = &old
                && self.read_checked(&old.name, old.size, Ok).await?.is_some()
            {
                return Ok(());
            }
            let _only_one = self.marking.lock().await;
            if marker() == old {
                self.replace_marker(old.clone()).await?;
                self.expect(|| marker() != old).await?;
            }
        }
    }

    async fn replace_marker(&self, old: Option<ObjectRef>) -> Result {
        let new = self.put_marker().await?;
        let checks = self.call_all::<()>(&self.live_brokers(), Request::Check(new.clone())).await;
        let fault = match checks.into_iter().collect() {
            Ok(()) => match self.decide(ArchiveRequest::SetMarker(old, new.clone())).await {
                Err(Fault::Rejected(reason)) => Fault::Unavailable(reason),
                result => return result,
            },
            Err(fault) => fault,
        };
        self.discard_marker(&new).await.and(Err(fault))
    }
}
