//! The configs of groups: resource type 32.

use kafka_protocol::messages::ListConfigResourcesRequest;

use super::alter_configs::{SET, alter, replace};
use super::describe::configs;
use crate::differential::run::{Answer, Run, error, list};
use crate::support::requests::until_ok;

const GROUP: i8 = 32;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

const LOCK: &str = "share.record.lock.duration.ms";
const RESET: &str = "share.auto.offset.reset";

/// The configs that both brokers have.
const SHARED: [&str; 12] = [
    "consumer.assignment.interval.ms",
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "share.assignment.interval.ms",
    RESET,
    "share.delivery.count.limit",
    "share.heartbeat.interval.ms",
    "share.isolation.level",
    "share.partition.max.record.locks",
    LOCK,
    "share.renew.acknowledge.enable",
    "share.session.timeout.ms",
];

pub(crate) fn run(run: &mut Run) {
    let group = &run.topic("configured");
    for name in SHARED {
        run.note(&format!("group config {name}"), describe(run, group, &[name]));
    }
    run.note("group config of no group", describe(run, "", &[LOCK]));
    validation(run, group);

    let changes = [(LOCK, SET, Some("20000")), (RESET, SET, Some("earliest"))];
    run.note("group configs, set", alter(run, GROUP, group, &changes, false));
    run.note("group configs, set, then", once_set(run, group, 2));
    let answer = alter(run, GROUP, group, &[(LOCK, DELETE, None)], false);
    run.note("group configs, delete", answer);
    run.note("group configs, delete, then", once_set(run, group, 1));
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]);
    let listed = run.call(1, &request).map(|response| {
        response.config_resources.iter().any(|it| it.resource_name.as_str() == group)
    });
    run.note("group with only configs is a config resource", listed);
    run.note("group configs, replace", replace(run, GROUP, group, &[], false));
    run.note("group configs, replace, then", once_set(run, group, 0));
}

fn validation(run: &mut Run, group: &str) {
    for (name, value) in [
        ("nope", "1"),
        (LOCK, "soon"),
        (LOCK, "999"),
        (LOCK, "60000"),
        (LOCK, "60001"),
        (RESET, "none"),
        (RESET, "EARLIEST"),
        (RESET, "by_duration:P1DT2H3M4.5S"),
        (RESET, "by_duration:-PT1H"),
        (RESET, "by_duration:"),
        ("share.delivery.count.limit", "1"),
        ("share.delivery.count.limit", "11"),
        ("share.partition.max.record.locks", "99"),
        ("share.isolation.level", "read_committed"),
        ("share.renew.acknowledge.enable", "maybe"),
        ("consumer.session.timeout.ms", "44999"),
        ("consumer.heartbeat.interval.ms", "15001"),
        ("consumer.assignment.interval.ms", "0"),
    ] {
        let answer = alter(run, GROUP, group, &[(name, SET, Some(value))], true);
        run.note(&format!("group config {name}={value}"), answer);
    }
    for (case, group, changes) in [
        ("null", group, &[(LOCK, SET, None)][..]),
        ("append", group, &[(RESET, APPEND, Some("latest"))]),
        ("delete an unknown name", group, &[("nope", DELETE, None)]),
        ("one name twice", group, &[(LOCK, SET, Some("20000")), (LOCK, DELETE, None)]),
        ("no group", "", &[(LOCK, SET, Some("20000"))]),
    ] {
        run.note(&format!("group configs, {case}"), alter(run, GROUP, group, changes, true));
    }
}

/// Describes two configs when the group sets `count` of them. Kafka responds to a change before it
/// describes it.
fn once_set(run: &Run, group: &str, count: usize) -> Answer<String> {
    until_ok(|| {
        let (_, all) = configs(run, 4, GROUP, group, None).expect("a response");
        i16::from(all.iter().filter(|it| it.config_source == 8).count() != count)
    });
    describe(run, group, &[LOCK, RESET])
}

fn describe(run: &Run, group: &str, names: &[&str]) -> Answer<String> {
    let (code, configs) = configs(run, 4, GROUP, group, Some(names))?;
    let configs = list(&configs, |it| {
        let synonyms = list(&it.synonyms, |it| format!("{} source {}", it.name, it.source));
        let (value, kind, source) = (it.value.as_deref(), it.config_type, it.config_source);
        format!("{value:?} type {kind} source {source} synonyms {synonyms}")
    });
    Ok(format!("{} {configs}", error(code)))
}
