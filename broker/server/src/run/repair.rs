//! `synod log repair`: discards a stopped broker's corrupt records that no other broker has.

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_cluster::controller::validate_topic_name;
use synod_cluster::metadata::image::Salvage;
use synod_cluster::metadata::{BrokerId, METADATA_TOPIC, MetadataImage};
use synod_cluster::state_log::{Proposal, StateMachine, batches};
use synod_log::identity::DirectoryId;
use synod_log::key::PartitionKey;
use synod_log::log::Salvaged;
use synod_log::storage::remove_tree;
use synod_log::{Batch, DataDir, Log, LogConfig, OsStorage};
use synod_replica::metadata_quorum::METADATA_KEY;

use super::open::open_storage;
use super::storage::Storage;
use crate::metrics::Metrics;
use crate::node_identity::{id_of, membership_of};
use crate::random::random_id;

/// Records in each batch of a rebuilt metadata log.
const BATCH_RECORDS: usize = 100;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// What a [`Repair`] gives up.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RepairPlan {
    /// Corrupt or missing offsets by partition name. The metadata log is `__cluster_metadata-0`.
    pub lost: Vec<(String, Vec<Range<u64>>)>,
    /// Whether the metadata log is among them.
    pub rebuilds_metadata: bool,
    /// Topics whose names were lost with it, by the names that they get.
    pub recovered_topics: Vec<String>,
}

/// A data directory whose only copies of logs were checked, and can be rewritten.
#[derive(Debug)]
pub struct Repair {
    storage: Storage,
    /// Logs that have anything wrong with them.
    corrupt: Vec<PartitionKey>,
    /// The rebuilt metadata, and the offset at which its new log begins.
    metadata: Option<(MetadataImage, u64)>,
}

/// What a scan of one log found.
#[derive(Default)]
struct Scan {
    lost: Vec<Range<u64>>,
    end: u64,
    is_corrupt: bool,
}

impl Repair {
    /// Opens the directory as a startup does, and reads every log that has no other replica.
    /// `names` maps the default names of recovered topics to others.
    ///
    /// # Errors
    /// The directory cannot be used, or other brokers have its corrupt metadata log.
    pub fn open(path: &Path, names: &[(String, String)]) -> Result<(Repair, RepairPlan)> {
        if !path.join("meta").exists() {
            return Err(format!("{} is not a data directory", path.display()).into());
        }
        let directory = DirectoryId(random_id()?);
        let claimed = DataDir::claim(Arc::new(OsStorage), path, DataDir::UNNUMBERED, directory)?;
        let me = id_of(&claimed);
        let is_single = membership_of(&claimed)?.map_or(claimed.is_alone(), |it| it.ids().eq([me]));
        let config = Config { data_dir: path.to_owned(), ..Config::default() };
        let (storage, _) = open_storage(&config, claimed, &Arc::new(Metrics::new()))?;
        let mut repair = Repair { storage, corrupt: Vec::new(), metadata: None };
        let mut plan = RepairPlan::default();
        let (salvage, scan) = repair.read_metadata()?;
        let mut image = salvage.image().clone();
        if !scan.lost.is_empty() {
            if !is_single {
                let advice = format!(
                    "the metadata log is corrupt, and other brokers have copies of it: start this \
                     broker to have it repaired by the other voters; if it is the only voter, \
                     replace partitions/{METADATA_KEY} with that of another stopped broker"
                );
                return Err(advice.into());
            }
            image = repair.complete(salvage, me, names, &mut plan)?;
            plan.lost.push((format!("{METADATA_TOPIC}-0"), scan.lost));
            plan.rebuilds_metadata = true;
            repair.metadata = Some((image.clone(), scan.end));
        } else if scan.is_corrupt && is_single {
            repair.corrupt.push(METADATA_KEY);
        }
        if let Some((old, _)) = names.iter().find(|(_, new)| !plan.recovered_topics.contains(new)) {
            return Err(format!("no recovered topic is called {old}; see --dry-run").into());
        }
        for topic in image.stored_topics() {
            for (index, _) in (0..).zip(&topic.partitions).filter(|(_, it)| it.is_only_on(me)) {
                let key = topic.id.partition(index);
                let scan = repair.scan(key, drop)?;
                repair.corrupt.extend(scan.is_corrupt.then_some(key));
                if !scan.lost.is_empty() {
                    plan.lost.push((format!("{}-{index}", topic.label()), scan.lost));
                }
            }
        }
        Ok((repair, plan))
    }

    /// Rewrites the logs. After a crash it can be run again.
    ///
    /// # Errors
    /// The device failed, or is full.
    pub fn carry_out(self) -> Result<()> {
        for key in &self.corrupt {
            self.storage.data_dir.create_partition(*key)?;
            self.open_log(*key)?.replace_lost_with_gaps()?;
        }
        self.metadata.as_ref().map_or(Ok(()), |(image, start)| self.rebuild_metadata(image, *start))
    }

