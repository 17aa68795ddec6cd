//! `synod mirror status`, and waiting for a mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use synod_client::admin::Admin;
use synod_wire::mirror::{MirrorState, MirrorStatus, MirroredPartitionStatus, MirroredTopicStatus};
use synod_wire::security::Escaped;
use tokio::time::{Instant, sleep};

use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::arguments::topic_names::did_you_mean;
use crate::terminal::amounts::{bytes, counted, duration};
use crate::terminal::output::{Failure, complain, print, print_table, publish};
use crate::terminal::progress::Progress;

/// The pause between two requests for the status.
const PAUSE: Duration = Duration::from_millis(200);

/// Waiting ends when partitions have been stopped for this long. The broker retries within it.
const STOPPED_FOR: Duration = Duration::from_secs(4);

/// A reason for waiting is reported when it has lasted this long.
const REPORTED_AFTER: Duration = Duration::from_secs(3);

/// The options of `synod mirror status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Name of the mirror [default: all]
    name: Option<String>,
    /// Show progress until the mirror has all that its source has now, for at most SECONDS (one day
    /// if omitted)
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true, requires = "name")]
    #[arg(default_missing_value = "86400", value_parser = parse_timeout)]
    wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

pub(super) async fn run(args: StatusArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let (mirrors, outcome) = match (&args.name, args.wait) {
        (None, _) => (admin.mirrors().await?, Ok(())),
        (Some(name), None) => (vec![find(&admin, name, &[]).await?], Ok(())),
        (Some(name), Some(limit)) => {
            let mut progress = CatchUp::default();
            let is_done = |it: &MirrorStatus, waited| progress.is_done(it, waited);
            let (mirror, outcome) = wait(&admin, (name, &[]), limit, is_done).await?;
            (vec![mirror], outcome)
        }
    };
    args.admin.show(&mirrors, |all| match all.is_empty() {
        true => print("no mirrors; start one with synod mirror create\n"),
        false => all.iter().try_for_each(print_mirror),
    })?;
    let is_failing = |it: &&MirrorStatus| {
        !it.problems.is_empty() || is_stopped(it) || it.topics.iter().any(|it| it.source_written)
    };
    let failing = mirrors.iter().find(is_failing);
    let failure = failing.map(|it| Failure::failed(format!("mirror {} needs attention", it.name)));
    publish(mirrors);
    outcome.and(failure.map_or(Ok(()), Err))
}

/// Finds when a mirror has what its source had when the waiting began.
#[derive(Default)]
struct CatchUp {
    /// When each partition had last been complete at the first sight of it.
    first: BTreeMap<(String, usize), Option<i64>>,
    /// The number of scans since which all partitions have been complete.
    complete_at: Option<u64>,
}

impl CatchUp {
    fn is_done(&mut self, mirror: &MirrorStatus, waited: Duration) -> bool {
        let mut is_complete = true;
        for topic in mirror.topics.iter().filter(|it| it.state == MirrorState::Mirroring) {
            for (index, it) in topic.partitions.iter().enumerate() {
                let first = *self.first.entry((topic.name.clone(), index)).or_insert(it.synced_ms);
                is_complete &= it.synced_ms > first && u128::from(it.lag.ms) < waited.as_millis();
            }
        }
        let since = self.complete_at.map_or(mirror.scans, |it| it.min(mirror.scans));
        self.complete_at = is_complete.then_some(since);
        // The scan that is running may have begun too early.
        is_complete && mirror.scans >= since + 2
    }
}

/// Whether its problems and warnings are known.
pub(super) fn is_scanned(mirror: &MirrorStatus) -> bool {
    mirror.scans > 0 || !mirror.problems.is_empty()
}

fn is_stopped(mirror: &MirrorStatus) -> bool {
    mirror.topics.iter().flat_map(|it| &it.partitions).any(|it| it.stopped)
}

