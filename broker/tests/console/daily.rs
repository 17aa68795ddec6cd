//! A topic's summary and tabs, the settings, and what the overview says needs attention.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::http::{Http, encoded};
use super::pages::{Browser, ESCAPED, HOSTILE};
use super::records::produce;
use super::scene::{ARGS, eventually, open_transaction, reject_one, synod};
use super::topics::results;
use crate::client::block_on;
use crate::support::broker::Broker;
use crate::support::cli::{self, command_at, printed};
use crate::support::cluster::start_three;

fn start() -> (Broker, Browser) {
    let broker = Broker::start_with(&ARGS);
    let browser = Browser(Http::new(broker.http()));
    (broker, browser)
}

#[test]
fn topic_shows_its_figures_consumers_and_acls_and_can_be_emptied() {
    let (broker, browser) = start();
    synod(
        &broker,
        &[
            "topic",
            "create",
            "t",
            "--config=cleanup.policy=compact,delete",
            "--config=retention.ms=-1",
        ],
    );
    produce(
        &browser.0,
        "t",
        [json!({"key": "a", "value": "", "timestamp": 1}), json!({"key": "b", "value": ""})],
    );
    synod(&broker, &["group", "reset", HOSTILE, "--topic=t", "--to-earliest"]);
    synod(&broker, &["queue", "create", "q", "--topic=t"]);
    synod(&broker, &["queue", "create", "unrelated"]);
    synod(&broker, &["acl", "allow", "ann", "--producer", "--topic=*"]);
    synod(&broker, &["acl", "allow", "unrelated", "--producer", "--topic=u"]);
    browser
        .open("topic-summary?name=t")
        .has(&["compacted", "Records ≤ 2 In the last minute 1 Retention Unlimited"]);
    assert_eq!(
        synod(&broker, &["topic", "describe", "t.delayed"])[0]["features"],
        json!(["scheduled"])
    );
    let consumers = browser.open("topic-consumers?name=t&loaded=1");
    assert!(
        !consumers
            .has(&[ESCAPED, "Consumer group No members 2", "q Queue No members 2"])
            .shows("unrelated")
    );
    assert!(!browser.open("topic-acls?name=t").has(&["User:ann"]).shows("unrelated"));
    browser.open("topic-settings?name=t&q=gzip.level").has(&["Default Ignored The leader"]);
    assert_eq!(browser.0.get("/console/group?id=q").header("location"), Some("queue?id=q"));
    browser.open("queue?id=q").has(&["No workers connected"]);
    browser
        .open("attention")
        .has(&[&format!("{ESCAPED} : 2 records and"), "queue q : 2 jobs waiting"]);

    let command = format!("synod topic trim t --offset end --brokers {}", broker.kafka());
    browser.confirm(&browser.open("topic?name=t"), "topic-empty", &[], &command);
    browser.open("topic-summary?name=t").has(&["Records ≤ 0"]);
}

#[test]
fn dead_letters_need_attention_until_they_are_redriven() {
    let (broker, browser) = start();
    synod(&broker, &["queue", "create", "jobs", "--partitions=1"]);
    produce(&browser.0, "jobs", [json!({"value": "a"})]);
    let _worker = reject_one(&broker, "jobs", "jobs");
    browser.open("attention").has(&["Dead letters queue jobs"]);
    synod(&broker, &["queue", "redrive", "jobs"]);
    assert!(!browser.open("attention").shows("Dead letters"));
}

#[test]
fn overview_and_doctor_report_a_lost_source_and_a_blocked_schedule() {
    let (broker, browser) = start();
    let doctor = |check: &str| {
        let diagnosis =
            cli::json(&String::from_utf8_lossy(&cli::run(&broker, &["doctor", "-J"]).stdout));
        let mut findings = diagnosis["findings"].as_array().expect("a list").iter();
        findings.find(|it| it["check"] == check).map_or(json!(null), |it| it["status"].clone())
    };
    let mut source = Broker::start();
    printed(&broker, &["mirror", "create", "m", "--source", source.kafka(), "--skip-acls"]);
    synod(&broker, &["topic", "create", "later", "--config=schedule.target=missing"]);
    assert_eq!([doctor("mirror"), doctor("schedule")], [json!("ok"), json!(null)]);

    source.kill();
    produce(&browser.0, "later", [json!({"value": "a"})]);
    eventually(|| doctor("mirror") == "problem" && doctor("schedule") == "problem");
    eventually(|| {
        let page = browser.open("");
        ["Unhealthy:", "mirror m :", "topic later : delivery is blocked"]
            .iter()
            .all(|it| page.shows(it))
    });

    synod(&broker, &["topic", "alter", "later", "--set=schedule.paused=true"]);
    synod(&broker, &["mirror", "pause", "m"]);
    eventually(|| doctor("mirror") == "warning" && doctor("schedule") == "warning");
}

