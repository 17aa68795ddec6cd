//! A pause and the limits of a whole queue hold for the workers of every protocol.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{ARGS, Site, start, until};
use crate::support::cluster::start_three;
use crate::support::share::{ACCEPT, Worker, acquired};

impl Site {
    /// Whether neither HTTP nor SQS delivers a job now.
    fn delivers_nothing(&self, queue: &str) -> bool {
        self.api("POST", &format!("/{queue}/receive"), "") == (200, json!({"jobs": []}))
            && self.sqs("ReceiveMessage", queue, json!({}))["Messages"].get(0).is_none()
    }

    /// Sends these many jobs to each of three partitions.
    fn fill(&self, queue: &str, count: u32) {
        for partition in 0..3 {
            let lines = String::from_iter((0..count).map(|job| format!("{partition}.{job}\n")));
            self.cli.feed(&format!("produce {queue} -p {partition}"), &lines);
        }
    }
}

fn fetches_nothing(worker: &mut Worker) -> bool {
    let request = worker.fetch_request(&[]).with_max_records(10).with_max_wait_ms(100);
    acquired(&worker.connection.call(1, &request)).is_empty()
}

#[test]
fn paused_queue_delivers_nothing_until_it_is_resumed_even_after_a_restart_and_an_apply() {
    let (mut broker, site) = start();
    site.apply("[queue.mail]");
    site.send("mail", &["running", "waiting"]);
    let (_, receipt) = site.take("mail");
    assert!(!site.cli.attempt("doctor", "").1.contains("paused"));
    assert_eq!(site.cli.run("queue pause mail"), "paused queue mail\n");
    site.finish("mail", &receipt);
    site.send("mail", &["later"]);
    assert!(site.apply("[queue.mail]").contains("changes: 0"));

    broker.kill();
    broker.restart();
    let site = Site::of(&broker);
    assert!(site.delivers_nothing("mail"));
    assert!(fetches_nothing(&mut Worker::join(broker.kafka(), "mail", "mail")));
    assert!(site.cli.run("queue list").contains("queue mail is paused"));
    assert!(site.cli.attempt("doctor", "").1.contains("paused, and 2 jobs waiting"));

    let waiting = std::thread::spawn({
        let site = site.clone();
        move || site.take("mail").0
    });
    assert_eq!(site.api("POST", "/mail/resume", "").1[0]["outcome"], "resumed");
    assert_eq!(waiting.join().expect("a job"), "waiting");
    assert_eq!(site.describe("mail")["paused"], false);
}

#[test]
fn invalid_limit_and_unknown_queue_are_rejected_with_their_cause() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    site.cli.fails("queue pause mial", "queue mial does not exist");
    site.cli.fails("queue alter mail --max-rate 0", "pause the queue");
    site.cli.fails("queue alter mail --max-rate 0.5", "a whole number");
    site.cli.fails("queue alter mail --max-in-flight 3000000000", "a whole number");
    site.cli.fails("group config mail --set share.max.records.in.flight=-1", "at least 0");
}

#[test]
fn limit_of_one_job_holds_over_all_protocols_until_it_is_lifted() {
    let (broker, site) = start();
    site.cli.run("queue create mail --max-in-flight 1 --lock-duration 1h");
    site.send("mail", &["a", "b", "c", "d"]);
    let mut worker = Worker::join(broker.kafka(), "mail", "mail");
    assert_eq!(worker.take(10), [(0, 0, 1)]);
    assert!(site.delivers_nothing("mail"));
    assert_eq!(worker.ack(&[(0, 0, ACCEPT)]), 0);
    assert_eq!(site.take("mail").0, "b");
    assert!(fetches_nothing(&mut worker) && site.delivers_nothing("mail"));
    site.cli.run("queue alter mail --max-in-flight unlimited");
    assert_eq!(site.drain("mail"), ["c", "d"]);
}

#[test]
fn workers_never_overlap_under_a_limit_of_one_and_finish_every_partition() {
    let (_broker, site) = start();
    site.cli.run("queue create mail --partitions 3 --max-in-flight 1 --max-deliveries 1");
    site.fill("mail", 10);
    let directory = tempfile::tempdir().expect("a directory");
    let lock = directory.path().join("lock");
    let script = directory.path().join("job");
    let text = format!("mkdir {0} || exit 1; cat; echo; rmdir {0}", lock.display());
    std::fs::write(&script, text).expect("a script");
    let work = format!("queue work mail -j 4 --until-empty -- sh {}", script.display());
    let outputs = std::thread::scope(|scope| {
        [(); 3].map(|()| scope.spawn(|| site.cli.run(&work))).map(|it| it.join().expect("jobs"))
    });
    assert_eq!(BTreeSet::from_iter(outputs.concat().lines()).len(), 30);
}

#[test]
fn rate_limit_spreads_the_jobs_of_all_partitions_over_time() {
    let (_broker, site) = start();
    site.cli.run("queue create mail --partitions 3 --max-rate 20");
    site.fill("mail", 12);
    let start = Instant::now();
    site.cli.run("queue work mail -j 10 --count 36 -- true");
    // An idle queue starts with six permits.
    assert!(start.elapsed() >= Duration::from_millis(30 * 50 - 2), "{:?}", start.elapsed());
}

#[test]
fn running_job_of_a_deleted_topic_does_not_count_against_the_limit() {
    let (_broker, site) = start();
    site.cli.run("queue create mail --topic mail --topic old --max-in-flight 1");
    site.cli.feed("produce old", "stuck");
    let path = "/mail/receive?wait=60s&lock=12h&topic=old";
    assert_eq!(site.api("POST", path, "").1["jobs"][0]["value"], "stuck");
    site.send("mail", &["next"]);
    assert!(site.delivers_nothing("mail"));
    site.cli.run("topic delete old --yes");
    assert_eq!(site.take("mail").0, "next");
}

#[test]
#[ignore = "slow"]
fn limit_of_one_job_holds_while_each_broker_is_killed() {
    let (mut brokers, _directory) = start_three(&ARGS, Duration::from_secs(60));
    let site = Site::of_node(&brokers, 1);
    site.cli.run("queue create mail --partitions 3 --max-in-flight 1");
    site.fill("mail", 2);
    let receive = |site: &Site| {
        let mut job = Value::Null;
        until(|| {
            job = site.api("POST", "/mail/receive?wait=5s&lock=1h", "").1["jobs"][0].take();
            !job.is_null()
        });
        job
    };
    for victim in 1..=3 {
        let site = Site::of_node(&brokers, victim % 3 + 1);
        let job = receive(&site);
        brokers.kill(victim);
        until(|| site.api("POST", "/mail/receive", "").0 == 200);
        let second = site.api("POST", "/mail/receive?wait=3s", "");
        assert_eq!(second, (200, json!({"jobs": []})), "broker {victim} is down");
        site.finish("mail", &job["receipt"]);
        brokers.start(victim).expect("it starts");
        brokers.wait_ready(victim, Duration::from_secs(60)).expect("it is ready");
        site.cli.run("cluster health --wait");
    }
    let site = Site::of_node(&brokers, 1);
    for _ in 0..3 {
        site.finish("mail", &receive(&site)["receipt"]);
    }
    until(|| site.describe("mail")["lag"] == 0);
}
