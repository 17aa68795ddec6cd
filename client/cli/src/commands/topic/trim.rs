//! `synod topic trim`

use std::collections::BTreeMap;

use serde::Serialize;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{self, Start};
use synod_wire::Uuid;

use super::args::TrimArgs;
use crate::arguments::{offset_argument, time, topic_names};
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, all_well, print_table, shown};
use crate::terminal::plan::{self, Plan};

#[derive(Clone)]
struct TrimPlan {
    topic: (String, Uuid),
    /// The new start of each partition; `None`: its end.
    starts: BTreeMap<TopicPartition, Option<i64>>,
    /// The offsets before those, if a user sees the plan.
    count: i64,
}

impl Plan for TrimPlan {
    fn consequence(&self) -> String {
        format!(
            "This permanently deletes the oldest {} in {} of topic {}.",
            counted(self.count, "record"),
            counted(self.starts.len(), "partition"),
            self.topic.0
        )
    }

    fn conflict(&self, current: &TrimPlan) -> Option<String> {
        (self.topic != current.topic).then(|| "the topic has been created again".into())
    }
}

impl TrimPlan {
    async fn new(admin: &Admin, args: &TrimArgs, point: Start) -> Result<TrimPlan, Failure> {
        let topic = topic_names::find(admin.cluster(), &args.topic).await?;
        let mut indexes = args.partition.clone();
        if indexes.is_empty() {
            indexes.extend(topic.partitions.iter().map(|partition| partition.index));
        }
        let partitions = || indexes.iter().map(|index| TopicPartition::new(&*args.topic, *index));
        let resolve = async |point| {
            let points = partitions().map(|at| (at, point)).collect();
            consumer::resolve(admin.cluster(), &points, Isolation::ReadUncommitted).await
        };
        let is_shown = plan::is_shown(args.yes);
        let starts: BTreeMap<_, _> = match point {
            // A partition without a leader then fails alone.
            Start::End if !is_shown => partitions().map(|at| (at, None)).collect(),
            Start::Offset(offset) => {
                partitions().map(|at| (at, Some(offset.try_into().unwrap_or(i64::MAX)))).collect()
            }
            point => {
                resolve(point).await?.into_iter().map(|(at, start)| (at, Some(start))).collect()
            }
        };
        let firsts = if is_shown { resolve(Start::Beginning).await? } else { BTreeMap::new() };
        let counts =
            firsts.iter().filter_map(|(at, first)| Some(((*starts.get(at)?)? - first).max(0)));
        let count = counts.fold(0, i64::saturating_add);
        Ok(TrimPlan { topic: (args.topic.clone(), topic.id), starts, count })
    }
}

/// Before which place records are deleted.
fn trim_point(text: &str) -> Result<Start, Failure> {
    match offset_argument::parse(text) {
        // Kafka's own tool means the end by -1, others the last one.
        Ok(Start::Beginning | Start::Last(_)) | Err(_) => {
            let forms = time::FORMS;
            Err(Failure::usage(format!(
                "'{text}' is not a valid position: expected an offset, end, {forms}"
            )))
        }
        Ok(point) => Ok(point),
    }
}

pub(super) async fn run(args: TrimArgs) -> Result<(), Failure> {
    let point = trim_point(&args.offset)?;
    let admin = args.admin.admin().await?;
    let plan = plan::agree(args.yes, async |_| TrimPlan::new(&admin, &args, point).await).await?;
    let trimmed =
        admin.delete_records(plan.starts).await.into_iter().map(|(partition, result)| Trimmed {
            partition: partition.partition,
            start_offset: result.as_ref().ok().copied(),
            error: result.err().map(|error| error.to_string()),
        });
    let trimmed: Vec<_> = trimmed.collect();
    args.admin.show(&trimmed, |trimmed| {
        let done = trimmed.iter().filter(|trimmed| trimmed.error.is_none());
        let row = |t: &Trimmed| [t.partition.to_string(), shown(t.start_offset)];
        let rows: Vec<_> = done.map(row).collect();
        if rows.is_empty() { Ok(()) } else { print_table(["PARTITION", "START"], &rows) }
    })?;
    all_well(trimmed.into_iter().filter_map(|trimmed| trimmed.error))
}

#[derive(Serialize)]
struct Trimmed {
    partition: i32,
    start_offset: Option<i64>,
    error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trim_point_is_an_offset_a_timestamp_or_the_end() {
        assert_eq!(trim_point("42").unwrap(), Start::Offset(42));
        assert_eq!(trim_point("end").unwrap(), Start::End);
        assert_eq!(trim_point("@1700000000").unwrap(), Start::Timestamp(1_700_000_000_000));
        for bad in ["", "-1", "@", "@-1", "@yesterday", "1.5", "beginning"] {
            assert!(matches!(trim_point(bad), Err(Failure::Usage(_))), "{bad}");
        }
    }
}
