//! Errors on request, and waits for the application.

use kafka_protocol::ResponseError;
use serde_json::json;

use super::Dev;
use crate::support::batch::Batch;
use crate::support::cli::json;
use crate::support::requests::{commit, commit_request, transact};
use crate::support::wire::{Connection, create_topic, produce_request};

#[test]
fn only_the_next_requests_to_the_named_topic_or_group_fail_and_they_have_no_effect() {
    let dev = Dev::start(&[]);
    let mut connection = Connection::open(dev.kafka(1));
    for topic in ["t", "other"] {
        create_topic(&mut connection, topic, 1, &[]);
        dev.cli.produce(topic, 0..1);
        commit(&mut connection, topic, "t", 0);
    }
    dev.act("fail produce not_enough_replicas --topic t --count 2");
    dev.act("fail commit GROUP_AUTHORIZATION_FAILED --group t");
    let codes = ["other", "t", "t", "t"].map(|topic| {
        let request = produce_request(topic, 0, -1, Batch::of(&["a"]).encode());
        connection.call(9, &request).responses[0].partition_responses[0].error_code
    });
    let too_few = ResponseError::NotEnoughReplicas.code();
    assert_eq!(codes, [0, too_few, too_few, 0]);
    let codes = ["other", "t"].map(|group| {
        connection.call(8, &commit_request(group, "t", 1)).topics[0].partitions[0].error_code
    });
    assert_eq!(codes, [0, ResponseError::GroupAuthorizationFailed.code()]);
    assert_eq!(dev.cli.records("t").len(), 2);
    assert_eq!(dev.cli.offsets("t"), [0]);
    assert_eq!(dev.status()["pending"], json!([]));
    dev.rejects("fail produce NONE", "Kafka has no error");
    dev.rejects("fail produce CORRUPT_MESSAGE --group g", "has no group");
    dev.rejects("fail sqs 404", "500 or throttle");
}

#[test]
fn clients_of_sqs_and_the_registry_get_an_error_a_throttle_or_no_response() {
    let dev = Dev::start(&[]);
    dev.cli.run("queue create jobs");
    let sqs = |operation: &str| {
        let headers = format!(
            "x-amz-target: AmazonSQS.{operation}\r\ncontent-type: application/x-amz-json-1.0\r\n"
        );
        let url = format!("{}/000000000000/jobs", dev.text("sqs"));
        dev.try_http(
            "sqs",
            "POST /",
            &headers,
            &json!({"QueueUrl": url, "MessageBody": "a"}).to_string(),
        )
    };
    for (action, expected) in
        [("fail sqs 500", " 500 "), ("fail sqs throttle", "Throttled"), ("drop-response sqs", "")]
    {
        dev.act(&format!("{action} --operation SendMessage"));
        assert!(sqs("ListQueues").contains(" 200 "));
        let response = sqs("SendMessage");
        assert!(
            response.contains(expected) && response.is_empty() == expected.is_empty(),
            "{response}"
        );
    }
    assert_eq!(dev.cli.records("jobs").len(), 1);
    let register =
        || dev.try_http("registry", "POST /subjects/s/versions", "", r#"{"schema": "\"int\""}"#);
    for (error, status) in [("500", " 500 "), ("throttle", " 429 ")] {
        dev.act(&format!("fail registry {error}"));
        assert!(register().contains(status));
    }
    assert!(dev.http("registry", "GET /subjects", "", "").ends_with("[]"));
    dev.act("drop-response registry");
    assert_eq!(register(), "");
    assert!(dev.http("registry", "GET /subjects", "", "").ends_with(r#"["s"]"#));
}

#[test]
fn import_goes_on_after_its_source_was_busy() {
    let source = Dev::start(&[]);
    let target = Dev::start(&[]);
    source.http("registry", "POST /subjects/s/versions", "", r#"{"schema": "\"int\""}"#);
    source.act("fail registry throttle --count 2");
    target.cli.run(&format!("schema import {}", source.text("registry")));
    assert!(target.http("registry", "GET /subjects", "", "").ends_with(r#"["s"]"#));
}

#[test]
fn make_due_ends_backoffs_and_locks_so_that_a_job_dies_without_waiting() {
    let dev = Dev::start(&[]);
    dev.cli.run("queue create jobs --max-deliveries 3 --backoff 1h --lock-duration 1h");
    dev.cli.run("queue send jobs a");
    for _ in 0..2 {
        dev.cli.attempt("queue work jobs --count 1 -- false", "");
        dev.rejects("wait-for-group jobs --timeout 200ms", "has not caught up");
        dev.act("make-due");
    }
    let headers =
        "x-amz-target: AmazonSQS.ReceiveMessage\r\ncontent-type: application/x-amz-json-1.0\r\n";
    let body = json!({"QueueUrl": format!("{}/000000000000/jobs", dev.text("sqs")), "WaitTimeSeconds": 20});
    assert!(dev.http("sqs", "POST /", headers, &body.to_string()).contains("ReceiptHandle"));
    dev.act("make-due");
    dev.act("wait-for-group jobs");
    let queue = json(&dev.cli.run("queue describe jobs --json"));
    assert_eq!(queue[0]["dead"], 1, "{queue}");
}

#[test]
fn waits_count_neither_markers_nor_aborted_records() {
    let dev = Dev::start(&[]);
    let mut connection = Connection::open(dev.kafka(1));
    dev.rejects("wait-for-records t 1 --timeout 200ms", "fewer than 1 records");
    create_topic(&mut connection, "t", 1, &[]);
    transact(&mut connection, "a", "t", true);
    transact(&mut connection, "b", "t", false);
    dev.act("wait-for-records t 1");
    dev.rejects("wait-for-records t 2 --timeout 500ms", "fewer than 2 records");
    dev.rejects("wait-for-group g --timeout 200ms", "has not caught up");
    commit(&mut connection, "g", "t", 0);
    dev.rejects("wait-for-group g --timeout 500ms", "has not caught up");
    commit(&mut connection, "g", "t", 1);
    dev.act("wait-for-group g");
}