    fn read_metadata(&self) -> Result<(Salvage, Scan)> {
        let data_dir = &self.storage.data_dir;
        if self.rebuilt_path().exists() && !data_dir.partition_path(METADATA_KEY).exists() {
            // An earlier run was interrupted between its two renames.
            self.install_metadata()?;
        }
        let mut salvage = Salvage::new(&data_dir.identity().cluster_id.to_string());
        let mut applied = Ok(());
        let scan = self.scan(METADATA_KEY, |batch| {
            if applied.is_ok() {
                applied = apply(&mut salvage, &batch);
            }
        })?;
        applied.map(|()| (salvage, scan))
    }

    /// Adds the partitions that have directories to what the intact records say.
    fn complete(
        &self,
        salvage: Salvage,
        me: BrokerId,
        names: &[(String, String)],
        plan: &mut RepairPlan,
    ) -> Result<MetadataImage> {
        names.iter().try_for_each(|(_, new)| validate_topic_name(new))?;
        let keys = self.storage.data_dir.partitions()?.into_iter().filter(|it| *it != METADATA_KEY);
        let journaled = |key| (key, self.storage.recovered.get(&key).copied().unwrap_or_default());
        let partitions: BTreeMap<_, _> = keys.map(journaled).collect();
        let image = salvage.finish(me, &partitions, |id| {
            let default = format!("recovered-{id}");
            let given = names.iter().find(|(old, _)| *old == default);
            let name = given.map_or(default, |(_, new)| new.clone());
            plan.recovered_topics.push(name.clone());
            name
        });
        Ok(image.map_err(|reason| format!("cannot recover a topic: {reason}"))?)
    }

    fn mark(&self, key: PartitionKey) -> u64 {
        self.storage.recovered.get(&key).map_or(0, |it| it.mark)
    }

    fn open_log(&self, key: PartitionKey) -> Result<Log> {
        let data_dir = &self.storage.data_dir;
        let (device, path) = (data_dir.storage().clone(), data_dir.partition_path(key));
        Ok(Log::open(device, &path, LogConfig::default(), self.mark(key))?.0)
    }

    fn scan(&self, key: PartitionKey, mut visit: impl FnMut(Batch)) -> Result<Scan> {
        let mut scan = Scan { end: self.mark(key), ..Scan::default() };
        if self.storage.data_dir.partition_path(key).exists() {
            let log = self.open_log(key)?;
            log.salvage(|found| match found {
                Salvaged::Lost(offsets) => scan.lost.push(offsets),
                Salvaged::Intact(batch) => {
                    let epoch = log.epochs().epoch_at(batch.base_offset());
                    scan.is_corrupt |= epoch != Some(batch.leader_epoch());
                    visit(batch);
                }
            })?;
            scan.is_corrupt |= log.faulty().is_some();
            scan.end = log.faulty().map_or(log.end(), |faulty| faulty.end);
        } else if scan.end > 0 {
            scan.lost.push(0..scan.end);
        }
        scan.is_corrupt |= !scan.lost.is_empty();
        Ok(scan)
    }

    fn rebuilt_path(&self) -> PathBuf {
        self.storage.data_dir.partition_path(METADATA_KEY).with_extension("rebuilt")
    }

    /// Writes a new metadata log that is one snapshot, and keeps the old one aside.
    fn rebuild_metadata(&self, image: &MetadataImage, start: u64) -> Result<()> {
        let (data_dir, path) = (&self.storage.data_dir, self.rebuilt_path());
        let device = data_dir.storage();
        // Only a complete new log may ever be found without the old one.
        data_dir.create_partition(METADATA_KEY)?;
        if path.exists() {
            remove_tree(&**device, &path)?;
        }
        device.create_dir(&path)?;
        let mut log = Log::create(device.clone(), &path, LogConfig::default())?;
        log.restart_at(start, &[])?;
        let promise = self.storage.recovered.get(&METADATA_KEY).and_then(|it| it.promise);
        let round = i32::try_from(promise.unwrap_or_default().accepted.round)?;
        let snapshot = image.parts().into_iter().flatten().flat_map(|part| part(image));
        let records: Vec<_> = snapshot.map(|record| MetadataImage::encode(&record)).collect();
        for records in records.chunks(BATCH_RECORDS) {
            let proposal = Proposal { base_offset: log.end(), records: records.into() };
            let mut batch = batches::encode(&proposal, 0)?;
            batch.stamp(log.end(), round);
            log.append(&[batch])?;
        }
        // This removes the empty segment that the log was created with.
        while let Some(job) = log.poll_background() {
            log.handle_background(job.run())?;
        }
        log.close()?;
        data_dir.set_partition_aside(METADATA_KEY)?;
        self.install_metadata()
    }

    fn install_metadata(&self) -> Result<()> {
        let data_dir = &self.storage.data_dir;
        data_dir.storage().rename(&self.rebuilt_path(), &data_dir.partition_path(METADATA_KEY))?;
        // It exists by now, so this only makes its name durable.
        Ok(data_dir.create_partitions([METADATA_KEY])?)
    }
}

fn apply(salvage: &mut Salvage, batch: &Batch) -> Result<()> {
    let batch = synod_wire::batch::Batch::split_from(&mut batch.to_bytes())?;
    let (base, records) = batches::decode(&batch)?;
    for (offset, record) in (base..).zip(&records) {
        salvage.apply(offset, &MetadataImage::decode(record)?);
    }
    Ok(())
}
