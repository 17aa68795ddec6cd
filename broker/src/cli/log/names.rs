//! Reads topic names from the metadata log in a data directory.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use synod_log::key::PartitionKey;
use synod_wire::batch::Batch;

use synod_cluster::metadata::image::Salvage;
use synod_cluster::metadata::{MetadataImage, MetadataRecord, named, note_name};
use synod_cluster::state_log::batches;
use synod_replica::metadata_quorum::METADATA_KEY;

/// Learns the names of the partitions whose directories stand in `partitions`. What cannot be read
/// is left out: those partitions are shown by their ids. Returns the metadata that could be read.
pub(super) fn learn(partitions: &Path) -> MetadataImage {
    let mut salvage = Salvage::new("");
    let entries = std::fs::read_dir(partitions.join(METADATA_KEY.to_string()));
    let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "log");
    let mut segments: Vec<PathBuf> = paths.filter(is_segment).collect();
    segments.sort();
    for bytes in segments.iter().filter_map(|path| std::fs::read(path).ok()) {
        let mut rest = Bytes::from(bytes);
        while let Ok(batch) = Batch::split_from(&mut rest) {
            let intact = batch.verify_crc().ok().and_then(|()| batches::decode(&batch).ok());
            let values = intact.into_iter().flat_map(|(_, records)| records);
            let values = values.filter_map(|record| record.value);
            let records = values.filter_map(|value| MetadataRecord::decode(&value).ok());
            for record in records {
                note_name(&record);
                salvage.apply(0, &record);
            }
        }
    }
    salvage.image().clone()
}

/// What people call the partition in a directory, once [`learn`] has read the names.
pub(super) fn of_directory(partition: &Path) -> Option<String> {
    let key = partition.file_name()?.to_str()?.parse::<PartitionKey>().ok()?;
    Some(named(key).to_string())
}