#[test]
fn console_asks_what_the_command_would_ask_on_a_terminal() {
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let broker = Broker::start_with(&[&url]);
    let browser = Browser(Http::new(broker.http()));
    let tiered = ["-cremote.storage.enable=true", "-cremote.log.delete.on.disable=true"];
    synod(&broker, &[&["topic", "create", "t"][..], &tiered].concat());
    let features = || synod(&broker, &["topic", "describe", "t"])[0]["features"].to_string();
    let page = browser.open("topic-settings?name=t");
    let form = "topic-settings?name=t&amp;setting=remote.storage.enable&amp;reset";
    assert_eq!(browser.post(&page, form, &[]).status, 200);
    assert!(features().contains("tiered"));
    browser.confirm(&page, form, &[], "deletes the records in the object store");
    assert!(!features().contains("tiered"));
}

#[test]
fn cluster_setting_is_changed_and_shown_on_a_broker() {
    let (_broker, browser) = start();
    let (page, form) = (browser.open("settings"), "settings?setting=log.retention.ms");
    let page = browser.confirm(&page, form, &[("value", "9d")], "synod cluster config set");
    browser.open("broker?id=1&settings=true").has(&["Controller", "777600000 (9d) Cluster"]);
    assert!(!browser.confirm(&page, form, &[], "config unset").shows("(9d)"));
    assert_eq!(browser.0.get(&format!("/console/broker?id={}", encoded(HOSTILE))).status, 404);
}

#[test]
fn open_and_aborted_records_are_marked_and_their_command_prints_them() {
    let (broker, browser) = start();
    produce(&browser.0, "t", [json!({"value": "before", "partition": 0})]);
    let _producer = block_on(open_transaction(&broker, "id", "t"));
    produce(&browser.0, "t", [json!({"value": "after", "partition": 0})]);
    let page = || browser.open("record?name=t&partition=0&offset=1");
    page().has(&["an open transaction"]);
    synod(&broker, &["transaction", "abort", "id"]);
    eventually(|| page().shows("Aborted"));
    let command =
        "consume t --partition 0 --offset 1 --count 1 --json --isolation read-uncommitted";
    page().has(&[command]);
    assert!(printed(&broker, &Vec::from_iter(command.split(' '))).contains("\"open\""));
    results(&browser, "topic?name=t&isolation=read-uncommitted").has(&[
        "null before",
        "Aborted open",
        "null after",
    ]);
}

#[test]
fn transactions_are_listed_without_one_broker_and_pages_name_a_lost_majority() {
    let (mut brokers, _directory) = start_three(&["--shards=1"], Duration::from_secs(60));
    let address = brokers.kafka(1).to_string();
    let run = |line: &str| {
        let output =
            command_at(&address, &Vec::from_iter(line.split(' '))).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    run("queue create jobs");
    run("topic create single --partitions 12 --replicas 1");
    run("bench transactions --seconds 1 --warmup 0");
    let count = run("transaction list").lines().count();
    let silent = Pid::from_raw(brokers.process_ids()[2].cast_signed()).expect("a process");
    kill_process(silent, Signal::STOP).expect("it is running");
    assert!(count > 1);
    run("transaction list");
    eventually(|| run("transaction list").lines().count() == count);
    let partial = command_at(&address, &["transaction", "list", "--hanging", "--json"])
        .output()
        .expect("it runs");
    assert_eq!(
        (partial.status.code(), &partial.stdout[..]),
        (Some(1), &b"[]\n"[..]),
        "{partial:?}"
    );
    brokers.kill_many([2, 3]);
    let http = Http::new(brokers.http(1).expect("an address"));
    for page in ["groups", "queues", "transactions"] {
        eventually(|| {
            http.get(&format!("/console/{page}")).body.contains("cannot reach a majority")
        });
    }
}
