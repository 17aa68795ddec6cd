//! The actions on a running cluster.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiVersionsRequest;
use serde_json::json;

use super::Dev;
use crate::support::batch::Batch;
use crate::support::requests::{commit, commit_request};
use crate::support::wire::{Connection, create_topic, produce_request, read_partition};

const JSON: &str = "content-type: application/json\r\n";

fn responds(address: &str) -> bool {
    Connection::open(address).try_call(3, &ApiVersionsRequest::default()).is_ok()
}

#[test]
fn records_and_services_outlast_each_fault_of_a_leader() {
    let dev = Dev::start(&["--brokers=3"]);
    dev.cli.produce("t", 0..1);
    dev.cli.run("kv put key value");
    for (count, (fault, state)) in
        (2..).zip([("kill", "killed"), ("isolate", "isolated"), ("pause", "paused")])
    {
        let leader: usize = dev.act("leader t").parse().expect("an id");
        dev.act(&format!("{fault} {leader}"));
        assert_eq!(dev.status()["brokers"][leader - 1]["state"], state);
        assert!(fault == "pause" || !responds(dev.kafka(leader)));
        let next: usize = dev.act("leader t").parse().expect("an id");
        assert_ne!(next, leader);
        let cli = crate::mirror::Cli(dev.kafka(next).into());
        cli.produce("t --timeout 60", 0..1);
        assert!(dev.http("http", "GET /healthz", "", "").contains(" 200 "));
        assert!(dev.http("registry", "GET /subjects", "", "").ends_with("[]"));
        dev.rejects(&format!("move-leader t --to {leader}"), "has a fault");
        dev.act("heal");
        assert_eq!(dev.cli.records("t").len(), count);
    }
    assert!(dev.cli.run(&format!("kv get key --endpoints {}", dev.text("kv"))).contains("value"));
    let leader = dev.act("leader t");
    let moved = dev.act("move-leader t");
    assert!(moved != leader && moved == dev.act("leader t"), "{leader} {moved}");
}

#[test]
fn brokers_restart_one_by_one_after_all_were_killed() {
    let dev = Dev::start(&["--brokers=3"]);
    dev.cli.produce("t", 0..10);
    (1..=3).for_each(|broker| drop(dev.act(&format!("kill {broker}"))));
    dev.rejects("pause 1", "was killed; restart it");
    dev.act("restart 1");
    dev.rejects("leader t", "too few brokers are healthy");
    dev.act("restart 2");
    assert!(responds(dev.kafka(1)) && responds(dev.kafka(2)));
    dev.act("restart 3");
    assert_eq!(dev.cli.records("t").len(), 10);
}

#[test]
fn paused_broker_holds_a_request_until_it_resumes() {
    let dev = Dev::start(&[]);
    let mut connection = Connection::open(dev.kafka(1));
    dev.act("pause 1");
    connection.send(3, &ApiVersionsRequest::default()).expect("a request");
    assert!(connection.stays_silent(Duration::from_millis(100)));
    dev.act("resume 1");
    connection.receive::<ApiVersionsRequest>(3).expect("a response");
    dev.act("latency 300ms");
    let began = Instant::now();
    connection.call(3, &ApiVersionsRequest::default());
    assert!(began.elapsed() >= Duration::from_millis(300));
    dev.act("latency 0");
    dev.act("isolate 1 --keep-clients");
    connection.call(3, &ApiVersionsRequest::default());
    dev.act("isolate 1");
    assert!(connection.try_call(3, &ApiVersionsRequest::default()).is_err());
}

#[test]
fn dropped_response_leaves_its_request_carried_out_and_a_rejected_commit_does_not() {
    let dev = Dev::start(&[]);
    let open = || Connection::open(dev.kafka(1));
    create_topic(&mut open(), "t", 1, &[]);
    commit(&mut open(), "g", "t", 0);
    for action in ["drop-response produce", "drop-response commit"] {
        dev.act(action);
    }
    let produce = produce_request("t", 0, -1, Batch::of(&["a"]).encode());
    assert!(open().try_call(9, &produce).is_err());
    assert_eq!(dev.status()["pending"], json!(["drop-commit-response"]));
    assert_eq!(open().call(9, &produce).responses[0].partition_responses[0].base_offset, 1);
    assert_eq!(read_partition(&mut open(), "t", 0, 0).len(), 2);
    assert!(open().try_call(8, &commit_request("g", "t", 1)).is_err());
    for version in [7, 8] {
        dev.act("reject-commit");
        let response = open().call(version, &commit_request("g", "t", 2));
        assert_ne!(response.topics[0].partitions[0].error_code, 0);
    }
    assert_eq!(dev.cli.offsets("g"), [1]);
}

