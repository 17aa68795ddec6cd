//! Sizes, lags, warnings and health count both tiers, and reads do not hold up uploads.

use std::time::UNIX_EPOCH;

use super::{Store, TIERED, until};
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::metrics::{sample, scrape};

#[test]
fn sizes_and_warnings_stay_the_same_when_records_leave_the_disk() {
    let store = Store::new();
    let (broker, cli) = store.start(&[]);
    cli.produce("t", 0..1000);
    let size = || json(&cli.run("topic list --json"))[0]["total_size"].as_f64();
    let warning = |it: &str| cli.attempt(&format!("topic alter t --dry-run --set {it}"), "").2;
    let whole_size = size();
    let whole_warning = warning("retention.bytes=1000");
    assert!(whole_warning.contains("of 1000 records (about"), "{whole_warning}");

    cli.run("topic alter t --set remote.storage.enable=true --set local.retention.ms=1");
    cli.wait_until_remote("t");
    assert_eq!(size(), whole_size);
    assert_eq!(warning("retention.bytes=1000"), whole_warning);
    assert!(!warning("retention.bytes=1MB").contains("warning"));
    let disabling = warning("remote.storage.enable=false --set remote.log.delete.on.disable=true");
    assert!(disabling.contains("tiered storage deletes up to 1000 of 1000"), "{disabling}");
    let series = r#"synod_partition_total_size_bytes{topic="t",partition="0"}"#;
    assert_eq!(sample(&scrape(&broker), series), whole_size);

    // These records are in both tiers.
    cli.run("topic alter t --set local.retention.ms=-2");
    cli.produce("t", 0..1000);
    let larger_size = size();
    assert!(larger_size > whole_size);
    cli.run("backup create first --wait");
    assert_eq!(size(), larger_size);
    cli.run("topic delete t --yes");
    assert_eq!(json(&cli.run("topic list --deleted --json"))[0]["size"].as_f64(), larger_size);
}

#[test]
fn lag_in_seconds_is_the_age_of_the_oldest_unread_tiered_record() {
    let store = Store::new();
    let (broker, cli) = store.start(&[]);
    cli.run(&format!("topic create t {TIERED}"));
    let now_ms = UNIX_EPOCH.elapsed().expect("a time").as_millis();
    for hours in [3, 2, 1] {
        let time_ms = now_ms - hours * 3_600_000;
        cli.feed("produce t --json", &format!(r#"{{"value":"v","timestamp":{time_ms}}}"#));
    }
    cli.run("consume t --group g -o beginning --count 1");
    cli.wait_until_remote("t");
    let series = r#"synod_group_lag_seconds{consumergroup="g",topic="t",partition="0"}"#;
    until(|| sample(&scrape(&broker), series).is_some_and(|it| (it / 3600.0).round() == 2.0));
}

#[test]
fn broker_without_a_store_is_unhealthy_while_a_topic_is_tiered() {
    let store = Store::new();
    let (mut first, cli) = store.start(&[]);
    cli.run(&format!("topic create t {TIERED}"));
    cli.produce("t", 0..10);
    cli.wait_until_remote("t");
    cli.run("cluster health");
    first.kill();
    let broker = Broker::start_in(first.data_dir());
    let cli = Cli(broker.kafka().into());
    let cause = "object_store.url is not set on this broker";
    until(|| broker.stderr().contains(cause));
    cli.fails("cluster health", cause);
    cli.fails("doctor", cause);
    assert_eq!(sample(&scrape(&broker), "synod_object_store_missing"), Some(1.0));
    cli.run("topic delete t --yes");
    cli.run("cluster health --wait");
}

#[test]
fn uploads_continue_while_downloads_wait_for_their_limit() {
    let store = Store::new();
    let (broker, cli) = store.start(&[]);
    // More objects than a broker transfers at a time.
    cli.run("topic create wide -p 20");
    cli.produce("wide -K :", 0..2000);
    cli.run("backup create first --wait");
    let downloaded = || sample(&scrape(&broker), "synod_object_store_downloaded_bytes_total");
    let before = downloaded();
    cli.run("cluster config set remote.log.manager.fetch.max.bytes.per.second=1");
    cli.run("backup restore first --topic wide --as copy --no-wait");
    until(|| downloaded() > before);
    cli.run(&format!("topic create t {TIERED}"));
    // The third upload reads a manifest.
    for _ in 0..3 {
        cli.produce("t", 0..1);
        cli.wait_until_remote("t");
    }
    let state = || json(&cli.run("backup status --json"))["jobs"][0]["state"].take();
    assert_eq!(state(), "running");
    cli.run("cluster config unset remote.log.manager.fetch.max.bytes.per.second");
    until(|| state() == "succeeded");
}
