//! One job is looked up, cancelled or run by the id that sending it has returned.

use serde_json::{Value, json};

use super::{Site, start, until};
use crate::support::cli;

impl Site {
    /// Returns the id.
    fn send_job(&self, options: &str) -> String {
        let sent = cli::json(&self.cli.run(&format!("queue send mail {options} --json")));
        sent["id"].as_str().expect("an id").into()
    }

    fn job(&self, id: &str) -> Value {
        cli::json(&self.cli.run(&format!("queue job mail {id} --json")))
    }

    /// Receives a job, and ends its delivery with this operation.
    fn attempt_job(&self, operation: &str, error: &str) {
        let job = self.api("POST", "/mail/receive?wait=60s", "").1["jobs"][0].take();
        let body = json!({"receipt": job["receipt"], "error": error}).to_string();
        assert_eq!(self.api("POST", &format!("/mail/{operation}"), &body).0, 200);
    }

    /// The waiting and the dead jobs, on which all interfaces must agree.
    #[track_caller]
    fn waiting_and_dead(&self) -> [Value; 2] {
        let all = [self.describe("mail"), self.api("GET", "", "").1[0].take()];
        let [by_cli, by_http] = all.map(|queue| ["waiting", "dead"].map(|it| queue[it].clone()));
        assert_eq!(by_cli, by_http);
        assert_eq!(by_cli[0], self.waiting_count("mail"));
        by_cli
    }
}

#[test]
fn job_shows_each_state_of_its_life_and_keeps_its_error_through_a_restart() {
    let (mut broker, site) = start();
    site.cli.run("queue create mail --backoff 1h --max-backoff 1h");
    let id = site.send_job("hello");
    let facts = |site: &Site| {
        let job = site.job(&id);
        json!([job["state"], job["attempts"], job["error"]])
    };
    assert_eq!(facts(&site), json!(["waiting", 0, null]));
    site.attempt_job("release", "no route");
    assert_eq!(facts(&site), json!(["retrying", 1, "no route"]));

    broker.kill();
    broker.restart();
    let site = Site::of(&broker);
    assert_eq!(facts(&site), json!(["retrying", 1, "no route"]));
    assert!(site.cli.run(&format!("queue job mail {id}")).contains("next retry"));
    let peeked = site.cli.run("queue peek mail");
    assert!(peeked.contains("retrying") && peeked.contains("no route"), "{peeked}");
    assert_eq!(site.drain("mail"), [""; 0]);

    site.cli.run(&format!("queue run mail {id}"));
    let (_, receipt) = site.take("mail");
    assert_eq!(facts(&site), json!(["running", 2, "no route"]));
    site.cli.fails(&format!("queue cancel mail {id}"), "because it is running");
    site.release("mail", &receipt);
    site.attempt_job("reject", "no such user");
    until(|| !site.job(&id)["dead_letter"].is_null());
    assert_eq!(facts(&site), json!(["dead", 3, "no such user"]));
    site.cli.fails(&format!("queue run mail {id}"), "synod queue retry mail 0:0");

    site.cli.run("queue redrive mail");
    assert_eq!(site.job(&id)["state"], "waiting");
    assert_eq!(site.drain("mail"), ["hello"]);
    assert_eq!(site.job(&id)["state"], "finished");
}

#[test]
fn ids_of_every_interface_name_their_jobs_and_a_cancelled_one_never_runs() {
    let (mut broker, site) = start();
    site.cli.run("queue create mail --partitions 3");
    site.send_job("first");
    let ids = [
        site.send_job("cli").into(),
        site.api("POST", "/mail/send", "http").1["id"].take(),
        site.sqs("SendMessage", "mail", json!({"MessageBody": "sqs"}))["MessageId"].take(),
    ];
    for (id, value) in ids.iter().filter_map(Value::as_str).zip(["cli", "http", "sqs"]) {
        assert_eq!(site.api("GET", &format!("/mail/jobs/{id}"), "").1["value"], value);
        site.cli.run(&format!("queue cancel mail {id}"));
        site.cli.fails(&format!("queue cancel mail {id}"), "because it is finished");
    }
    assert_eq!(site.waiting_and_dead(), [1, 0]);
    broker.kill();
    broker.restart();
    assert_eq!(Site::of(&broker).drain("mail"), ["first"]);
}

