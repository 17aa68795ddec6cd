//! Safety invariants, one file each, numbered as in the fault model.
//!
//! | invariant | checked |
//! |---|---|
//! | S1 one value per offset | whenever a replica learns that something is decided |
//! | S2 one leader per round | after each turn of a broker |
//! | S3 said is durable | for each message, and at each restart |
//! | S4 decided is durable on a majority | whenever a leader's decided end moves |
//! | S5 acked is kept | at each ack, and at the end on every replica |
//! | S6 equal prefixes | at the end, every byte |
//! | S7 order of a producer, S8 no duplicate | whenever something is decided |
//! | S9 high watermark, S10 fetched is decided | for each fetch |
//! | S9 last stable offset | after each turn of a leader |
//! | S11 transactions are whole | for each marker, and at the end over all that was written |
//! | S12 committed offsets | for each response to a member of a group |
//! | S13 one owner per partition | for each accepted heartbeat in a consumer group |
//! | S15 state matches its log | the metadata image after each turn, producers at the end |
//! | S16 definite errors | at the end |
//! | S17 faulty never denies | at each restart, and by S1 and S10 |
//! | S18 quorums intersect | for each ballot that a replica leads or stands in |
//! | S19 deletion by decision | after each turn, and at each restart |
//! | S20 no unknown incarnation votes | for each promise and acceptance |
//! | S21 bounded queues | after each turn |
//! | S22 deleted stays deleted | after each turn of a leader |
//! | S23 compaction keeps the last values | for each reader that comes to the end, and at the end |
//! | S24 keys, watches, leases and locks | at the end, each response against the log |
//! | S25 deliveries to third-party producers | for each response, and at the end against the log |
//! | S26 share groups | for each response to a worker, and at the end against the logs |
//! | S27 scheduled delivery | for each delivered record, and at the end |
//! | S28 mirrors | for each decided batch and each fetched offset, and at the end |
//! | S29 receipts | for each response to a worker without a session, and at the end |
//! | S30 object store | after each change of the store or the metadata, and for each restore |
//! | S31 schemas | for each response of the registry, and at the end for each id |
//!
//! S14 (a superseded leader acks nothing) is S5 at the time of the ack: what it acks would not be
//! decided.

pub(super) mod s01_one_value;
pub(super) mod s02_one_leader;
pub(super) mod s03_promises;
pub(super) mod s04_decided_end;
pub(super) mod s05_acked;
pub(super) mod s06_prefixes;
pub(super) mod s07_order;
pub(super) mod s08_no_duplicate;
pub(super) mod s09_high_watermark;
pub(super) mod s09_stable_offset;
pub(super) mod s10_fetched;
pub(super) mod s11_transactions;
pub(super) mod s12_offsets;
pub(super) mod s13_one_owner;
pub(super) mod s15_producers;
pub(super) mod s15_state;
pub(super) mod s16_definite;
pub(super) mod s17_corruption;
pub(super) mod s18_quorums;
pub(super) mod s19_deletion;
pub(super) mod s20_known_voters;
pub(super) mod s21_bounds;
pub(super) mod s22_deleted;
pub(super) mod s23_compaction;
pub(super) mod s24_keys;
pub(super) mod s25_deliveries;
pub(super) mod s26_queues;
pub(super) mod s27_schedules;
pub(super) mod s28_mirrors;
pub(super) mod s29_receipts;
pub(super) mod s30_archive;
pub(super) mod s31_schemas;

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;
use synod_replica::metadata_quorum::METADATA_KEY;

use self::s01_one_value::OneValue;
use self::s02_one_leader::OneLeader;
use self::s03_promises::PersistedPromises;
use self::s07_order::Order;
use self::s09_high_watermark::HighWatermark;
use self::s09_stable_offset::StableOffset;
use self::s12_offsets::Offsets;
use self::s13_one_owner::Owners;
use self::s15_producers::Producers;
use self::s15_state::ExpectedState;
use self::s17_corruption::Corruption;
use self::s18_quorums::Quorums;
use self::s19_deletion::Deletion;
use self::s20_known_voters::KnownVoters;
use self::s22_deleted::Deleted;
use self::s23_compaction::Compacted;
use self::s25_deliveries::Deliveries;
use self::s26_queues::Ledger;
use self::s27_schedules::Schedules;
use crate::checks::history::{FIRST_TIMESTAMP, History};
use crate::checks::violation::Checked;
use crate::workloads::archive::is_restored;
use crate::workloads::compaction::{COMPACTED_ID, COMPACTED_KEY, is_compacted};
use crate::workloads::mirror::{self, is_mirrored};
use crate::workloads::queues::is_of_queues;
use crate::workloads::scheduled::is_of_schedules;
use crate::workloads::transactions::is_transacted;

