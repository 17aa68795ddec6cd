//! Recovers a cluster from one stopped broker's metadata log, after most voters lost their disks.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use synod_cluster::config::{Config, HostPort};
use synod_cluster::controller::losses;
use synod_cluster::metadata::record::Listener;
use synod_cluster::metadata::{BrokerId, Membership, MetadataImage};
use synod_log::identity::DirectoryId;
use synod_log::key::PartitionKey;
use synod_log::{DataDir, Log, LogConfig, OsStorage};
use synod_replica::metadata_quorum::{METADATA_KEY, replay_all};
use synod_replica::partition::{Copies, Past, recover};
use synod_wire::messages::operate_cluster::Remains;

use super::open::open_storage;
use super::storage::Storage;
use crate::metrics::Metrics;
use crate::node_identity::{id_of, membership_of};
use crate::random::random_id;

/// More membership changes than the lost brokers can have decided without this one.
const SKIPPED_VERSIONS: u64 = 1 << 20;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// A data directory that is about to become its cluster's only voter.
#[derive(Debug)]
pub struct Recovery {
    storage: Storage,
    membership: Membership,
}

impl Recovery {
    /// Opens the directory as a start does, and tells what would be left without these brokers.
    ///
    /// # Errors
    /// The directory cannot be used, or the cluster has a safe way on.
    pub fn open(path: &Path, lost: &[i32]) -> Result<(Recovery, Remains)> {
        if !path.join("meta").exists() {
            return Err(format!("{} is not a broker's data directory", path.display()).into());
        }
        let claimed = DataDir::claim(
            Arc::new(OsStorage),
            path,
            DataDir::UNNUMBERED,
            DirectoryId(random_id()?),
        )?;
        let (me, kept, founders) =
            (id_of(&claimed), membership_of(&claimed)?, claimed.initial_membership().cloned());
        let config = Config { data_dir: path.to_owned(), ..Config::default() };
        let (storage, _) = open_storage(&config, claimed, &Arc::new(Metrics::new()))?;
        let (log, round) = open_log(&storage, METADATA_KEY)?;
        let mut image = replay_all(&log)?;
        let founders = founders.into_iter().flat_map(|it| it.members);
        let founders = Membership::of(
            founders.map(|it| (it.node_id, it.directory.to_string(), address(&image, it.node_id))),
        );
        let memberships = kept.iter().chain(image.membership().map(|it| &**it));
        let membership =
            without(memberships.max_by_key(|it| it.version).unwrap_or(&founders), me, lost)?;
        image.apply(image.end(), &membership.clone().into())?;
        let mut remains = Remains { metadata: Some((round, log.end())), partitions: Vec::new() };
        for (key, loss) in losses(&image) {
            let is_here = loss.survivors.contains(&me.as_wire());
            let end =
                is_here.then(|| open_log(&storage, key)).transpose()?.map(|(log, _)| log.end());
            remains.partitions.push((loss, end));
        }
        Ok((Recovery { storage, membership }, remains))
    }

    /// Writes the lost brokers off. All else follows when the survivors start.
    ///
    /// # Errors
    /// The device failed.
    pub fn carry_out(self) -> Result<()> {
        Ok(self.storage.data_dir.keep_membership(&self.membership.encode())?)
    }
}

/// A log, and the round in which it was accepted.
fn open_log(storage: &Storage, key: PartitionKey) -> Result<(Log, u32)> {
    let journaled = storage.recovered.get(&key).copied().unwrap_or_default();
    let past = Past { journaled, corrupt: Vec::new(), copies: Copies::One };
    let journal = |record| storage.journal.submit_and_wait(vec![record]);
    let (log, durable) = recover(&storage.data_dir, key, LogConfig::default(), &past, journal)?;
    Ok((log, durable.accepted_ballot.round))
}

/// Where a founder listened last. It tells the right address when it registers.
fn address(image: &MetadataImage, node: u32) -> String {
    let endpoint = image.broker(BrokerId(node)).and_then(|it| it.endpoint(Listener::Peer));
    let bound = endpoint
        .and_then(|it| Some(std::net::SocketAddr::new(it.host.as_ref()?.parse().ok()?, it.port)));
    bound
        .map(HostPort::from)
        .filter(|it| !it.is_unspecified())
        .unwrap_or(HostPort::loopback(0))
        .to_string()
}

fn without(before: &Membership, me: BrokerId, lost: &[i32]) -> Result<Membership> {
    let mut membership = Membership {
        version: before.version + SKIPPED_VERSIONS,
        voters: vec![me],
        old_voters: Vec::new(),
        ..before.clone()
    };
    for number in lost {
        match before.numbered(*number) {
            None => return Err(format!("the cluster has no broker {number}").into()),
            Some(it) if it.id == me => {
                return Err(format!(
                    "this is the data directory of broker {me}, which is listed as lost"
                )
                .into());
            }
            Some(_) => membership.write_off(*number),
        }
    }
    if before.replica_set().is_quorum(|node| membership.member(BrokerId(node.0)).is_some()) {
        return Err("a majority of the voters remains: start them, and run the command without \
             --data-dir"
            .into());
    }
    Ok(membership)
}
