//! librdkafka's own tests.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{End, Suite};
use crate::interop::install;

/// What marks a test that needs no broker, or that is not meant to pass.
const PASSED_OVER: [&str; 3] = ["TEST_F_LOCAL", "TEST_F_MANUAL", "TEST_F_KNOWN_ISSUE"];

/// Tests that would ask other hosts than these brokers: an identity provider.
const ELSEWHERE: [&str; 1] = ["0126_oauthbearer_oidc"];

/// A test that takes ten minutes: it begins first, beside the others.
const LONGEST: &str = "0113_cooperative_rebalance";

/// Parts of tests that are run by themselves, where one that fails would hide the others. What is
/// not named here is left out: it dials a port where nobody listens.
const PARTS: [(&str, &[&str]); 5] = [
    ("0019_list_groups", &["do_test_list_groups:"]),
    (
        "0055_producer_latency",
        &["standard", "linger.ms (", "linger.ms <", "no acks", "idempotence", "transactions"],
    ),
    ("0061_consumer_lag", &["lag without transactions", "lag with transactions"]),
    (
        "0081_admin",
        &[
            "do_test_unclean_destroy:",
            "do_test_CreateTopics:",
            "do_test_DeleteTopics:",
            "do_test_CreatePartitions:",
            "do_test_CreateAcls:",
            "do_test_DescribeAcls:",
            "do_test_DeleteAcls:",
            "do_test_AlterConfigs:",
            "do_test_IncrementalAlterConfigs:",
            "do_test_DescribeConfigs:",
            "do_test_DescribeConfigs_groups:",
            "do_test_DeleteRecords:",
            "do_test_ListConsumerGroups:",
            "do_test_DescribeConsumerGroups:",
            "do_test_DescribeConsumerGroups_with_authorized_ops:",
            "do_test_DescribeTopics:",
            "do_test_DescribeCluster:",
            "do_test_DeleteGroups:",
            "do_test_DeleteConsumerGroupOffsets:",
            "do_test_ListOffsets:",
            "do_test_AlterConsumerGroupOffsets:",
            "do_test_ListConsumerGroupOffsets:",
            "do_test_UserScramCredentials:",
        ],
    ),
    (
        "0137_barrier_batch_consume",
        &[
            "do_test_consume_batch_with_",
            "do_test_consume_batch_store_offset:",
            "do_test_consume_batch_control_msgs:",
        ],
    ),
];

/// Tests that are about consumer groups and use the brokers, not librdkafka's mock of them.
const OF_GROUPS: &str = "0018 0026 0029 0030 0033 0045 0050 0056 0069 0073 0089 0091 0093 0099 0102 \
    0103 0113 0116 0118 0122 0130 0153";

/// Its time limits are for machines that do nothing else.
const SLOW: &str = "test.timeout.multiplier=3";

/// A version of `rdkafka-sys`, and the version of Kafka that its tests are told to expect.
type Versions = (&'static str, &'static str);

/// librdkafka 2.12, and 2.16 for share groups.
const CLASSIC: Versions = ("4.10.0", "3.9.0");
const SHARE: Versions = ("4.11.1", "4.3.0");

pub(super) fn suite() -> Suite {
    of_scenario("librdkafka", CLASSIC, "default", &["--set", "num_partitions=4"])
}

/// Its tests of consumer groups, with `group.protocol=consumer` (KIP-848).
pub(super) fn consumer_protocol_suite() -> Suite {
    let Suite { mut tests, command, .. } = suite();
    tests.retain(|test| OF_GROUPS.contains(number(test)) || test.contains("Group"));
    let command = move |test: &str, bootstrap: &str| {
        let mut command = command(test, bootstrap);
        command.env("TEST_CONSUMER_GROUP_PROTOCOL", "consumer").env("TEST_KAFKA_VERSION", "4.0.0");
        command
    };
    Suite { name: "librdkafka-consumer", tests, command: Box::new(command), ..suite() }
}

/// Its tests for clusters where topics are not created by themselves.
pub(super) fn suite_without_creation() -> Suite {
    let brokers = &["--set", "num_partitions=4", "--set", "auto_create_topics=false"];
    of_scenario("librdkafka-noautocreate", CLASSIC, "noautocreate", brokers)
}