/// What the invariants remember of a run.
#[derive(Debug, Default)]
pub(crate) struct Invariants {
    pub(crate) decided: OneValue,
    pub(crate) leaders: OneLeader,
    pub(crate) persisted_promises: PersistedPromises,
    pub(crate) order: Order,
    pub(crate) watermark: HighWatermark,
    pub(crate) stable_offset: StableOffset,
    pub(crate) corruption: Corruption,
    pub(crate) deletion: Deletion,
    pub(crate) offsets: Offsets,
    pub(crate) owners: Owners,
    pub(crate) state: ExpectedState,
    pub(crate) producers: Producers,
    pub(crate) quorums: Quorums,
    pub(crate) known_voters: KnownVoters,
    pub(crate) deleted: Deleted,
    /// By topic.
    deliveries: BTreeMap<[u8; 16], Deliveries>,
    pub(crate) compaction: BTreeMap<PartitionKey, Compacted>,
    /// By the group's index and the partition.
    pub(crate) queues: BTreeMap<(usize, PartitionKey), Ledger>,
    pub(crate) messages: s29_receipts::Messages,
    pub(crate) schedules: Schedules,
    pub(crate) archive: s30_archive::Archive,
    pub(crate) mirrors: [s28_mirrors::Copy; mirror::PARTITIONS],
}

impl Invariants {
    /// What third-party producers wrote to the topic of this partition.
    pub(crate) fn deliveries(&mut self, key: PartitionKey) -> &mut Deliveries {
        self.deliveries.entry(key.topic).or_default()
    }

    /// S25 at the end, given the logs of the transacted topic.
    pub(crate) fn check_deliveries(&self, transacted: &[(PartitionKey, Bytes)]) -> Checked {
        self.deliveries.iter().try_for_each(|(topic, deliveries)| match *topic {
            COMPACTED_ID => deliveries.check_compacted(self.compaction.get(&COMPACTED_KEY)),
            _ => deliveries.check_logs(transacted),
        })
    }

    /// Batches of the metadata log are decided.
    pub(crate) fn metadata_decided(&mut self, batches: &Bytes) -> Checked {
        for (key, assigned) in self.state.decided(batches)? {
            self.leaders.assigned(key, assigned)?;
        }
        for topic in self.state.take_deleted() {
            self.deletion.decided(topic);
        }
        Ok(())
    }

    /// A replica reports a batch as decided.
    pub(crate) fn decided(
        &mut self,
        who: impl std::fmt::Display,
        key: PartitionKey,
        header: &BatchHeader,
        history: &mut History,
    ) -> Checked {
        if is_compacted(key) || is_restored(key) {
            self.decided.note_end(key, header.end_offset());
            return Ok(());
        }
        if is_mirrored(key) {
            // A mirror may delete a batch in the turn in which it is decided.
            self.decided.note_end(key, header.base_offset());
        }
        if !self.decided.observe(who, key, header)? {
            return Ok(());
        }
        if is_transacted(key) || is_of_queues(key) || is_of_schedules(key) || is_mirrored(key) {
            // S11 and S26 to S28 check their content.
            return Ok(());
        }
        // A topic that takes a deleted one's name gets its markers, which have no sequence number.
        if !header.is_control()
            && let Some(expected) = self.order.observe(key, header)
        {
            Order::check(key, header, expected)?;
            s08_no_duplicate::check(key, header, expected)?;
        }
        if key == METADATA_KEY {
            // Not a client's.
            return Ok(());
        }
        self.producers.decided(key, header);
        let id = header.base_timestamp() - FIRST_TIMESTAMP;
        if let Some(batch) = u64::try_from(id).ok().and_then(|id| history.batch_mut(id)) {
            let offset = header.base_offset();
            s08_no_duplicate::check_once(batch, offset)?;
            batch.decided_at.get_or_insert(offset);
        }
        Ok(())
    }
}