#[test]
fn make_due_delivers_only_the_delayed_jobs_that_exist_and_each_once() {
    let dev = Dev::start(&["--brokers=3"]);
    dev.cli.run("queue create jobs");
    dev.cli.run("topic create later --config schedule.target=jobs.delayed");
    for round in 1..=3 {
        dev.cli.produce("jobs.delayed --delay 400d", 0..10);
        assert_eq!(dev.cli.records("jobs").len(), 10 * (round - 1));
        dev.act(&format!("restart {}", dev.act("leader jobs.delayed")));
        dev.act("make-due");
        assert_eq!(dev.cli.records("jobs").len(), 10 * round);
    }
    dev.cli.run("topic alter later --set schedule.paused=true");
    dev.cli.produce("later --delay 1h", 0..1);
    dev.rejects("make-due", "later-0 is blocked: schedule.paused is set");
    dev.cli.run("topic alter later --set schedule.paused=false");
    dev.act("make-due");
    assert_eq!(dev.cli.records("jobs").len(), 31);
}

#[test]
fn reset_leaves_only_what_the_file_declares_at_the_same_addresses() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("cluster.toml");
    fs::write(&file, "[topic.t]\n[queue.jobs]\n[schema.t-value]\nfile = 't.avsc'").expect("a file");
    fs::write(directory.path().join("t.avsc"), r#""string""#).expect("a file");
    let dev = Dev::start(&["--apply", file.to_str().expect("text")]);
    dev.cli.produce("t", 0..1);
    dev.cli.produce("other", 0..1);
    for action in ["drop-response produce", "pause 1", "reset"] {
        dev.act(action);
    }
    assert!(dev.cli.records("t").is_empty());
    dev.cli.fails("topic describe other", "other");
    assert_eq!(dev.status()["pending"], json!([]));
    assert!(dev.http("registry", "GET /subjects", "", "").ends_with(r#"["t-value"]"#));
    let target =
        "x-amz-target: AmazonSQS.ListQueues\r\ncontent-type: application/x-amz-json-1.0\r\n";
    let queues = dev.http("sqs", "POST /", target, "{}");
    assert!(queues.contains(&format!("{}/000000000000/jobs", dev.text("sqs"))), "{queues}");
}

#[test]
fn broker_restarts_on_another_port_if_its_own_was_taken() {
    let dev = Dev::start(&["--set=logging.level=info"]);
    dev.cli.produce("t", 0..1);
    dev.act("kill 1");
    let log = fs::read_to_string(Path::new(dev.text("directory")).join("broker-1.log"));
    let log = log.expect("a log");
    let address = log.split(" peer=").nth(1).and_then(|rest| rest.split(' ').next());
    let _taken = TcpListener::bind(address.expect("an address")).expect("the broker's port");
    dev.act("restart 1");
    assert_eq!(dev.cli.records("t").len(), 1);
}

#[test]
fn bad_requests_and_web_pages_change_nothing() {
    let dev = Dev::start(&[]);
    let kill = r#"{"broker": 1}"#;
    let from_page = format!("{JSON}origin: https://example.com\r\n");
    for (line, headers, body, expected) in [
        ("POST /kill", &*from_page, kill, " 403 "),
        ("POST /kill", "content-type: text/plain\r\n", kill, " 415 "),
        ("GET /kill", "", "", " 405 "),
        ("POST /kill?broker=1", JSON, "", "not in the URL"),
        ("POST /kill", JSON, r#"{"broker": 0}"#, "there is no broker 0"),
        ("POST /latency", JSON, r#"{"ms": 18446744073709551615}"#, "at most 60000 ms"),
        ("POST /", JSON, "", "expected one of `status`"),
    ] {
        let response = dev.http("control", line, headers, body);
        assert!(response.contains(expected), "{line} {body}: {response}");
        assert!(!response.to_lowercase().contains("access-control"), "{response}");
    }
    dev.rejects("leader absent", "there is no partition");
    dev.rejects("move-leader __consumer_offsets", "it has one replica");
    dev.cli.fails(&format!("dev status --url {}", dev.text("http")), "synod");
    assert_eq!(dev.status()["brokers"][0]["state"], "running");
    assert!(dev.http("control", "POST /kill", JSON, kill).contains(r#""state":"killed""#));
    // Its log is a pipe that is never read.
    let name = "x".repeat(60_000);
    for _ in 0..10 {
        dev.http("control", "POST /move-leader", JSON, &json!({"topic": name}).to_string());
    }
    dev.act("restart 1");
}
