//! One cluster across three regions.

use super::{Dev, until};
use crate::support::cli::json;

const REGIONS: [&str; 4] = [
    "--regions=eu,us,asia",
    "--round-trip=eu:us=70ms",
    "--round-trip=us:asia=140ms",
    "--round-trip=eu:asia=200ms",
];

impl Dev {
    fn leaders(&self, topic: &str) -> Vec<i64> {
        let described = json(&self.cli.run(&format!("topic describe {topic} --json")));
        let partitions = described[0]["partitions"].as_array().expect("partitions");
        partitions.iter().map(|partition| partition["leader"].as_i64().unwrap_or(-1)).collect()
    }
}

#[test]
fn doctor_and_the_console_show_round_trips_and_what_a_rack_would_take_with_it() {
    let dev = Dev::start(&REGIONS);
    dev.cli.run("topic create safe");
    let findings = |check: &str| {
        let diagnosis = json(&dev.cli.attempt("doctor --json", "").1);
        let all = diagnosis["findings"].as_array().expect("findings").iter();
        let details = all.filter(|it| it["check"] == check).map(|it| it["detail"].to_string());
        Vec::from_iter(details)
    };
    until(|| findings("racks").concat().contains("survive the loss of any one of 3 racks"));
    let from_first = findings("round-trip").remove(0);
    let times = Vec::from_iter(from_first.split(['"', ' ']).filter(|word| word.contains('.')));
    let times = Vec::from_iter(times.iter().map(|time| time.parse::<f64>().expect("a number")));
    assert!(times.len() == 2 && times[0] >= 70.0 && times[1] >= 200.0, "{from_first}");
    let page = dev.http("http", "GET /console/brokers", "", "");
    assert!(page.contains("Round trips") && page.contains("To broker 3"), "{page}");

    dev.cli.run("topic create single --replication-factor 1");
    dev.cli.run("topic reassign single --to 2 --wait");
    let warnings = findings("racks");
    assert!(
        warnings.len() == 1 && warnings[0].contains("rack us would stop single;"),
        "{warnings:?}"
    );
}

#[test]
#[ignore = "slow"]
fn leaders_go_to_the_named_racks_and_return_there_after_a_region_was_cut_off() {
    let dev = Dev::start(&REGIONS);
    dev.cli.run("topic create pinned --partitions 3 -c leader.racks=us,asia");
    dev.cli.run("topic create other --partitions 3");
    assert_eq!(dev.leaders("pinned"), [2; 3]);
    dev.cli.run("cluster config set synod.leader.racks=eu");
    until(|| dev.leaders("other") == [1; 3]);
    dev.cli.feed("produce pinned", "before\n");

    dev.act("isolate 2");
    until(|| dev.leaders("pinned") == [3; 3]);
    dev.cli.feed("produce pinned", "during\n");
    dev.act("heal");
    until(|| dev.leaders("pinned") == [2; 3]);
    assert_eq!(dev.cli.run("consume pinned --exit").lines().count(), 2);
}

#[test]
#[ignore = "slow"]
fn backup_of_a_cluster_across_regions_ends() {
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let dev = Dev::start(&[&REGIONS[..], &[&url]].concat());
    dev.cli.run("topic create t --partitions 3");
    dev.cli.feed("produce t", "a\nb\n");
    dev.cli.run("backup create first --wait");
    dev.cli.run("backup verify first");
}

#[test]
#[ignore = "slow"]
fn throttled_reassignment_to_a_far_region_copies_many_batches_in_a_round_trip() {
    let dev = Dev::start(&REGIONS);
    dev.cli.run("cluster config set follower.replication.throttled.rate=1000000");
    dev.cli.run("topic create t --partitions 1 --replication-factor 1");
    dev.cli.run("topic alter t --set follower.replication.throttled.replicas=*");
    dev.cli.run("topic reassign t --to 1 --yes --wait");
    let record = format!(r#"{{"value": "{}"}}"#, "x".repeat(2_500));
    // With one batch for each round trip, these would take two minutes.
    for _ in 0..600 {
        let kind = "content-type: application/x-ndjson\r\n";
        let response = dev.http("http", "POST /api/v1/topics/t/records", kind, &record);
        assert!(response.contains(" 200 "), "{response}");
    }
    dev.cli.run("topic reassign t --to 3 --yes --wait=60");
    assert_eq!(dev.cli.run("consume t --exit").lines().count(), 600);
}
