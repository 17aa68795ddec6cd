//! Topics that reject or count records, on every way of producing.

use serde_json::{Value, json};

use super::{VALIDATED, bytes, framed, order, start};
use crate::console::http::Http;
use crate::mirror::Cli;
use crate::support::metrics::{sample, scrape};

/// Produces one record. The error, if it fails.
fn failure(cli: &Cli, topic: &str, record: Value) -> Option<String> {
    let (is_done, _, errors) =
        cli.attempt(&format!("produce {topic} --json -z lz4"), &record.to_string());
    assert!(is_done || errors.contains("INVALID_RECORD"), "{errors}");
    (!is_done).then_some(errors)
}

fn record_count(cli: &Cli) -> usize {
    cli.run("consume t -e -f %o\\n").lines().count()
}

#[track_caller]
fn assert_fails(cli: &Cli, topic: &str, record: Value, reason: &str) {
    let error = failure(cli, topic, record).expect("a rejection");
    assert!(error.contains(reason), "{error}");
}

#[test]
fn id_must_be_registered_for_the_subject_and_at_the_second_level_the_payload_must_fit() {
    let (broker, registry, cli) = start(&[]);
    cli.run("topic create t -c confluent.value.schema.validation=true");
    assert_fails(&cli, "t", json!({"value": "plain"}), "the value has no schema id");
    assert_fails(
        &cli,
        "t",
        json!({"value": framed(1, &[2])}),
        "not registered under the subject t-value",
    );
    let id = registry.register("other-value", &order(&[]));
    assert_fails(&cli, "t", json!({"value": framed(id, &[2])}), "not registered");
    registry.register("t-value", &order(&[]));
    for value in [framed(id, &[2]), framed(id, &[0xff]), Value::Null] {
        assert_eq!(failure(&cli, "t", json!({"key": "plain", "value": value})), None);
    }
    cli.run("topic alter t --set schema.validation.level=payload");
    assert_fails(
        &cli,
        "t",
        json!({"value": framed(id, &[0xff])}),
        "does not fit schema 1: $.id: the data ends",
    );
    let guid: synod_schemas::Guid =
        registry.get("/schemas/ids/1")["guid"].as_str().expect("a GUID").parse().expect("valid");
    let headers =
        json!([{"name": "__value_schema_id", "value": bytes(&[&[1][..], &guid.0].concat())}]);
    assert_eq!(failure(&cli, "t", json!({"value": bytes(&[4]), "headers": headers})), None);
    assert!(cli.run("consume t -e -o -1 --decode") == "{\"id\":2}\n");
    assert_eq!(record_count(&cli), 4);
    assert_eq!(
        sample(&scrape(&broker), r#"synod_topic_schema_violations_total{topic="t"}"#),
        Some(4.0)
    );
}

#[test]
fn permanently_deleted_schema_is_rejected_after_a_while_and_a_soft_deleted_one_is_not() {
    let (_broker, registry, cli) = start(&[]);
    cli.run(&format!("topic create t {VALIDATED}"));
    let record = json!({"value": framed(registry.register("t-value", &order(&[])), &[2])});
    cli.run("schema delete t-value");
    assert_eq!(failure(&cli, "t", record.clone()), None);
    cli.run("schema delete t-value --permanent --yes");
    super::until(|| failure(&cli, "t", record.clone()).is_some());
}

#[test]
fn undeleted_topic_has_its_records_and_validates_again() {
    let (_broker, registry, cli) = start(&[]);
    cli.run(&format!("topic create t {VALIDATED}"));
    let id = registry.register("t-value", &order(&[]));
    assert_eq!(failure(&cli, "t", json!({"value": framed(id, &[2])})), None);
    cli.run("topic delete t --yes");
    cli.run("topic undelete t");
    assert_fails(&cli, "t", json!({"value": framed(id, &[0xff])}), "does not fit schema 1");
    assert_eq!(failure(&cli, "t", json!({"value": framed(id, &[4])})), None);
    assert_eq!(cli.run("consume t -e --decode"), "{\"id\":1}\n{\"id\":2}\n");
}

#[test]
fn record_name_strategies_look_for_the_name_of_the_type() {
    let (_broker, registry, cli) = start(&[]);
    let strategy = "confluent.key.subject.name.strategy=io.confluent.kafka.serializers.subject.";
    for (topic, name) in [("a", "RecordNameStrategy"), ("b", "TopicRecordNameStrategy")] {
        cli.run(&format!(
            "topic create {topic} -c confluent.key.schema.validation=true -c {strategy}{name}"
        ));
    }
    let record =
        json!({"key": framed(registry.register("shop.Order", &order(&[])), &[2]), "value": "any"});
    assert_eq!(failure(&cli, "a", record.clone()), None);
    assert_fails(
        &cli,
        "b",
        record,
        "the key has schema 1, which is not registered under the subject b-shop.Order",
    );
    let body = json!({"schemaType": "PROTOBUF", "schema": "package p; message First {} message Second {}"});
    registry.call("POST /subjects/p.Second/versions", &body);
    assert_eq!(failure(&cli, "a", json!({"key": framed(2, &[2, 2]), "value": "any"})), None);
    assert_fails(&cli, "a", json!({"key": framed(2, &[0]), "value": "any"}), "p.First");
}

#[test]
fn counting_topic_stores_everything_and_counts_only_violations() {
    let (broker, registry, cli) = start(&[]);
    cli.run(&format!("topic create t {VALIDATED} -c schema.validation.mode=count"));
    let schema =
        json!({"schemaType": "JSON", "schema": r#"{"required": ["id"], "type": "object"}"#});
    registry.call("POST /subjects/t-value/versions", &schema);
    let series = r#"synod_topic_schema_violations_total{topic="t"}"#;
    cli.feed("produce t --encode", &"{\"id\": 1}\n".repeat(100));
    assert_eq!(sample(&scrape(&broker), series), None);
    let unknown = (2..2502).map(|id| framed(id, b"{}"));
    let lines =
        unknown.chain([framed(1, b"{}")]).map(|value| format!("{}\n", json!({"value": value})));
    cli.feed("produce t --json", &lines.collect::<String>());
    assert_eq!((record_count(&cli), sample(&scrape(&broker), series)), (2601, Some(2501.0)));
    super::until(|| broker.stderr().contains("a record has failed schema validation; storing it"));
}

#[test]
fn scheduled_records_and_jobs_of_every_protocol_are_checked_but_dead_letters_are_not() {
    let (broker, registry, cli) = start(&["--sqs-listen=127.0.0.1:0"]);
    cli.run("queue create jobs --max-deliveries 2");
    let settings = VALIDATED.replace("-c ", "--set ");
    ["jobs", "dlq.jobs"]
        .iter()
        .for_each(|topic| drop(cli.run(&format!("topic alter {topic} {settings}"))));
    cli.run("topic create later -c schedule.target=jobs");
    registry.register("jobs-value", &order(&[]));
    assert_fails(&cli, "later", json!({"value": "plain"}), "no schema id");
    let (is_sent, _, errors) = cli.attempt("queue send jobs plain", "");
    assert!(!is_sent && errors.contains("no schema id"), "{errors}");
    for query in ["", "?delay=1h"] {
        let reply = Http::new(broker.http()).send(
            "POST",
            &format!("/api/v1/queues/jobs/send{query}"),
            "plain",
        );
        assert!(reply.status == 400 && reply.body.contains("does not fit version 1"), "{reply:?}");
    }
    let sqs = Http::new(broker.sqs()).with("x-amz-target", "AmazonSQS.SendMessage");
    let message = json!({"QueueUrl": "http://127.0.0.1/000000000000/jobs", "MessageBody": "plain"});
    let reply = sqs.with("content-type", "application/x-amz-json-1.0").send(
        "POST",
        "/",
        &message.to_string(),
    );
    assert!(reply.status == 400 && reply.body.contains("does not fit version 1"), "{reply:?}");
    cli.feed("produce later --value-subject jobs-value", r#"{"id": 5}"#);
    let api = Http::new(broker.http());
    let receipt =
        api.send("POST", "/api/v1/queues/jobs/receive?wait=20s", "").json()["jobs"][0]["receipt"]
            .take();
    assert_eq!(
        api.send(
            "POST",
            &format!("/api/v1/queues/jobs/reject?receipt={}", receipt.as_str().expect("a receipt")),
            ""
        )
        .status
            / 100,
        2
    );
    cli.until("consume dlq.jobs -e --decode", r#"{"id":5}"#);
}

#[test]
fn replaced_reference_replaces_what_the_guid_of_its_user_means() {
    let (_broker, registry, cli) = start(&[]);
    cli.run(&format!("topic create t {VALIDATED}"));
    let record =
        |name, of| json!({"type": "record", "name": name, "fields": [{"name": "v", "type": of}]});
    let register = |of| {
        registry.register("inner", &record("Inner", json!(of)).to_string());
        let references = json!([{"name": "Inner", "subject": "inner", "version": 1}]);
        let body = json!({"schema": record("Outer", json!("Inner")).to_string(), "references": references});
        registry.call("POST /subjects/t-value/versions", &body)["guid"].clone()
    };
    let is_found = |of| {
        let schema = record("Outer", record("Inner", json!(of))).to_string();
        registry.call("POST /subjects/t-value", &json!({"schema": schema}))["id"].is_u64()
    };
    let text = register("double");
    let guid: synod_schemas::Guid = text.as_str().expect("a GUID").parse().expect("valid");
    let headers =
        json!([{"name": "__value_schema_id", "value": bytes(&[&[1][..], &guid.0].concat())}]);
    let fits = |data: &[u8]| {
        failure(&cli, "t", json!({"value": bytes(data), "headers": headers})).is_none()
    };
    assert!(fits(&1.5f64.to_le_bytes()) && is_found("double"));
    for subject in ["t-value", "inner"] {
        cli.run(&format!("schema delete {subject}"));
        cli.run(&format!("schema delete {subject} --permanent --yes"));
    }
    assert_eq!(register("string"), text);
    assert!(is_found("string") && !is_found("double"));
    super::until(|| fits(b"\x06tea"));
    assert!(!fits(&1.5f64.to_le_bytes()));
}
