//! The default retention counts from the append, and deletes no unfinished work.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::json;

use super::{ARGS, Site, until};
use crate::support::broker::Broker;
use crate::support::cli;
use crate::support::metrics::{sample, scrape};

const OLD: &str = "{\"value\":\"old\",\"timestamp\":1000}\n";

/// Without the WAL, a segment file is not written after its append is acknowledged.
fn start() -> (Broker, Site) {
    let more = ["--set=storage.retention_check_interval=200ms", "--set=storage.wal_size=0"];
    let broker = Broker::start_with(&[&ARGS[..], &more].concat());
    let site = Site::of(&broker);
    (broker, site)
}

fn import_three(site: &Site, topic: &str) {
    site.cli.feed(&format!("produce {topic} --json"), &OLD.repeat(3));
}

/// Makes it look as if all segments below `path` were last written eight days ago.
fn age_segments(path: &Path) {
    for path in fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()) {
        age_segments(&path);
        if path.extension().is_some_and(|it| it == "log")
            && let Ok(file) = File::options().write(true).open(&path)
        {
            file.set_modified(SystemTime::now() - Duration::from_secs(8 * 86_400)).expect("a file");
        }
    }
}

fn start_offset(site: &Site, topic: &str) -> u64 {
    let described = cli::json(&site.cli.run(&format!("topic describe {topic} --json")));
    described[0]["partitions"][0]["start_offset"].as_u64().expect("an offset")
}

fn finish(site: &Site, queue: &str, count: usize) {
    (0..count).for_each(|_| site.finish(queue, &site.take(queue).1));
}

/// Returns when retention, and the maintenance of queues after it, have seen all partitions.
fn wait_for_retention(broker: &Broker, site: &Site, marker: &str) {
    site.cli.run(&format!("queue create {marker}"));
    import_three(site, marker);
    age_segments(broker.data_dir());
    for count in 1..=2 {
        finish(site, marker, 1);
        until(|| start_offset(site, marker) == count);
    }
}

#[test]
fn old_timestamps_stay_for_seven_days_after_their_append_also_through_restarts() {
    let (mut broker, site) = start();
    import_three(&site, "imported");
    broker.terminate();
    broker.restart();
    let site = Site::of(&broker);
    for _ in 0..2 {
        site.cli.run("topic create chosen --if-not-exists -c retention.ms=1");
        site.cli.feed("produce chosen", "new");
        until(|| site.cli.run("consume chosen --exit").is_empty());
    }
    assert_eq!(start_offset(&site, "imported"), 0);

    broker.terminate();
    age_segments(broker.data_dir());
    broker.restart();
    let site = Site::of(&broker);
    until(|| start_offset(&site, "imported") == 3);
}

#[test]
fn default_retention_deletes_only_the_jobs_that_no_queue_and_no_dead_letter_needs() {
    let (broker, site) = start();
    let queues = ["waiting", "shared", "deleted", "headers", "finished"];
    for queue in queues {
        site.cli.run(&format!("queue create {queue}"));
        import_three(&site, queue);
    }
    import_three(&site, "plain");
    import_three(&site, "dlq.finished");
    site.cli.run("queue create second --topic shared");
    site.cli.run("queue alter headers --set errors.deadletterqueue.copy.record.enable=false");
    site.cli.run("queue work headers --count 3 -- sh -c exit${IFS}65");
    for (queue, count) in [("shared", 3), ("second", 1), ("deleted", 2), ("finished", 3)] {
        finish(&site, queue, count);
    }
    site.cli.run("queue delete deleted --yes");
    wait_for_retention(&broker, &site, "marker");
    until(|| queues.map(|topic| start_offset(&site, topic)) == [0, 1, 2, 0, 3]);
    assert_eq!(["plain", "dlq.finished"].map(|topic| start_offset(&site, topic)), [3, 0]);
    let metrics = scrape(&broker);
    let mut expired = metrics.lines().filter(|it| it.starts_with("synod_queue_expired_total"));
    assert!(expired.all(|it| it.ends_with(" 0")), "{metrics}");

    site.cli.run("queue undelete deleted");
    assert_eq!(site.drain("deleted"), ["old"]);
    assert!(site.cli.run("queue redrive headers").contains("moved 3"));
}

#[test]
fn retention_of_the_cluster_keeps_unfinished_jobs_and_dead_letters() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs");
    site.cli.feed("produce jobs", "dead\n");
    site.cli.run("queue work jobs --count 1 -- sh -c exit${IFS}65");
    until(|| site.cli.records("dlq.jobs").len() == 1);
    site.cli.feed("produce jobs", "waiting\n");
    site.cli.feed("produce plain", "a\n");
    site.cli.run("cluster config set log.retention.ms=1 --yes");
    until(|| ["plain", "jobs"].map(|topic| start_offset(&site, topic)) == [1, 1]);
    // A later retention check has seen the other topics again.
    site.cli.feed("produce plain", "b\n");
    until(|| start_offset(&site, "plain") == 2);
    assert_eq!(site.cli.records("dlq.jobs").len(), 1);
    assert_eq!(site.drain("jobs"), ["waiting"]);
}

#[test]
fn retention_of_the_topic_deletes_jobs_and_dead_letters_and_counts_them() {
    let (broker, site) = start();
    site.cli.run("queue create jobs");
    site.cli.feed("produce jobs", "a\nb\n");
    site.cli.run("queue work jobs --count 2 -- sh -c exit${IFS}65");
    site.cli.run("queue create unused");
    site.cli.feed("produce unused", "a\nb\nc\n");
    until(|| site.cli.records("dlq.jobs").len() == 2);
    site.cli.run("topic alter dlq.jobs --set retention.ms=1 --yes");
    site.cli.run("topic alter unused --set retention.bytes=0 --yes");
    for (queue, topic, count) in [("jobs", "dlq.jobs", 2.0), ("unused", "unused", 3.0)] {
        let labels = format!(r#"consumergroup="{queue}",topic="{topic}""#);
        let series = format!("synod_queue_expired_total{{{labels}}}");
        until(|| sample(&scrape(&broker), &series) == Some(count));
    }
}

#[test]
fn finished_jobs_stay_for_a_deleted_queue_that_shares_their_topic() {
    let (_broker, site) = start();
    site.create("mail", json!({}));
    site.cli.run("topic alter mail --set retention.finished.ms=0 --set segment.bytes=1MiB");
    site.cli.run("queue create audit --topic mail");
    site.cli.feed("produce mail", &format!("{}\n", "x".repeat(1 << 19)).repeat(4));
    finish(&site, "audit", 1);
    site.cli.run("queue delete audit --yes");
    finish(&site, "mail", 4);
    // Two trims of another topic enclose a whole pass.
    site.create("marker", json!({}));
    site.cli.run("topic alter marker --set retention.finished.ms=0 --set segment.bytes=1MiB");
    site.cli.feed("produce marker", &format!("{}\n", "x".repeat(1 << 19)).repeat(8));
    for count in 1..=2 {
        finish(&site, "marker", 1);
        until(|| start_offset(&site, "marker") == count);
    }
    assert_eq!(start_offset(&site, "mail"), 1);
    site.cli.run("queue undelete audit");
    assert_eq!(site.waiting_count("audit"), 3);
}