/// The tests of its share consumer.
pub(super) fn share_suite() -> Suite {
    let brokers = &[
        "--set=num_partitions=4",
        "--set=group_defaults.group.share.min.record.lock.duration.ms=1000",
    ];
    let mut suite = of_scenario("librdkafka-share", SHARE, "default", brokers);
    suite.tests.retain(|test| test.contains("_share_"));
    suite
}

fn of_scenario(
    name: &'static str,
    (version, kafka): Versions,
    scenario: &'static str,
    brokers: &'static [&'static str],
) -> Suite {
    let (folder, jars) =
        (install::librdkafka_suite(version).join("librdkafka/tests"), install::java());
    Suite {
        name,
        brokers,
        tests: tests(&folder, scenario),
        command: Box::new(move |test, bootstrap| {
            let conf = folder.join(format!("{test}.conf"));
            fs::write(&conf, format!("metadata.broker.list={bootstrap}\n{SLOW}\n"))
                .expect("a file");
            let mut command = Command::new(folder.join("test-runner"));
            // One at a time, and none that needs no broker.
            command.args(["-p1", "-L", "-s", scenario]).current_dir(&folder);
            command.env("LD_LIBRARY_PATH", "../src:../src-cpp").env("RDKAFKA_TEST_CONF", conf);
            // Some create and change topics by Kafka's own tool, one writes with a Java program.
            command.env("KAFKA_PATH", super::folder().join("kafka")).env("CLASSPATH", &jars);
            command.env("KAFKA_JARS", jars.trim_end_matches("/*"));
            command.env("BROKERS", bootstrap).env("TEST_KAFKA_VERSION", kafka);
            command.env("TESTS", number(test));
            command.envs(test.split_once(' ').map(|(_, part)| ("SUBTESTS", part)));
            command
        }),
        judge,
    }
}

/// A scenario's tests, as the runner declares them. It runs all that have one number together; the
/// first gives them its name.
fn tests(folder: &Path, scenario: &str) -> Vec<String> {
    let text = fs::read_to_string(folder.join("test.c")).expect("the runner's source");
    let declared = text.split("\n    _TEST(").skip(1);
    let declared = declared.map(|one| one.split_once(',').expect("a name and flags"));
    let tests = declared.filter(|(name, flags)| {
        let scenarios = flags.split_once(".scenario = \"").map_or("default", |(_, names)| names);
        let scenarios = scenarios.split('"').next().unwrap_or_default();
        let mut words = flags.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        scenarios.split(',').any(|one| one == scenario)
            && !words.any(|word| PASSED_OVER.contains(&word))
            && !ELSEWHERE.contains(name)
    });
    let mut tests: Vec<String> = tests.map(|(name, _)| name.to_owned()).collect();
    tests.dedup_by_key(|name| number(name).to_owned());
    tests.sort_by_key(|name| name != LONGEST);
    tests.into_iter().flat_map(|test| with_parts(&test)).collect()
}

/// The test itself, or its parts.
fn with_parts(test: &str) -> Vec<String> {
    match PARTS.iter().find(|(whole, _)| *whole == test) {
        Some((_, parts)) => parts.iter().map(|part| format!("{test} {part}")).collect(),
        None => vec![test.to_owned()],
    }
}

fn number(test: &str) -> &str {
    test.split('_').next().unwrap_or(test)
}

/// The runner ends with a table of its tests, in colours. Those that need no broker are skipped.
fn judge(_: &str, printed: &str) -> End {
    let rows = printed.lines().filter_map(|line| {
        let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
        let is_test = !cells.next()?.ends_with("<MAIN>");
        cells.next().filter(|_| is_test)
    });
    let ends: Vec<&str> = rows.collect();
    match () {
        () if ends.iter().any(|end| !["PASSED", "SKIPPED"].contains(end)) => End::Failed,
        () if ends.contains(&"PASSED") => End::Passed,
        () if ends.contains(&"SKIPPED") => End::Skipped,
        () => End::Failed,
    }
}
