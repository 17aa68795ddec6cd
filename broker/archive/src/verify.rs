//! Reads every object of a backup, a part for each request.

use futures_util::StreamExt;
use synod_node::metadata::archive::Backup;
use synod_wire::backup::{Verified, VerifyPosition};

use crate::context::Archive;
use crate::fault::{Fault, Result, corrupt};
use crate::format::names;

/// How long one request reads, in periods.
const PERIODS: u64 = 3;

pub(crate) async fn verify(
    archive: &Archive,
    backup: &Backup,
    from: VerifyPosition,
) -> Result<Verified> {
    let mut verified = Verified { total_bytes: backup.info.bytes, ..Verified::default() };
    let contents = match archive.contents(backup).await {
        Err(Fault::Corrupt(problem)) => {
            return Ok(Verified { problems: vec![problem], ..verified });
        }
        contents => contents?,
    };
    if from == (0, 0) && archive.read_entry(backup.info.clone()).await?.as_ref() != Some(backup) {
        verified
            .problems
            .push(corrupt(&names::entry(&backup.info), "is missing or corrupt").to_string());
    }
    let deadline_ms = archive.now().mono_ms + PERIODS * archive.limits.period_ms;
    for (number, (topic, index, saved)) in contents.partitions().enumerate().skip(from.0) {
        let mut downloads =
            archive.download(saved.within(if number == from.0 { from.1 } else { 0 }..u64::MAX));
        while let Some((extent, data)) = downloads.next().await {
            let checked = data.and_then(|(data, _)| {
                let checked =
                    data.batches(extent.start..extent.end).try_for_each(|it| it.verify_crc());
                checked.map_err(|error| {
                    corrupt(&extent.object.name, format_args!("has an invalid batch: {error}"))
                })
            });
            match checked.map_err(|it| {
                it.of(format_args!(
                    "{}-{index}, offsets {} to {}",
                    topic.name,
                    extent.start,
                    extent.end - 1
                ))
            }) {
                Err(Fault::Corrupt(problem)) => verified.problems.push(problem),
                other => other?,
            }
            (verified.objects, verified.bytes) =
                (verified.objects + 1, verified.bytes + extent.size);
            if archive.now().mono_ms >= deadline_ms {
                return Ok(Verified { next: Some((number, extent.end)), ..verified });
            }
        }
    }
    Ok(verified)
}
