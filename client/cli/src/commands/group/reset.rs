//! `synod group reset`, and the plan that it shares with `synod queue reset`.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{CommittedOffset, Start};

use super::args::{ResetArgs, ResetTo};
use super::{failures, named};
use crate::reports::{ResetOffset, ResetPlan};
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, all_well, print_table, shown};
use crate::terminal::plan::{self, Plan};

pub(super) async fn run(args: ResetArgs) -> Result<(), Failure> {
    let (admin, group) = (&args.admin.admin().await?, &args.group);
    let make = async |_: Option<&ResetPlan>| {
        let offsets = admin.group_offsets_now(group).await?;
        let partitions = chosen(admin, &args, offsets.keys()).await?.ok_or_else(|| {
            Failure::failed(format!(
                "group {group} has no committed offsets: specify topics with --topic"
            ))
        })?;
        if !admin.group(group).await?.members.is_empty() {
            return Err(Failure::failed(format!(
                "group {group} has members: stop them first, or they will overwrite the new offsets"
            )));
        }
        let before = offsets.into_iter().map(|(at, committed)| (at, committed.offset));
        ResetPlan::new(admin, &args.to, partitions, &before.collect()).await
    };
    if args.dry_run {
        return make(None).await?.show(&args);
    }
    // A reset can be undone, so a terminal does not ask.
    let plan = plan::agree(true, make).await?;
    let offsets = plan.targets().map(|(at, offset)| (at, CommittedOffset::new(offset)));
    all_well(failures(admin.alter_group_offsets(group, &offsets.collect()).await?))?;
    plan.show(&args)
}

/// The partitions that the arguments name, or else the known ones. `None` if there are neither.
pub(crate) async fn chosen(
    admin: &Admin,
    args: &ResetArgs,
    known: impl Iterator<Item = &TopicPartition>,
) -> Result<Option<BTreeSet<TopicPartition>>, Failure> {
    let topics = [&args.topics[..], &args.topic_list].concat();
    let partitions =
        if topics.is_empty() { known.cloned().collect() } else { named(admin, &topics).await? };
    Ok(Some(partitions).filter(|partitions| !partitions.is_empty()))
}

impl ResetPlan {
    /// No new offset is before its partition's first record, or behind its end.
    pub(crate) async fn new(
        admin: &Admin,
        to: &ResetTo,
        partitions: BTreeSet<TopicPartition>,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<ResetPlan, Failure> {
        let find = async |spec| {
            let all = partitions.iter().cloned();
            let found = admin.cluster().list_offsets(all, spec, Isolation::ReadUncommitted).await;
            let each = found.into_iter().map(|(at, found)| Ok((at, found?.map(|it| it.offset))));
            each.collect::<Result<BTreeMap<_, _>, Failure>>()
        };
        let (firsts, ends) = (find(OffsetSpec::Beginning).await?, find(OffsetSpec::End).await?);
        let time = match to.to {
            Some(Start::Timestamp(time)) => Some(time),
            _ => to.to_datetime,
        };
        let times = match time {
            Some(time) => find(OffsetSpec::Timestamp(time)).await?,
            None => BTreeMap::new(),
        };
        let mut plan = Vec::new();
        for at in &partitions {
            let before = offsets.get(at).copied();
            let first = firsts.get(at).copied().flatten().unwrap_or(0);
            let end = ends.get(at).copied().flatten().unwrap_or(first).max(first);
            let wanted = match to {
                ResetTo { to_earliest: true, .. } | ResetTo { to: Some(Start::Beginning), .. } => {
                    first
                }
                ResetTo { to_offset: Some(offset), .. } => *offset,
                _ if time.is_some() => times.get(at).copied().flatten().unwrap_or(end),
                ResetTo { shift: Some(shift), .. } => {
                    let missing =
                        || Failure::failed(format!("{at}: there is no committed offset to shift"));
                    before.ok_or_else(missing)?.saturating_add(*shift)
                }
                ResetTo { .. } => end,
            };
            let (topic, partition) = (at.topic.to_string(), at.partition);
            let after = wanted.clamp(first, end);
            plan.push(ResetOffset { topic, partition, before, after, valid: first..=end });
        }
        Ok(ResetPlan(plan))
    }

    /// The records that are skipped, and those that are read again. `None` without old offsets.
    pub fn effects(&self) -> [Option<i64>; 2] {
        let changes = || self.0.iter().filter_map(|it| Some(it.after.saturating_sub(it.before?)));
        [1, -1].map(|sign: i64| {
            changes().map(|change| change.saturating_mul(sign).max(0)).reduce(i64::saturating_add)
        })
    }

    pub(crate) fn targets(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        self.0.iter().map(|it| (TopicPartition::new(&*it.topic, it.partition), it.after))
    }

    pub(crate) fn show(self, args: &ResetArgs) -> Result<(), Failure> {
        args.admin.report(self.0, |offsets| {
            let row = |it: &ResetOffset| {
                [it.topic.clone(), it.partition.to_string(), shown(it.before), it.after.to_string()]
            };
            let after = if args.dry_run { "WOULD BE" } else { "IS" };
            print_table(
                ["TOPIC", "PARTITION", "WAS", after],
                &Vec::from_iter(offsets.iter().map(row)),
            )
        })
    }
}

impl Plan for ResetPlan {
    fn consequence(&self) -> String {
        let [skipped, repeated] = self.effects().map(|count| counted(count.unwrap_or(0), "record"));
        format!(
            "This skips {skipped} and repeats {repeated}, in {}. A queue also loses its delivery \
             counts there.",
            counted(self.0.len(), "partition")
        )
    }

    fn conflict(&self, current: &ResetPlan) -> Option<String> {
        let current =
            BTreeMap::from_iter(current.0.iter().map(|it| ((&it.topic, it.partition), it)));
        self.0.iter().find_map(|ResetOffset { topic, partition, before, after, .. }| match current
            .get(&(topic, *partition))
            .filter(|now| now.before == *before)
        {
            None => Some(format!("the offset in {topic}-{partition} has changed")),
            Some(now) if now.valid.contains(after) => None,
            Some(_) => Some(format!("offset {after} of {topic}-{partition} has been deleted")),
        })
    }
}

#[test]
fn plan_holds_through_new_records_but_not_through_a_commit_or_a_deletion() {
    let plan = |before, after, valid| {
        ResetPlan(vec![ResetOffset { topic: "t".into(), partition: 0, before, after, valid }])
    };
    let confirmed = plan(Some(1), 5, 0..=5);
    for (current, holds) in [
        (plan(Some(1), 505, 0..=505), true),
        (plan(Some(2), 5, 0..=5), false),
        (plan(None, 5, 0..=5), false),
        (plan(Some(1), 9, 6..=9), false),
        (ResetPlan(Vec::new()), false),
    ] {
        assert_eq!(confirmed.conflict(&current).is_none(), holds, "{current:?}");
    }
}
