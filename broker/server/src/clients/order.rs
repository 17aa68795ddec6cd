//! Which requests of one connection may run at the same time.
//!
//! Kafka handles one request of a connection at a time, and clients rely on that: librdkafka sends
//! EndTxn after AddPartitionsToTxn without waiting. So a request starts when all earlier ones have
//! finished, except where the order is not observable or is kept in another way:
//!
//! | earlier | later | why the later one need not wait |
//! |---|---|---|
//! | Produce | Produce | their batches reach each shard in order |
//! | Metadata | Metadata | as in Kafka, a topic that one creates may be unknown to the next |
//! | a read | a read or Fetch | neither changes anything |
//! | Fetch, JoinGroup, SyncGroup | any | these may be waiting for the later request |

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_wire::ApiKey;
use tokio::sync::watch;

/// How a request is ordered against the others of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Produce,
    Metadata,
    Read,
    /// The default, for every API that is not known to be safe to run concurrently.
    Exclusive,
}

impl Class {
    fn of(api: ApiKey) -> Class {
        match api {
            ApiKey::PRODUCE => Class::Produce,
            ApiKey::METADATA => Class::Metadata,
            ApiKey::FETCH
            | ApiKey::LIST_OFFSETS
            | ApiKey::OFFSET_FETCH
            | ApiKey::OFFSET_FOR_LEADER_EPOCH
            | ApiKey::API_VERSIONS => Class::Read,
            _ => Class::Exclusive,
        }
    }
}

/// The requests of one connection that later ones may have to wait for. All are of one class.
#[derive(Debug)]
pub struct RequestOrder {
    class: Class,
    running: watch::Sender<()>,
}

/// Held for as long as a request runs.
#[derive(Debug)]
pub struct Running {
    _counted: Option<watch::Receiver<()>>,
}

impl Default for RequestOrder {
    fn default() -> RequestOrder {
        RequestOrder { class: Class::Exclusive, running: watch::Sender::new(()) }
    }
}

impl RequestOrder {
    /// Starts the connection's next request. `None` if it has to wait for [`idle`](Self::idle).
    pub fn start(&mut self, api: ApiKey) -> Option<Running> {
        let class = Class::of(api);
        let overlaps = class == self.class && class != Class::Exclusive;
        if !overlaps && !self.running.is_closed() && !is_planted(PlantedBug::RequestsOvertake) {
            return None;
        }
        self.class = class;
        let waits_for_others =
            matches!(api, ApiKey::FETCH | ApiKey::JOIN_GROUP | ApiKey::SYNC_GROUP);
        Some(Running { _counted: (!waits_for_others).then(|| self.running.subscribe()) })
    }

    /// Waits until no running request blocks later ones.
    pub(crate) async fn idle(&self) {
        self.running.closed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_pairs_of_apis_run_concurrently() {
        let reads = ["ListOffsets", "OffsetFetch", "OffsetForLeaderEpoch", "ApiVersions"];
        let all = || (0..=i16::from(u8::MAX)).map(ApiKey).chain([ApiKey::OPERATE_CLUSTER]);
        for (earlier, later) in all().flat_map(|earlier| all().map(move |later| (earlier, later))) {
            let expected = match (earlier.name(), later.name()) {
                ("Fetch" | "JoinGroup" | "SyncGroup", _) => true,
                ("Produce", "Produce") | ("Metadata", "Metadata") => true,
                (earlier, later) => {
                    reads.contains(&earlier) && (reads.contains(&later) || later == "Fetch")
                }
            };
            let mut order = RequestOrder::default();
            let running = order.start(earlier).expect("the first request starts at once");
            assert_eq!(order.start(later).is_some(), expected, "{later} behind {earlier}");
            drop(running);
            assert!(order.start(later).is_some(), "{later} after {earlier} has finished");
        }
    }
}
