//! The cut: the positions of all partitions, and the metadata, at one moment.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::try_join_all;
use synod_cluster::metadata::{DEFAULTS_LEVEL, MetadataImage};
use synod_log::PartitionKey;
use synod_replica::calls::{Job, PauseId};
use synod_replica::partition::Position;

use crate::context::{Archive, request};
use crate::fault::{Result, unavailable};
use crate::leader::Leader;
use crate::peers::{Positions, Request};

pub(super) struct Cut {
    pub(super) time_ms: i64,
    pub(super) image: Arc<MetadataImage>,
    /// Lacks the partitions that had no leader.
    pub(super) positions: BTreeMap<PartitionKey, Position>,
}

/// Pauses all brokers for one round trip. The caller must still be the controller of `round`
/// afterwards, because only that proves that no partition had a later leader.
pub(super) async fn take(archive: &Archive, round: u32) -> Result<Cut> {
    let brokers = archive.live_brokers();
    let id = (round, archive.next_number());
    // A broker that does not respond would make the others wait for the whole pause.
    let began_ms = archive.now().mono_ms;
    archive.call_all::<()>(&brokers, Request::Ping).await.into_iter().collect::<Result>()?;
    let pause = match archive.image().has_level(DEFAULTS_LEVEL) {
        true => Request::PauseAcross(id, archive.now().mono_ms - began_ms),
        false => Request::Pause(id),
    };
    let paused = archive.call_all::<()>(&brokers, pause).await;
    let image = archive.image();
    let time_ms = archive.now().wall_ms;
    let responses = archive.call_all::<Positions>(&brokers, Request::Unpause(id)).await;
    paused.into_iter().collect::<Result>()?;
    let mut led = BTreeMap::new();
    for response in responses {
        for (topic, index, position) in response? {
            led.insert((topic, index, position.round), position);
        }
    }
    let mut positions = BTreeMap::new();
    for topic in image.topics() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            if let Some(position) = led.remove(&(topic.id.bytes(), index, partition.round)) {
                positions.insert(topic.id.partition(index), position);
            }
        }
    }
    Ok(Cut { time_ms, image, positions })
}

/// Gives a job to each shard, and collects the responses.
async fn on_all_shards<T: Send + 'static>(
    archive: &Archive,
    job: impl Fn(synod_cluster::reply::Reply<T>) -> Job,
) -> Result<Vec<T>> {
    let calls = &archive.calls;
    try_join_all(
        (0..calls.shard_count()).map(|shard| request(|reply| calls.submit(shard, job(reply)))),
    )
    .await
}

pub(crate) async fn pause(archive: &Archive, id: PauseId, round_trip_ms: u64) -> Result {
    on_all_shards(archive, |reply| Job::Pause { id, round_trip_ms, reply }).await.map(drop)
}

/// Leaves out the partitions whose leader changes before their positions are decided.
pub(crate) async fn unpause(archive: &Rc<Archive>, id: PauseId) -> Result<Positions> {
    let mut positions = Vec::new();
    for shard in on_all_shards(archive, |reply| Job::Unpause(id, reply)).await? {
        let too_late = || unavailable("the brokers took too long to pause for the cut");
        for (key, position) in shard.ok_or_else(too_late)? {
            if let Ok(leader) = Leader::of(archive, key)
                && leader.wait_until_decided(position.round, position.end).await.is_ok()
            {
                positions.push((key.topic, key.partition, position));
            }
        }
    }
    Ok(positions)
}
