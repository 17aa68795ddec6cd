//! Restores one partition. Its log's end is the progress, and replication does the rest.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures_util::StreamExt;
use synod_cluster::metadata::archive::{Archived, Repair};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::{EncodedRecord, batches};
use synod_groups::transactions::{Phase, TRANSACTIONS_TOPIC, Transaction, TransactionRecord};
use synod_kv::{KV_TOPIC, revision_jump};
use synod_log::Batch;
use synod_replica::partition::LastDelivery;
use synod_wire::Str;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::Leader;
use super::append::at;
use crate::context::Archive;
use crate::fault::{Result, corrupt, unavailable};
use crate::format::SavedPartition;
use crate::peers::{Progress, Restoration};

impl Leader {
    /// Leaves out the `skipped` offsets, which are in order.
    pub(crate) async fn load(
        &self,
        restoration: Restoration,
        skipped: Vec<Range<u64>>,
    ) -> Result<Progress> {
        let progress = || {
            Ok(match self.archived().restored {
                Some(_) => Progress::Done(restoration.saved.clone()),
                None => Progress::At(self.view.high_watermark()),
            })
        };
        self.drive(progress, |leader| leader.restore(restoration.clone(), skipped.clone())).await
    }

    async fn restore(self, restoration: Restoration, skipped: Vec<Range<u64>>) -> Result {
        let Restoration { saved, round, committed } = restoration;
        let local = saved.local();
        let start = saved.position.start;
        for offsets in &skipped {
            self.copy(&saved, offsets.start).await?;
            self.fill_aborting(offsets.end).await?;
        }
        self.copy(&saved, local.end).await?;
        self.append(&match &committed {
            _ if is_planted(PlantedBug::RestoredTransactionsOpen) => Vec::new(),
            Some(committed) => self.markers(committed),
            None => self.closing_records(&saved, &skipped).await?,
        })
        .await?;
        let end = self.view.log_end();
        self.wait(|| self.view.high_watermark() >= end).await?;
        self.delete_local(local.start).await?;
        let root = saved.within(start..local.start);
        let image = self.archive.image();
        self.commit(Archived {
            generation: image.catalog().state.generation,
            repair: Repair { id: image.catalog().state.repair_id, ..Repair::default() },
            is_tiered: root.is_some(),
            start,
            root,
            stable_end: local.start,
            local_start: local.start,
            origin: Some(saved.origin),
            restored: Some((round, local.end)),
            own_start: if committed.is_some() { end } else { 0 },
            ..Archived::default()
        })
        .await
    }

    /// Continues the log with the saved records before `end`.
    async fn copy(&self, saved: &SavedPartition, end: u64) -> Result {
        let start = saved.local().start;
        let mut downloads =
            self.archive.download(saved.within(start.max(self.view.log_end())..end));
        while let Some((extent, data)) = downloads.next().await {
            let (data, _permit) = data?;
            let batches = Vec::from_iter(data.batches(extent.start..extent.end));
            self.recall_deliveries(saved, batches.first().map_or(0, Batch::base_offset)).await?;
            self.append(&batches).await?;
        }
        self.recall_deliveries(saved, start).await?;
        self.fill(start).await
    }

    /// Appends placeholders for the schedulers' last batches that are not restored to the disk. The
    /// log remembers them after their deletion, and so detects a repeated delivery.
    async fn recall_deliveries(&self, saved: &SavedPartition, end: u64) -> Result {
        let missing = saved
            .position
            .deliveries
            .iter()
            .filter(|delivery| (self.view.log_end()..end).contains(&delivery.offset));
        let placeholder = |&LastDelivery { offset, producer_id, producer_epoch, sequence }| {
            let stamp = ProducerStamp { producer_id, producer_epoch, base_sequence: sequence };
            batch(offset, &EncodedRecord::default(), stamp, -1)
        };
        self.append(&missing.map(placeholder).collect::<Result<Vec<_>>>()?).await
    }

    /// The records that keep the clients of the old cluster from continuing as if nothing was lost:
    /// open transactions are aborted, and fencing tokens jump ahead.
    async fn closing_records(
        &self,
        saved: &SavedPartition,
        skipped: &[Range<u64>],
    ) -> Result<Vec<Batch>> {
        let image = self.archive.image();
        let now_ms = self.archive.now().wall_ms;
        let mut records = Vec::new();
        match image.stored_topic(self.topic()).map(|topic| &*topic.name) {
            Some(KV_TOPIC) => records.push(revision_jump(now_ms)),
            Some(TRANSACTIONS_TOPIC) => {
                for (id, known) in unfinished_transactions(&self.archive, saved, skipped).await? {
                    let Some(transaction) = known.expired(now_ms).map(Arc::new) else { continue };
                    records.push(
                        TransactionRecord::Known { id, transaction }
                            .encode()
                            .map_err(unavailable)?,
                    );
                }
            }
            _ => {}
        }
        let numbered = (saved.position.end..).zip(&records);
        numbered
            .map(|(offset, record)| batch(offset, record, ProducerStamp::NONE, now_ms))
            .collect()
    }
}

fn batch(
    offset: u64,
    record: &EncodedRecord,
    stamp: ProducerStamp,
    timestamp: i64,
) -> Result<Batch> {
    let mut builder = BatchBuilder::new();
    let key = record.key.as_deref();
    let value = record.value.as_deref();
    builder
        .append(&NewRecord { timestamp, key, value, ..NewRecord::default() })
        .map_err(unavailable)?;
    let bytes = builder.build(Compression::None, stamp).map_err(unavailable)?;
    Ok(at(offset, Batch::parse(bytes).map_err(unavailable)?.0))
}

/// Replays a transaction coordinator's log in a backup, for the transactions that lack markers.
pub(crate) async fn unfinished_transactions(
    archive: &Archive,
    saved: &SavedPartition,
    skipped: &[Range<u64>],
) -> Result<BTreeMap<Str, Arc<Transaction>>> {
    let mut unfinished = BTreeMap::new();
    let mut downloads = archive.download(saved.root.clone());
    while let Some((extent, data)) = downloads.next().await {
        if skipped.iter().any(|offsets| offsets.contains(&extent.start)) {
            // Any of them may have ended there, and its producer may have begun another.
            unfinished.retain(|_, transaction: &mut Arc<Transaction>| {
                transaction.phase == Phase::Ongoing
            });
            continue;
        }
        let applied = data?.0.batches(extent.start..extent.end).try_for_each(|batch| {
            let batch = synod_wire::batch::Batch::split_from(&mut batch.to_bytes())?;
            for record in batches::decode(&batch)?.1 {
                match TransactionRecord::decode(&record)? {
                    TransactionRecord::Known { id, transaction }
                        if matches!(transaction.phase, Phase::Ongoing | Phase::Prepared(_)) =>
                    {
                        unfinished.insert(id, transaction)
                    }
                    TransactionRecord::Known { id, .. } | TransactionRecord::Forgotten { id } => {
                        unfinished.remove(&id)
                    }
                    TransactionRecord::Unknown => None,
                };
            }
            Ok::<_, synod_cluster::state_log::StateError>(())
        });
        applied.map_err(|error| {
            corrupt(&extent.object.name, format_args!("has an invalid record: {error}"))
        })?;
    }
    Ok(unfinished)
}