/// Shows progress until the mirror `is_done`. Returns its last status, and why waiting ended early.
pub(super) async fn wait(
    admin: &Admin,
    (name, topics): (&str, &[String]),
    limit: Duration,
    mut is_done: impl FnMut(&MirrorStatus, Duration) -> bool,
) -> Result<(MirrorStatus, Result<(), Failure>), Failure> {
    let (began, mut progress) = (Instant::now(), Progress::new_if(true, "", None));
    let (mut most_bytes, mut running_at, mut reported) = (0, began, BTreeSet::new());
    loop {
        let mirror = find(admin, name, topics).await?;
        let is_failing_over = mirror.topics.iter().any(|it| it.state == MirrorState::FailingOver);
        running_at = if is_stopped(&mirror) { running_at } else { Instant::now() };
        let reason = match () {
            () if is_done(&mirror, began.elapsed()) => return Ok((mirror, Ok(()))),
            () if mirror.paused && !is_failing_over => Some("the mirror is paused"),
            () if running_at.elapsed() >= STOPPED_FOR => Some("some partitions have stopped"),
            () => (began.elapsed() >= limit).then_some("not finished yet; the mirror continues"),
        };
        if let Some(reason) = reason {
            return Ok((mirror, Err(Failure::failed(reason))));
        }
        for problem in problems(&mirror).filter(|_| began.elapsed() >= REPORTED_AFTER) {
            if reported.len() < 100 && reported.insert(problem.clone()) {
                progress.clear();
                complain(&format!("waiting: {problem}"));
            }
        }
        most_bytes = mirror.lag.bytes.max(most_bytes);
        progress.show_part(most_bytes - mirror.lag.bytes, most_bytes, &lag_text(&mirror));
        sleep(PAUSE).await;
    }
}

fn lag_text(MirrorStatus { lag, seconds_left, topics, .. }: &MirrorStatus) -> String {
    let copied = topics.iter().filter(|it| it.state != MirrorState::Promoted);
    if lag.records == 0 && copied.flat_map(|it| &it.partitions).any(|it| it.source_end.is_none()) {
        return "the lag is not known".into();
    }
    let rate = format!("copying {}/s", bytes(Some(lag.bytes_per_second)));
    let left = match seconds_left {
        _ if lag.records == 0 && lag.ms == 0 => return format!("no lag, {rate}"),
        Some(0) => String::new(),
        Some(seconds) => format!(", about {} left", duration(seconds.saturating_mul(1000))),
        None => ", not catching up".into(),
    };
    let size = lag.known_bytes().map_or(counted(lag.records, "offset"), |it| bytes(Some(it)));
    format!("{size} and {} behind, {rate}{left}", duration(lag.ms))
}

/// What is stuck. Partitions of a topic that have the same reason share a line.
pub(crate) fn problems(mirror: &MirrorStatus) -> impl Iterator<Item = String> {
    let of_topic = |topic: &MirroredTopicStatus| {
        let mut reasons = BTreeMap::<_, Vec<_>>::new();
        for (index, MirroredPartitionStatus { end, problem, .. }) in
            topic.partitions.iter().enumerate()
        {
            let leaderless = end.is_none().then_some("it has no leader in this cluster");
            problem
                .as_deref()
                .or(leaderless)
                .into_iter()
                .for_each(|it| reasons.entry(it).or_default().push(index));
        }
        let lines = reasons.into_iter().map(|(reason, indexes)| match indexes.len() - 1 {
            0 => format!("{}-{}: {reason}", topic.name, indexes[0]),
            more => format!("{}-{} and {more} more: {reason}", topic.name, indexes[0]),
        });
        let written = format!(
            "topic {}: the source has records that were not copied before the promotion",
            topic.name
        );
        lines.chain(topic.source_written.then_some(written)).collect::<Vec<_>>()
    };
    mirror.problems.iter().cloned().chain(mirror.topics.iter().flat_map(of_topic))
}

