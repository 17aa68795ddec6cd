//! A checkpoint of the store: the tree's tables, with the store's totals and quotas in their note.

use std::io;
use std::sync::Arc;

use synod_cluster::state_log::checkpoint::{
    CheckpointDir, CheckpointStatus, Checkpointing, Prefix, Save,
};
use synod_etcd::messages::Quota;
use synod_etcd::protobuf::{Budget, Message};

use super::limits::ENTRY_SIZE;
use super::record::Lease;
use super::store::Totals;
use super::tree::Tree;
use super::version::Version;
use super::{Store, keys};

synod_etcd::messages! {
    Note { 1 end: u64, 2 epoch: i64, 3 totals: Totals, 4 quotas: Vec<Quota> }
}

pub(super) const CHECKPOINTING: Checkpointing<Store> = Checkpointing {
    restore,
    begin,
    status,
    attach: |store, log| store.log = Some(log),
    check_cache: |store| store.tree.check_cache(),
};

fn restore(dir: &CheckpointDir) -> io::Result<(Store, Prefix)> {
    let (tree, note) = Tree::open(dir)?;
    let Note { end, epoch, totals, quotas } =
        Note::decode(&note, Budget::ANSWER).or(Err(io::ErrorKind::InvalidData))?;
    let leases = tree.scan(keys::from(keys::lease(i64::MIN))).filter_map(|(key, lease)| {
        Some((keys::lease_of(&key), Lease::decode(&lease?, Budget::ANSWER).ok()?))
    });
    let store =
        Store { leases: leases.collect(), tree, totals, quotas: Arc::new(quotas), log: None };
    Ok((store, Prefix { end, epoch: epoch as i32 }))
}

fn begin(store: &mut Store, Prefix { end, epoch }: Prefix) -> Save<Store> {
    let (totals, quotas) = (store.totals.clone(), store.quotas.to_vec());
    store.tree.freeze(end, Note { end, epoch: epoch.into(), totals, quotas }.encode().into());
    let tree = store.tree.clone();
    Box::new(move |dir| {
        let kept =
            |key: &[u8], value| if keys::holds_version(key) { Version::kept(value) } else { value };
        let flushed = tree.flush(dir, kept)?;
        Ok(Box::new(|store| store.tree.handle_flushed(flushed)))
    })
}

fn status(Store { tree, totals, .. }: &Store) -> CheckpointStatus {
    CheckpointStatus {
        saved_end: tree.saved_number(),
        unsaved_size: tree.unsaved_size(),
        live_size: totals.present_size.saturating_sub(totals.key_count * ENTRY_SIZE),
        is_corrupt: tree.is_corrupt(),
    }
}
