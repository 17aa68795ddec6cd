//! Old offsets of groups that have unread records.

use std::ops::Range;
use std::time::Duration;

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_cluster::metadata::record::ConfigScope;
use synod_cluster::metadata::{DEFAULTS_LEVEL, MetadataRecord};
use synod_replica::memory::{Budgets, Charge};

use super::*;

const MINUTE_MS: u64 = 60_000;
const LIMIT: u64 = 90_000;

/// Offsets are kept for a minute, and checked each second.
fn lab(version: u16) -> (Lab, Budgets) {
    let mut lab = Lab::with(GroupConfig {
        offsets_retention: Duration::from_secs(60),
        offsets_retention_check_interval: Duration::from_secs(1),
        ..GroupConfig::default()
    });
    let budgets = Budgets::new(&MemoryConfig { offsets: ByteSize(LIMIT), ..Default::default() });
    lab.coordinator = coordinator(AppliedState::default(), &lab.config).with_budgets(&budgets);
    lab.coordinator.log_mut().handle_leading();
    lab.coordinator.begin(1, lab.now);
    lab.change_metadata(&MetadataRecord::VersionRaised { version });
    lab.grow("t", 1);
    (lab, budgets)
}

fn commit(lab: &mut Lab, group: &str) {
    let claim = Claim { group: group.into(), generation: -1, ..Claim::default() };
    assert_eq!(lab.send_commit(&claim, 5).now(), Ok(vec![Ok(())]));
}

/// Lets time pass while the partition's leader responds with `log`.
fn pass(lab: &mut Lab, ms: u64, log: Option<Range<u64>>) {
    let key = lab.image.topic_id("t").expect("the topic").partition(0);
    for _ in 0..ms / 100 {
        lab.coordinator.retention.logs.handle_response((key, log.clone()));
        lab.pass(100);
    }
}

#[test]
fn old_offsets_expire_only_if_the_leader_reports_no_unread_record() {
    for (log, is_kept) in [
        (Some(0..6), true),
        (Some(7..9), true),
        (None, true),
        (Some(0..5), false),
        (Some(9..9), false),
    ] {
        let (mut lab, _) = lab(DEFAULTS_LEVEL);
        commit(&mut lab, "g");
        pass(&mut lab, 2 * MINUTE_MS, log.clone());
        assert_eq!(lab.committed("g").is_some(), is_kept, "{log:?}");
    }
}

#[test]
fn old_offsets_of_a_dead_letter_topic_stay_until_it_is_empty() {
    let (mut lab, _) = lab(DEFAULTS_LEVEL);
    lab.change_metadata(&MetadataRecord::ConfigSet {
        resource: ConfigScope::Topic(lab.image.topic_id("t").expect("the topic")),
        name: "errors.deadletterqueue.group.enable".into(),
        value: "true".into(),
    });
    commit(&mut lab, "jobs.redrive");
    for (log, expected) in [(4..5, Some(5)), (5..5, None)] {
        pass(&mut lab, 2 * MINUTE_MS, Some(log));
        assert_eq!(lab.committed("jobs.redrive"), expected);
    }
}

#[test]
fn old_offsets_stay_while_brokers_of_an_earlier_release_may_respond() {
    let (mut lab, _) = lab(DEFAULTS_LEVEL - 1);
    commit(&mut lab, "g");
    pass(&mut lab, 2 * MINUTE_MS, Some(0..0));
    assert_eq!(lab.committed("g"), Some(5));
}

#[test]
fn low_memory_deletes_the_oldest_abandoned_groups_and_no_others() {
    let (mut lab, budgets) = lab(DEFAULTS_LEVEL);
    let groups = ["returned", "oldest", "newer"];
    for group in groups {
        commit(&mut lab, group);
        pass(&mut lab, 1_000, Some(0..9));
    }
    pass(&mut lab, 2 * MINUTE_MS, Some(0..9));
    commit(&mut lab, "returned");
    let others = Charge::new(&budgets.offsets);
    let threshold = LIMIT / 3 * 2 - budgets.offsets.used();
    for (used, expected) in [
        (threshold, [true, true, true]),
        (threshold + 1, [true, false, true]),
        (LIMIT, [true, false, false]),
    ] {
        others.set(used);
        pass(&mut lab, 5_000, Some(0..9));
        assert_eq!(groups.map(|group| lab.committed(group).is_some()), expected);
    }
}
