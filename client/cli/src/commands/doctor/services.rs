//! Findings about disks, mirrors and scheduled delivery.

use std::collections::BTreeSet;

use synod_client::admin::{Admin, LogDir};
use synod_wire::mirror::{MirrorState, MirrorStatus};

use super::finding::{Finding, Status, judge};
use crate::commands::mirror::status::problems;
use crate::terminal::amounts::bytes;

/// Disks with less free are told of, and with less than the second are a problem; in percent.
const FREE_WARNING: u64 = 15;
const FREE_PROBLEM: u64 = 5;

pub(super) async fn disks(admin: &Admin, broker: i32) -> Vec<Finding> {
    let subject = format!("broker {broker}");
    let finding = |(status, detail)| Finding::new("disk", &subject, status, detail);
    let request = admin.log_dirs(broker);
    judge("disk", &subject, request, |dirs| dirs.iter().map(disk).map(finding).collect()).await
}

pub(super) async fn mirrors(admin: &Admin) -> Vec<Finding> {
    judge("mirror", "cluster", admin.mirrors(), |all| all.iter().map(mirror).collect()).await
}

/// One finding for each topic and cause among the partitions that a broker leads.
pub(super) async fn schedules(admin: &Admin, broker: i32) -> Vec<Finding> {
    judge("schedule", &format!("broker {broker}"), admin.schedules(broker), |all| {
        let blocked = all.into_iter().filter_map(|(at, it)| Some((at.topic, it.blocked?)));
        BTreeSet::from_iter(blocked).iter().map(|(topic, cause)| schedule(topic, cause)).collect()
    })
    .await
}

fn schedule(topic: &str, cause: &str) -> Finding {
    let is_intended = cause.starts_with("schedule.paused ");
    let status = if is_intended { Status::Warning } else { Status::Problem };
    Finding::new(
        "schedule",
        format!("topic {topic}"),
        status,
        format!("delivery is blocked: {cause}"),
    )
}

fn mirror(mirror: &MirrorStatus) -> Finding {
    let finding = |status, detail: &str| {
        Finding::new("mirror", format!("mirror {}", mirror.name), status, detail)
    };
    // After a failover the source is expected to be down.
    let needs_source = mirror.state != MirrorState::Promoted;
    if mirror.paused && needs_source {
        return finding(Status::Warning, "it is paused, and copies nothing");
    }
    let mut lines = problems(mirror);
    let Some(mut detail) = lines.next() else { return finding(Status::Ok, mirror.state.name()) };
    if let more @ 1.. = lines.count() {
        detail += &format!("; synod mirror status shows {more} more");
    }
    // A draining partition also reports what its promotion waits for.
    let has_stuck_partition = mirror.topics.iter().any(|topic| {
        let is_mirroring = topic.state == MirrorState::Mirroring;
        topic.partitions.iter().any(|it| it.stopped || (is_mirroring && it.problem.is_some()))
    });
    let is_failing = has_stuck_partition || (needs_source && !mirror.problems.is_empty());
    finding(if is_failing { Status::Problem } else { Status::Warning }, &detail)
}

fn disk(dir: &LogDir) -> (Status, String) {
    let (Some(free), Some(total)) = (dir.usable_size, dir.total_size.filter(|&total| total > 0))
    else {
        return (Status::Unknown, format!("{}: the broker does not report free space", dir.path));
    };
    let percent = u128::from(free) * 100 / u128::from(total);
    let status = match percent {
        _ if percent < u128::from(FREE_PROBLEM) => Status::Problem,
        _ if percent < u128::from(FREE_WARNING) => Status::Warning,
        _ => Status::Ok,
    };
    let (free, total) = (bytes(Some(free)), bytes(Some(total)));
    (status, format!("{}: {free} free of {total} ({percent} %)", dir.path))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn low_disk_space_is_a_warning_and_very_low_is_a_problem() {
        let dir = |free, total| LogDir {
            path: "/d".into(),
            total_size: total,
            usable_size: free,
            replicas: Vec::new(),
        };
        let status = |free, total| disk(&dir(free, total)).0;
        assert_eq!(status(Some(15), Some(100)), Status::Ok);
        assert_eq!(status(Some(14), Some(100)), Status::Warning);
        assert_eq!(status(Some(4), Some(100)), Status::Problem);
        assert_eq!(status(Some(u64::MAX), Some(u64::MAX)), Status::Ok);
        assert_eq!(status(None, Some(100)), Status::Unknown);
        assert_eq!(status(Some(0), Some(0)), Status::Unknown);
    }

    #[test]
    fn mirror_is_a_problem_only_if_it_should_copy_and_cannot() {
        let partition = |state: &str, stopped: bool| {
            let partitions = [json!({"end": 1, "problem": "a cause", "stopped": stopped})];
            json!({"topics": [{"state": state, "partitions": partitions}]})
        };
        for (status, expected) in [
            (json!({}), Status::Ok),
            (json!({"problems": ["no source"]}), Status::Problem),
            (json!({"problems": ["no source"], "paused": true}), Status::Warning),
            (json!({"problems": ["no source"], "state": "promoted"}), Status::Warning),
            (json!({"paused": true, "state": "promoted"}), Status::Ok),
            (json!({"topics": [{"state": "promoted", "source_written": true}]}), Status::Warning),
            (partition("mirroring", false), Status::Problem),
            (partition("draining", false), Status::Warning),
            (partition("draining", true), Status::Problem),
        ] {
            assert_eq!(mirror(&from_value(status.clone()).unwrap()).status, expected, "{status}");
        }
    }
}
