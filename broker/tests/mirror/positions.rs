//! Queues, schedules and group offsets on their way to another cluster and back.

use kafka_protocol::messages::ShareGroupHeartbeatRequest;

use super::{Cli, start};
use crate::support::share::{ACCEPT, REJECT, RELEASE, Worker};
use crate::support::wire::text;

/// Finishes the queue `jobs`. Returns the value and the delivery count of each job.
fn work(cli: &Cli) -> String {
    cli.run(
        r#"queue work jobs --until-empty -- awk {print$0""ENVIRON["SYNOD_JOB_DELIVERY_COUNT"]}"#,
    )
    .replace('\n', " ")
}

#[test]
fn queue_keeps_its_configs_and_repeats_no_finished_job_after_a_promotion_or_a_failover() {
    let ((_east, old), (mut west, new)) = (start(&[]), start(&[]));
    old.run("queue create jobs --max-deliveries 7 --lock-duration 1h");
    old.feed("produce jobs", "a\nb\nc\nd\ne\n");
    let mut worker = Worker::join(&old.0, "jobs", "jobs");
    assert_eq!(worker.take(4), [(0, 3, 1)]);
    assert_eq!(worker.ack(&[(1, 1, ACCEPT), (2, 2, RELEASE), (3, 3, REJECT)]), 0);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("mirror promote old --yes");
    new.until("mirror status", "group jobs: both clusters would run its jobs");
    let leave = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("jobs").into())
        .with_member_id(text(&worker.member))
        .with_member_epoch(-1);
    assert_eq!(worker.connection.call(1, &leave).error_code, 0);
    new.run("mirror promote old --yes --wait 60");
    assert_eq!(new.run("group config jobs"), old.run("group config jobs"));
    assert_eq!(work(&new), "a1 c2 e1 ");
    assert_eq!(new.run("consume dlq.jobs --exit"), "d\n");

    drop(worker);
    new.feed("produce jobs", "f");
    old.run(&format!("mirror create old --source {} --reverse", new.0));
    old.catch_up();
    west.kill();
    old.run("mirror failover old --yes");
    assert_eq!(work(&old), "f1 ");
}

#[test]
fn scheduled_records_outlive_retention_and_are_delivered_once_there_and_back() {
    let args = ["--set=storage.retention_check_interval=1s"];
    let ((_east, old), (_west, new)) = (start(&args), start(&args));
    old.run("topic create due");
    old.run("topic create later -c schedule.target=due -c retention.ms=1");
    old.feed("produce later --delay 14d --schedule-id far", "far");
    old.feed("produce later", "a");
    old.until("consume due --exit", "a");
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("mirror promote old due --yes");
    new.until("mirror status", "topic later: promote it together with its schedule.target");
    new.run("mirror resume old");

    old.run("topic alter later --set schedule.paused=true");
    old.feed("produce later", "b");
    assert!(!new.run("mirror promote old --yes --wait=60").contains("warning"));
    assert_eq!(new.until("consume due --exit", "b"), "a\nb\n");
    old.until("topic describe later", "schedule.paused is set");

    old.run(&format!("mirror create old --source {} --reverse", new.0));
    old.catch_up();
    old.run("mirror promote old --yes");
    old.until("mirror status", "topic later: both clusters would deliver its pending records");
    old.fails("mirror promote old --yes --wait=1", "later --set schedule.paused=true");
    new.run("topic alter later --set schedule.paused=true");
    old.run("mirror promote old --yes --wait=60");
    assert!(old.feed("produce later --schedule-id far --json", "c").contains(r#""matched":true"#));
    assert_eq!(old.until("consume due --exit", "c"), "a\nb\nc\n");
}

#[test]
fn schedule_and_workers_with_nothing_to_do_hold_up_no_promotion() {
    let (_east, old) = start(&[]);
    let (_west, new) = start(&[]);
    old.run("topic create due");
    old.run("topic create later -c schedule.target=due");
    old.feed("produce later", "a");
    old.until("consume due --exit", "a");
    old.run("queue create jobs");
    old.feed("produce jobs", "a");
    let mut worker = Worker::join(&old.0, "jobs", "jobs");
    assert_eq!(worker.take(1), [(0, 0, 1)]);
    assert_eq!(worker.ack(&[(0, 0, ACCEPT)]), 0);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    assert!(!new.run("mirror promote old --yes --wait=60").contains("warning"));
    new.feed("produce later", "b");
    assert_eq!(new.until("consume due --exit", "b"), "a\nb\n");
}

#[test]
fn offsets_do_not_get_ahead_of_the_output_before_or_after_a_failover() {
    let ((_source, old), (_target, new)) = (start(&[]), start(&[]));
    old.run("topic create input output");
    old.produce("input", 0..100);
    old.run("group reset pipeline --topic input --to-offset 5");
    new.run(&format!("mirror create old --source {} --rate 10KB", old.0));
    new.catch_up();
    old.run("bench produce --topic output -n 3000 --batch-size 2000");
    old.run("group reset pipeline --topic input --to-offset 100");
    new.until("mirror status", "topic output: group offsets, queues and schedules are copied when");
    new.run("mirror failover old --yes");
    new.catch_up();
    assert_eq!(new.offsets("pipeline"), [5]);
}