fn print_mirror(mirror: &MirrorStatus) -> Result<(), Failure> {
    let (name, source) = (&mirror.name, mirror.settings.source.join(","));
    let state = if mirror.paused { "paused" } else { mirror.state.name() };
    let count = counted(mirror.topics.len(), "topic");
    let is_copying = mirror.topics.iter().any(|it| it.state != MirrorState::Promoted);
    let lag = if is_copying { format!(", {}", lag_text(mirror)) } else { String::new() };
    print(&format!("mirror {name} of {}: {state}, {count}{lag}\n", Escaped(&source)))?;
    let row = |it: &MirroredTopicStatus| {
        let is_stopped = it.partitions.iter().any(|it| it.stopped);
        [
            it.name.clone(),
            if is_stopped { "stopped" } else { it.state.name() }.into(),
            it.partitions.len().to_string(),
            it.lag.records.to_string(),
            bytes(it.lag.known_bytes()),
            duration(it.lag.ms),
        ]
    };
    if !mirror.topics.is_empty() {
        let heading = ["TOPIC", "STATE", "PARTITIONS", "LAG", "LAG-BYTES", "LAG-TIME"];
        print_table(heading, &mirror.topics.iter().map(row).collect::<Vec<_>>())?;
    }
    print_notes(mirror)
}

pub(super) fn print_notes(mirror: &MirrorStatus) -> Result<(), Failure> {
    let warnings = mirror.warnings.iter().map(|it| ("warning", it.clone()));
    let mut lines = problems(mirror).map(|it| ("problem", it)).chain(warnings);
    lines.try_for_each(|(level, text)| print(&format!("{level}: {}\n", Escaped(&text))))
}

/// The status of a mirror with only these topics, or with all if none is named.
pub(super) async fn find(
    admin: &Admin,
    name: &str,
    topics: &[String],
) -> Result<MirrorStatus, Failure> {
    let mut all = admin.mirrors().await?;
    let Some(at) = all.iter().position(|it| it.name == name) else {
        let hint = did_you_mean(name, all.iter().map(|it| it.name.as_str()));
        let hint = hint.unwrap_or_else(|| "synod mirror status lists all mirrors".into());
        return Err(Failure::failed(format!("mirror {name} does not exist; {hint}")));
    };
    let mut mirror = all.swap_remove(at);
    if let Some(topic) = topics.iter().find(|it| mirror.topics.iter().all(|own| own.name != **it)) {
        return Err(Failure::failed(format!("{topic} is not a topic of mirror {name}")));
    }
    if !topics.is_empty() {
        mirror.topics.retain(|it| topics.contains(&it.name));
        mirror.lag = mirror.topics.iter().map(|it| it.lag).sum();
    }
    Ok(mirror)
}

#[cfg(test)]
mod tests {
    use synod_wire::mirror::MirrorLag;

    use super::*;

    fn mirror(scans: u64, synced_ms: i64, lag_ms: u64) -> MirrorStatus {
        let lag = MirrorLag { ms: lag_ms, ..MirrorLag::default() };
        let partition =
            MirroredPartitionStatus { synced_ms: Some(synced_ms), lag, ..Default::default() };
        let topic = MirroredTopicStatus { partitions: vec![partition], ..Default::default() };
        MirrorStatus { scans, topics: vec![topic], ..MirrorStatus::default() }
    }

    #[test]
    fn catch_up_needs_fresh_source_data_and_then_a_full_scan() {
        let (mut progress, waited) = (CatchUp::default(), Duration::from_secs(1));
        let steps = [(5, 10, 0), (9, 10, 0), (9, 11, 5000), (9, 12, 0), (10, 12, 0), (11, 12, 0)];
        let done =
            steps.map(|(scans, ms, lag_ms)| progress.is_done(&mirror(scans, ms, lag_ms), waited));
        assert_eq!(done, [false, false, false, false, false, true]);
    }
}
