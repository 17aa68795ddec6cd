//! Finds each broker's latest incarnation in the metadata log.
//!
//! A newly opened replica does not know yet which records are decided, but it may be the only live
//! one that has a broker's latest registration. So undecided records count too. That is safe
//! because a broker persists its incarnation before it requests the registration.

use std::collections::BTreeMap;

use synod_cluster::metadata::{MetadataImage, MetadataRecord};
use synod_cluster::state_log::batches::decode;
use synod_cluster::state_log::{StateError, StateMachine};
use synod_log::{Log, LogError};
use synod_wire::batch::Batches;

use crate::messages::Incarnation;

/// Bytes that are read at a time.
const READ_SIZE: usize = 1 << 20;

/// How the records begin that tell of starts: the others need not be decoded.
const TELLING: [&[u8]; 2] = [br#"{"kind":"broker_registered""#, br#"{"kind":"snapshot_begun""#];

/// The last start of each broker that the log tells of. What cannot be read is passed over: the
/// replica has it repaired.
///
/// # Errors
/// The device failed.
pub fn known_starts(log: &Log) -> Result<BTreeMap<u32, Incarnation>, LogError> {
    let mut known = BTreeMap::new();
    let (view, end) = (log.view(), log.end());
    let mut from = log.start();
    while from < end {
        let slice = match view.read(from, READ_SIZE, true, end) {
            Ok(slice) if slice.next_offset > from => slice,
            Err(LogError::Corrupt { offsets, .. }) if offsets.end > from => {
                from = offsets.end;
                continue;
            }
            Ok(_) | Err(LogError::Corrupt { .. }) => break,
            Err(error) => return Err(error),
        };
        from = slice.next_offset;
        for batch in slice.batches.into_iter().flat_map(Batches::new) {
            let records = batch.ok().and_then(|batch| decode(&batch).ok());
            for record in records.into_iter().flat_map(|(_, records)| records) {
                note(&mut known, record.value.as_deref().unwrap_or_default());
            }
        }
    }
    Ok(known)
}

fn note(known: &mut BTreeMap<u32, Incarnation>, value: &[u8]) {
    if !TELLING.iter().any(|kind| value.starts_with(kind)) {
        return;
    }
    match MetadataRecord::decode(value) {
        Ok(MetadataRecord::BrokerRegistered { broker, incarnation, start, .. }) => {
            known.insert(broker.0, Incarnation { start, random: incarnation.0 });
        }
        Ok(MetadataRecord::SnapshotBegun { cluster }) => {
            let brokers = cluster.brokers.iter();
            known.extend(brokers.map(|broker| (broker.id.0, broker.registered().into())));
        }
        _ => {}
    }
}

/// The state after all that a log holds, decided or not: what a cluster has that goes on with it
/// alone.
///
/// # Errors
/// Some of it cannot be read or applied.
pub fn replay_all(log: &Log) -> Result<MetadataImage, StateError> {
    let (mut image, mut from) = (MetadataImage::default(), log.start());
    while from < log.end() {
        let slice = log.view().read(from, READ_SIZE, true, log.end())?;
        from = slice.next_offset.max(from + 1);
        for batch in slice.batches.into_iter().flat_map(Batches::new) {
            let (base, records) = decode(&batch?)?;
            for (offset, record) in (base..).zip(&records) {
                image.apply(offset, &MetadataImage::decode(record)?)?;
            }
        }
    }
    Ok(image)
}
