//! The offsets of share groups, and the configs of groups.

use super::cluster::{GROUP, alter, describe};
use super::topics::MIXED;
use super::trial::Trial;
use crate::differential::cases::share_offsets::{alter_request, delete_request, describe_request};

pub(super) fn run(trial: &mut Trial) {
    let both = alter_request("offsets", &[("t", 0, 0), ("u", 0, 0)]);
    trial.until(0, &both, |it| it.error_code == 0);
    let alter_t = alter_request("offsets", &[("t", 0, 1)]);
    trial.row("", 0..=0, &alter_t, "read group offsets, read topic t");
    let mixed = alter_request("offsets", &Vec::from_iter(MIXED.iter().map(|it| (*it, 0, 1))));
    trial.under("mixed", 0, &mixed, &["read group offsets, read topic t*"]);

    let describe_t = describe_request("offsets", Some(&["t"]));
    trial.row("", 0..=0, &describe_t, "describe group offsets, describe topic t");
    let some = ["describe group offsets", "describe group offsets, describe topic t*"];
    trial.under("mixed", 0, &describe_request("offsets", Some(MIXED)), &some);
    trial.under("all", 0, &describe_request("offsets", None), &some);

    trial.row("", 0..=0, &delete_request("offsets", &["t"]), "delete group offsets, read topic t");
    let mixed = delete_request("offsets", MIXED);
    trial.under("mixed", 0, &mixed, &["delete group offsets, read topic u*"]);

    trial.row("group", 1..=4, &describe(GROUP, &["offsets"]), "describe-configs group offsets");
    let mut change = alter(GROUP, &["offsets"], "share.delivery.count.limit");
    change.resources[0].configs[0].value = Some("3".into());
    trial.row("group", 0..=1, &change, "alter-configs group offsets");
}

/// This permission check is Synod's own, so it is not compared with the oracle.
pub(super) fn check_dead_letter_topic_needs_write(trial: &mut Trial) {
    let set = |name, value: &'static str| {
        let mut change = alter(GROUP, &["dead"], name);
        change.resources[0].configs[0].value = Some(value.into());
        change
    };
    let topic = set("errors.deadletterqueue.topic.name", " dlq.t");
    let copy = set("errors.deadletterqueue.copy.record.enable", "true");
    let rest = "alter-configs group dead, read group dead, read topic *, alter-configs topic *";
    trial.grant(&[rest, &format!("{rest}, write topic dlq.t")]);
    for change in [topic, copy] {
        let codes =
            ["alice", "bob"].map(|it| trial.log_in(it).call(1, &change).responses[0].error_code);
        assert_eq!(codes, [29, 0], "{change:?}");
    }
}
