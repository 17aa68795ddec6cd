//! `synod mirror rewind`: saves the records that a reversed mirror's source lacks, and cuts them
//! off.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::ConsumerRecord;
use synod_wire::mirror::{MirrorOperation, SourceQuery};

use super::source::{Reader, bounds};
use crate::access::admin_args::AdminArgs;
use crate::records::json::write_record;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, complain, print};
use crate::terminal::prompt;

/// The options of `synod mirror rewind`.
#[derive(Debug, Args)]
pub struct RewindArgs {
    /// Name of the reversed mirror
    name: String,
    /// Topic that has records which the source lacks
    topic: String,
    /// New file for those records, in the format of `consume --json`
    #[arg(long, value_name = "FILE")]
    save: PathBuf,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(
    RewindArgs { name, topic, save, yes, admin: args }: RewindArgs,
) -> Result<(), Failure> {
    let (admin, query) =
        (args.admin().await?, SourceQuery::DivergentOffsets { topic: topic.clone() });
    let Some(divergent) = admin.job_command("mirror", &query).await? else {
        return Err(Failure::failed(format!(
            "{topic} is not known to have diverged; see `synod mirror status {name}`"
        )));
    };
    let path = save.display();
    let consequence = format!("This moves the divergent records of {topic} to {path}.");
    prompt::confirm_on_terminal(yes, &consequence)?;
    let failed = |error| Failure::failed(format!("cannot write {path}: {error}"));
    let file =
        File::options().write(true).create_new(true).mode(0o600).open(&save).map_err(failed)?;
    let mut out = BufWriter::new(&file);
    let count =
        read(&admin, &topic, divergent, |it| write_record(&mut out, it).map_err(failed)).await?;
    out.flush().and_then(|()| file.sync_all()).map_err(failed)?;
    admin.change_mirror(&name, MirrorOperation::Rewind(topic.clone())).await?;
    args.show(&json!({"topic": topic, "saved": count}), |_| {
        print(&format!(
            "saved {} in {path}; {topic} continues without them\n",
            counted(count, "record")
        ))
    })
}

/// Returns the number of records.
async fn read(
    admin: &Admin,
    topic: &str,
    divergent: Vec<Range<i64>>,
    mut save: impl FnMut(&ConsumerRecord) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    let partitions =
        Vec::from_iter((0..).take(divergent.len()).map(|it| TopicPartition::new(topic, it)));
    let mut count = 0;
    for ((partition, stable), offsets) in
        bounds(admin, &partitions, Isolation::ReadCommitted).await.into_iter().zip(divergent)
    {
        let stable = stable?;
        let (start, end) = (offsets.start.max(stable.start), offsets.end);
        let split = stable.end.max(start).min(end);
        if split < end {
            complain(&format!(
                "{partition} has an open transaction, so the records from offset {split} on may be uncommitted"
            ));
        }
        for (range, isolation) in
            [(start..split, Isolation::ReadCommitted), (split..end, Isolation::ReadUncommitted)]
        {
            let mut reader = Reader::with_isolation(admin, isolation)?;
            reader.open(&partition, range).await?;
            while let Some(record) = reader.next().await? {
                save(&record)?;
                count += 1;
            }
        }
    }
    Ok(count)
}
