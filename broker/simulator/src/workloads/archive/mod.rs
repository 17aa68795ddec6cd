//! An operator tiers the topics of the other workloads, makes and deletes backups, and restores a
//! topic, while consumers read old records. At the end a new cluster is restored from a backup.

mod restore;
#[cfg(test)]
mod shared_store;
pub(crate) mod slow_upload;
pub(crate) mod store;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::task::Poll;

use synod_cluster::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use synod_cluster::controller::{Ask, ControllerRequest};
use synod_cluster::metadata::TopicImage;
use synod_cluster::reply::Reply;
use synod_log::PartitionKey;
use synod_log::random::Random;
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_replica::partition::Seek;
use synod_wire::backup::BackupCommand;

use super::queues::JOBS_TOPIC;
use super::transactions::DATA_TOPIC;
use crate::agenda::{Micros, SECOND};
use crate::checks::violation::{Checked, demand};
use crate::world::World;

const RESTORED_TOPIC: &str = "restored";

/// The workloads choose readable topic ids, and a restore a random one.
pub(crate) fn is_restored(key: PartitionKey) -> bool {
    key != METADATA_KEY
        && !key.topic[..8].iter().all(|it| it.is_ascii_lowercase() || b" -'".contains(it))
}

pub(crate) fn is_tiered(topic: &TopicImage) -> bool {
    topic.configs.contains_key("remote.storage.enable")
}

#[derive(Debug)]
pub(crate) struct Archive {
    random: Random,
    fault_percent: u64,
    outage: Range<Micros>,
    /// The time between storing an object of a partition and responding.
    upload_response_delay: Micros,
    /// When the topics become tiered.
    tiering: Micros,
    backup_count: u64,
    /// The read that a consumer is waiting for.
    read: Option<(PartitionKey, u64)>,
    pub(crate) read_count: usize,
}

impl Archive {
    pub(crate) fn new(seed: u64) -> Archive {
        let mut random = Random::of(seed, 30);
        let outage = random.below(10 * SECOND);
        Archive {
            fault_percent: random.pick(&[0, 1, 3, 10]),
            outage: outage..outage + random.below(2 * SECOND),
            upload_response_delay: 0,
            tiering: random.pick(&[0, 0, 2 * SECOND, Micros::MAX]),
            backup_count: 0,
            read: None,
            read_count: 0,
            random,
        }
    }
}

impl World {
    pub(crate) fn run_archive(&mut self) -> Checked {
        let image = self.controller.image().clone();
        if !self.options.workload.archives {
            return Ok(());
        }
        self.invariants.check_archive(&image)?;
        let plain = ["lasting", DATA_TOPIC, JOBS_TOPIC]
            .into_iter()
            .filter(|it| image.topic(it).is_some_and(|it| !is_tiered(it)));
        let plain = Vec::from_iter(plain);
        if !plain.is_empty() && self.now >= self.archive.tiering && self.archive.random.chance(30) {
            self.enable_tiering(&plain);
        }
        if let Some(command) = self.next_backup_command() {
            self.send_backup_command(command);
        }
        self.read_remote()
    }

    fn enable_tiering(&mut self, topics: &[&str]) {
        let resources = Vec::from_iter(topics.iter().map(|&name| ResourceChange {
            resource: ConfigResource::Topic(name.into()),
            changes: vec![ConfigChange {
                name: "remote.storage.enable".into(),
                operation: ConfigOperation::Set("true".into()),
            }],
            replace: false,
        }));
        let ask = Ask::AlterConfigs(AlterConfigs { resources, validate_only: false });
        self.hand_in(ControllerRequest::new(ask).0);
    }

    fn send_backup_command(&mut self, command: BackupCommand) {
        self.trace.say(self.now, format_args!("{command:?}"));
        let process = &self.machines[self.archive.random.index(self.machines.len())].process;
        if let Some(archive) = process.as_ref().and_then(|it| it.archive.as_ref()) {
            archive.hub.command(command, Reply::new(drop));
        }
    }

