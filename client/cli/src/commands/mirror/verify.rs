//! `synod mirror verify`.

use clap::Args;
use serde::Serialize;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_wire::mirror::{MirrorState, MirroredTopicStatus};

use super::compare::Comparer;
use super::source::{Both, BothArgs, bounds};
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, all_well, print, print_table};
use crate::terminal::progress::Progress;

/// The options of `synod mirror verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    both: BothArgs,
}

#[derive(Debug, Default, Serialize)]
struct Verified {
    topic: String,
    /// Committed records that are the same on both sides.
    equal: u64,
    /// Records that one side has removed by compaction.
    compacted: u64,
    /// Stable offsets of the source that the mirror does not have yet.
    not_copied: u64,
    /// The first difference of each partition, or why it could not be compared.
    differences: Vec<String>,
}

pub(super) async fn run(VerifyArgs { both: args }: VerifyArgs) -> Result<(), Failure> {
    let both = args.connect(&args.topics).await?;
    let (mut comparer, mut all) = (Comparer::new(&both)?, Vec::new());
    for topic in &both.mirror.topics {
        let mut verified = Verified { topic: topic.name.clone(), ..Verified::default() };
        if let Err(error) = verify(&both, &mut comparer, topic, &mut verified).await {
            verified.differences.push(format!("topic {}: cannot compare it: {error}", topic.name));
        }
        all.push(verified);
    }
    args.admin.show(&all, |all| {
        let row = |it: &Verified| {
            let numbers = [it.equal, it.compacted, it.not_copied, it.differences.len() as u64];
            let [equal, compacted, not_copied, differing] = numbers.map(|it| it.to_string());
            [it.topic.clone(), equal, compacted, not_copied, differing]
        };
        let heading = ["TOPIC", "EQUAL", "COMPACTED", "NOT-COPIED", "DIFFERENCES"];
        print_table(heading, &all.iter().map(row).collect::<Vec<_>>())?;
        if all.iter().all(|it| it.differences.is_empty()) {
            let records = counted(all.iter().map(|it| it.equal).sum::<u64>(), "record");
            print(&format!("compared {records}: no differences\n"))?;
        }
        Ok(())
    })?;
    all_well(all.iter().flat_map(|it| &it.differences))
}

async fn verify(
    both: &Both,
    comparer: &mut Comparer,
    topic: &MirroredTopicStatus,
    verified: &mut Verified,
) -> Result<(), synod_client::Error> {
    let (name, is_promoted) = (topic.name.as_str(), topic.state == MirrorState::Promoted);
    let source_count = both.source.cluster().refresh_topic(name).await?.partitions.len();
    if source_count != topic.partitions.len() {
        let difference = format!(
            "the source has {source_count} partitions, and {} are copied",
            topic.partitions.len()
        );
        verified.differences.push(format!("topic {name}: {difference}"));
    }
    let indexes = (0..).take(source_count.min(topic.partitions.len()));
    let partitions: Vec<_> = indexes.map(|index| TopicPartition::new(name, index)).collect();
    let is_compacted = both.is_compacted(name).await?;
    let locals = bounds(&both.local, &partitions, Isolation::ReadCommitted).await;
    let sources = bounds(&both.source, &partitions, Isolation::ReadCommitted).await;
    let mut progress = Progress::new_if(true, "", None);
    let sides = sources.into_iter().zip(locals.into_values());
    for (((partition, source), local), status) in sides.zip(&topic.partitions) {
        let (source, local) = (source?, local?);
        let copied_end = status.end.filter(|_| is_promoted).map_or(local.end, u64::cast_signed);
        let range = source.start.max(local.start)..source.end.min(local.end).min(copied_end);
        let not_copied = (source.end - copied_end.max(source.start)).max(0).unsigned_abs();
        verified.not_copied += not_copied;
        let (text, total) = (partition.to_string(), (range.end - range.start).unsigned_abs());
        let show =
            |offset: i64| progress.show_part((offset - range.start).unsigned_abs(), total, &text);
        let ends = [source.end, local.end];
        let found = comparer.compare((&partition, is_compacted), range.clone(), ends, show).await?;
        (verified.equal, verified.compacted) =
            (verified.equal + found.equal, verified.compacted + found.compacted);
        let difference = found.difference().or(match () {
            () if is_promoted && not_copied > 0 => {
                Some(format!("offsets {copied_end} to {} were not copied", source.end - 1))
            }
            () if !is_promoted && local.end > source.end => {
                Some(format!("the source ends at offset {}, before its copy", source.end))
            }
            () => None,
        });
        verified.differences.extend(difference.map(|it| format!("{partition}: {it}")));
    }
    Ok(())
}
