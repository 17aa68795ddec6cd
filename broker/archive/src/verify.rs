//! Reads every object of a backup, a part for each request.

use futures_util::StreamExt;
use synod_node::metadata::archive::{Backup, Extent};
use synod_wire::backup::{Verified, VerifyPosition};

use crate::fault::{Result, corrupt, split_corrupt};
use crate::format::{Data, names};
use crate::objects::Objects;

/// How long one request reads, in periods.
const PERIODS: u64 = 3;

impl Objects {
    pub(crate) async fn verify(&self, backup: &Backup, from: VerifyPosition) -> Result<Verified> {
        let mut verified = Verified { total_bytes: backup.info.bytes, ..Verified::default() };
        let contents = match split_corrupt(self.contents(backup).await)? {
            Ok(contents) => contents,
            Err(problem) => return Ok(Verified { problems: vec![problem], ..verified }),
        };
        if from == (0, 0) {
            verified.lacks = contents.lacks.iter().map(ToString::to_string).collect();
            if self.read_entry(backup.info.clone()).await?.as_ref() != Some(backup) {
                let problem = corrupt(&names::entry(&backup.info), "is missing or corrupt");
                verified.problems.push(problem.to_string());
            }
        }
        let (first_number, first_offset) = from;
        let deadline_ms = self.now().mono_ms + PERIODS * self.limits.period_ms;
        for (number, (topic, index, saved)) in contents.partitions().enumerate().skip(first_number)
        {
            let start = if number == first_number { first_offset } else { 0 };
            let mut downloads = self.download(saved.within(start..u64::MAX));
            while let Some((extent, data)) = downloads.next().await {
                let checked = data.and_then(|(data, _)| check_batches(&extent, &data));
                let checked = checked.map_err(|fault| fault.of(place(&topic.name, index, &extent)));
                verified.problems.extend(split_corrupt(checked)?.err());
                verified.objects += 1;
                verified.bytes += extent.size;
                if self.now().mono_ms >= deadline_ms {
                    return Ok(Verified { next: Some((number, extent.end)), ..verified });
                }
            }
        }
        Ok(verified)
    }
}

/// Names the records of an extent in a message.
pub(crate) fn place(topic: &str, index: u32, extent: &Extent) -> String {
    format!("{topic}-{index}, offsets {} to {}", extent.start, extent.end - 1)
}

pub(crate) fn check_batches(extent: &Extent, data: &Data) -> Result {
    let checked = data.batches(extent.start..extent.end).try_for_each(|batch| batch.verify_crc());
    checked.map_err(|error| {
        corrupt(&extent.object.name, format_args!("has an invalid batch: {error}"))
    })
}
