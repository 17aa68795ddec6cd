//! Checks a restored topic, and restores a backup into a new cluster whose brokers crash meanwhile.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_archive::format::SavedTopic;
use synod_cluster::metadata::TopicId;
use synod_cluster::reply::Reply;
use synod_log::PartitionKey;

use super::RESTORED_TOPIC;
use crate::agenda::{MS, SECOND};
use crate::checks::violation::{Checked, Violation, demand};
use crate::invariants::s11_transactions;
use crate::options::Options;
use crate::workloads::flags::Workload;
use crate::workloads::transactions::DATA_TOPIC;
use crate::world::World;

const NAME: &str = "liveness: a restored cluster";

impl World {
    /// At the end of a run.
    pub(crate) fn check_restores(&mut self) -> Checked {
        let image = self.controller.image().clone();
        let backups = &image.catalog().backups;
        if backups.is_empty() {
            return Ok(());
        }
        self.invariants.check_archive(&image)?;
        if let Some(topic) = image.topic(RESTORED_TOPIC)
            && let Some((saved, is_complete)) = self.invariants.archive.restoring.get(&topic.id)
        {
            self.check_restored(self, topic.id, saved, *is_complete)?;
        }
        let backup = &backups[self.archive.random.index(backups.len())];
        let contents = self.invariants.archive.objects.contents(backup)?;
        // An operator has begun to delete it.
        if !self.invariants.archive.objects.entries().any(|it| it == **backup) {
            return Ok(());
        }
        let new = self.restore_cluster(&backup.info.name)?;
        let (before, after) =
            (&self.invariants.archive.objects.all, &new.invariants.archive.objects.all);
        let changed = before.iter().find(|it| after.get(it.0) != Some(it.1));
        demand(NAME, changed.is_none(), || format!("the new cluster has changed {changed:?}"))?;
        contents
            .topics
            .iter()
            .try_for_each(|it| self.check_restored(&new, it.id, it, contents.lacks.is_empty()))
    }

    fn restore_cluster(&mut self, backup: &str) -> Result<World, Violation> {
        let (seed, count) = (self.archive.random.next(), self.archive.random.pick(&[1, 1, 1, 3]));
        let workload = Workload { archives: true, ..Workload::GOVERNED };
        let options =
            Options { workload, is_lean: true, is_restored: true, ..Options::calm(count, count) };
        let mut new = World::of(seed, options, Vec::new(), None, self.trace.is_printed());
        new.invariants.archive.objects = self.invariants.archive.objects.clone();
        while !new.is_restored() {
            demand(NAME, new.now < 60 * SECOND, || {
                format!("{:?}\n{}", new.controller.image().catalog(), new.describe())
            })?;
            let (broker, until) = (new.random.index(count), new.now + 50 * MS);
            new.healed_at = (new.now > 3 * SECOND).then_some(0);
            if new.healed_at.is_none() && new.random.chance(5) {
                new.end(broker, true, Some(10 * MS));
            } else if new.controller.has_brokers()
                && let Some(archive) =
                    new.machines[broker].process.as_ref().and_then(|it| it.archive.as_ref())
            {
                archive.hub.restore_cluster(backup.into(), Reply::new(drop));
            }
            while new.now < until {
                new.step()?;
            }
        }
        Ok(new)
    }

    /// Whether the restore is complete, and the coordinators have ended all transactions.
    fn is_restored(&self) -> bool {
        let image = self.controller.image();
        !image.catalog().state.history.is_empty()
            && image.partitions().all(|(key, it)| {
                let view = self.leader(key).and_then(|it| self.view(it, key));
                let is_transacted = crate::workloads::transactions::is_transacted(key);
                view.is_some_and(|view| {
                    view.leading_round() == Some(it.round)
                        && (view.last_stable_offset() == view.log_end() || !is_transacted)
                })
            })
    }

    /// Compares a topic in a cluster with what this one had at the cut.
    fn check_restored(
        &self,
        cluster: &World,
        id: TopicId,
        saved: &SavedTopic,
        is_complete: bool,
    ) -> Checked {
        let mut logs = BTreeMap::<PartitionKey, Bytes>::new();
        for (index, partition) in (0..).zip(&saved.partitions) {
            let (key, position) = (id.partition(index), &partition.position);
            let Some((broker, view)) =
                cluster.leader(key).and_then(|it| Some((it, cluster.view(it, key)?)))
            else {
                continue;
            };
            let bytes = cluster.bytes_of(broker, key, view.start(), view.high_watermark())?;
            self.invariants.archive.check_restored(
                saved.id.partition(index),
                position,
                view.start(),
                &bytes,
            )?;
            logs.insert(key, bytes);
        }
        match &*saved.name {
            DATA_TOPIC if is_complete => s11_transactions::check_end(
                &Vec::from_iter(logs),
                &[],
                &self.transactions.to_commit,
            ),
            _ => Ok(()),
        }
    }
}