    fn next_backup_command(&mut self) -> Option<BackupCommand> {
        let (image, random) = (self.controller.image(), &mut self.archive.random);
        let (backups, is_idle) = (&image.catalog().backups, image.catalog().state.job.is_none());
        if self.healed_at.is_some() && image.catalog().complete_backups().next().is_some() {
            return None;
        }
        let any = backups.get(random.index(backups.len().max(1))).map(|it| it.info.name.clone());
        Some(match random.below(100) {
            0..12 if is_idle && image.topic_count() > 0 => {
                self.archive.backup_count += 1;
                let name = format!("b{}", self.archive.backup_count);
                let ends =
                    image.partitions().map(|(key, _)| (key, self.invariants.decided.end(key)));
                self.invariants.archive.requested.insert(name.clone(), ends.collect());
                BackupCommand::CreateBackup { name, full: random.chance(10) }
            }
            12..15 => BackupCommand::DeleteBackup { backup: any?, force: false },
            15..22 if is_idle && image.topic(RESTORED_TOPIC).is_none() => {
                let topic = if self.options.workload.transacts { DATA_TOPIC } else { "lasting" };
                BackupCommand::RestoreTopic {
                    backup: any?,
                    topic: topic.into(),
                    name: RESTORED_TOPIC.into(),
                    skip_corrupt: false,
                }
            }
            22 if self.healed_at.is_none() => BackupCommand::CancelArchiveJob,
            _ => return None,
        })
    }

    /// A consumer reads at any offset that only the store has.
    fn read_remote(&mut self) -> Checked {
        let keys = Vec::from_iter(
            self.controller.assignments().map(|it| it.0).filter(|it| !is_restored(*it)),
        );
        let random = &mut self.archive.random;
        let next = keys.get(random.index(keys.len().max(1))).filter(|_| !self.clients.quiet);
        let next = next.map(|key| (*key, random.below(self.invariants.decided.end(*key) + 1)));
        let Some((key, offset)) = self.archive.read.take().or(next) else { return Ok(()) };
        let log = self.leader(key).and_then(|it| self.view(it, key)).map(|it| it.reader());
        match log
            .filter(|it| it.is_remote(offset))
            .map(|it| it.poll_remote(Seek::offset(offset, 700)))
        {
            Some(Poll::Ready(Ok(Some(read)))) => {
                self.archive.read_count += 1;
                self.invariants.archive.check_read(key, offset, &read)?;
            }
            Some(_) => self.archive.read = Some((key, offset)),
            None => {}
        }
        Ok(())
    }

    /// After the heal, jobs end, reads succeed, uploads catch up and unused objects are deleted.
    pub(crate) fn check_archive_is_settled(&mut self) -> Checked {
        const NAME: &str = "liveness: a settled object store";
        let image = self.controller.image().clone();
        if !self.options.workload.archives {
            return Ok(());
        }
        let (catalog, read) = (image.catalog(), self.archive.read);
        let has_backup = catalog.complete_backups().next().is_some();
        let is_idle = catalog.state.job.is_none() && has_backup && read.is_none();
        demand(NAME, is_idle, || format!("{catalog:?}, {read:?}"))?;
        for topic in image.topics().filter(|it| is_tiered(it)) {
            for (key, it) in (0..).map(|it| topic.id.partition(it)).zip(&topic.partitions) {
                let (uploaded, end) = (
                    it.archived.as_ref().map(|it| it.tiered_end()),
                    self.invariants.decided.end(key),
                );
                demand(NAME, uploaded == Some(end), || format!("{key} ends at {end}: {it:?}"))?;
            }
        }
        let unused = self.invariants.archive.unused(&image);
        demand(NAME, unused.is_empty(), || format!("these objects remain: {unused:?}"))
    }
}