#[test]
fn delayed_job_is_cancelled_or_runs_now_exactly_once() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    let [cancelled, hurried] = ["a --delay 1h", "b --delay 1h"].map(|it| site.send_job(it));
    let by_http = site.api("POST", "/mail/send?delay=1h", "c").1["id"].take();
    for id in [&cancelled, &hurried, by_http.as_str().unwrap()] {
        assert_eq!(site.job(id)["state"], "delayed");
    }
    site.cli.run(&format!("queue cancel mail {cancelled}"));
    assert_eq!(site.job(&cancelled)["state"], "finished");
    site.cli.fails(&format!("queue run mail {cancelled}"), "because it is finished");

    site.cli.run(&format!("queue run mail {hurried}"));
    assert_eq!(site.take("mail").0, "b");
    assert_eq!(site.job(&hurried)["state"], "running");
    until(|| site.describe("mail")["delayed"] == 1);
    assert_eq!(site.drain("mail"), [""; 0]);
}

#[test]
fn unknown_job_is_an_error_that_changes_nothing() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    site.cli.feed("produce other", "secret\n");
    site.send_job("a");
    for verb in ["job", "cancel", "run"] {
        for job in ["1", "7:0", "other:0:0", "00000000-0000-4000-8000-000000000000"] {
            site.cli.fails(&format!("queue {verb} mail {job}"), "there is no such job");
        }
        site.cli.fails(&format!("queue {verb} mail abc"), "expected the id");
        site.cli.fails(&format!("queue {verb} mial 0"), "queue mial does not exist");
    }
    assert_eq!(site.api("GET", "/mail/jobs/9", "").0, 404);
    assert_eq!(site.api("POST", "/mail/jobs/0:-1/cancel", "").0, 404);
    assert_eq!(site.drain("mail"), ["a"]);
}

#[test]
fn counts_follow_each_operation_on_dead_letters() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    for job in ["a", "b", "c", "d"] {
        site.send_job(job);
        site.attempt_job("reject", "failed");
    }
    until(|| site.describe("mail")["archiving"] == 0);
    assert_eq!(site.waiting_and_dead(), [0, 4]);
    for (command, expected) in [
        ("retry mail 1", [1, 3]),
        ("discard mail 2", [1, 2]),
        ("redrive mail", [3, 0]),
        ("purge mail --yes", [0, 0]),
    ] {
        site.cli.run(&format!("queue {command}"));
        assert_eq!(site.waiting_and_dead(), expected, "{command}");
    }
    assert_eq!(site.describe("mail")["dead_total"], 4);
    site.cli.fails("group delete mail.redrive", "--yes");
}

#[test]
fn jobs_with_a_schema_are_json_for_senders_and_workers() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("mail.avsc");
    let fields = json!([{"name": "to", "type": "string"}]);
    let schema = json!({"type": "record", "name": "Mail", "fields": fields});
    std::fs::write(&file, schema.to_string()).unwrap();
    site.cli.run(&format!("schema register mail-value {}", file.display()));
    site.cli.run("topic alter mail --set confluent.value.schema.validation=true");

    let [a, b, c] = ["a", "b", "c"].map(|to| json!({"to": to}).to_string());
    site.send_job(&format!("{a} --encode"));
    assert_eq!(site.api("POST", "/mail/send", &b).0, 200);
    site.send("mail", &[&c]);
    site.cli.fails(r#"queue send mail {"to":1} --encode"#, "to");
    assert_eq!(site.api("POST", "/mail/send", r#"{"to": 1}"#).0, 400);
    site.sqs_fails("SendMessage", "mail", json!({"MessageBody": "{"}), "schema validation");

    assert_eq!(site.cli.run("consume mail --exit --decode"), format!("{a}\n{b}\n{c}\n"));
    assert!(site.cli.run("queue peek mail --decode").contains(&b));
    assert_eq!(site.cli.run("queue work mail --decode --count 1 -- cat"), a);
    let received = site.api("POST", "/mail/receive?wait=60s&decode=true", "").1;
    assert_eq!(received["jobs"][0]["value"], b);
    assert_eq!(site.drain("mail"), [c]);
}

#[test]
fn file_gives_its_defaults_to_a_queue_and_drift_is_an_exit_code() {
    let (_broker, site) = start();
    let file = "[defaults]\npartitions = 3\n[defaults.config]\n'max.message.bytes' = 12345\n\
                [queue.mail]\n\
                [queue.recent.config]\n'share.auto.offset.reset' = 'by_duration:PT1H'\n";
    let has_drifted = || !site.cli.attempt("apply - --dry-run --fail-on-changes", file).0;
    assert!(has_drifted());
    site.apply(file);
    assert!(!has_drifted(), "{}", site.cli.feed("apply - --dry-run", file));
    assert_eq!(site.describe("mail")["partitions"].as_array().map(Vec::len), Some(3));
    assert!(site.cli.run("topic describe mail").contains("12345"));
}
