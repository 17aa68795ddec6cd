//! Workers that use the HTTP API.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::contract::Api;
use super::http::Http;
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cluster::start_three;
use crate::support::requests::until_ok;

fn receive(api: &Api) -> Value {
    api.ok("POST /queues/mail/receive?wait=60s&lock=12h")["jobs"][0].take()
}

/// Returns the status.
fn settle(api: &Api, operation: &str, job: &Value) -> u16 {
    api.call(&format!("POST /queues/mail/{operation} {}", json!({"receipt": job["receipt"]})))
        .status
}

pub(super) fn use_every_operation(api: &Api) {
    api.ok(r#"PUT /queues/mail {"backoff": "0"}"#);
    let sent = api.ok(r#"POST /queues/mail/send?key=ann&header=a=1&delay=100ms {"to": "ann"}"#);
    let first = receive(api);
    assert_eq!((&first["id"], &first["key"]), (&sent["id"], &json!("ann")));
    assert_eq!(first["value"], r#"{"to": "ann"}"#);
    assert_eq!(["extend?lock=1h", "release"].map(|it| settle(api, it, &first)), [200; 2]);
    assert_eq!(receive(api)["delivery_count"], 2);
    assert_eq!(settle(api, "acknowledge", &first), 409, "a later delivery has the lock");
    let ids = [(); 2].map(|()| api.ok("POST /queues/mail/send?deduplication_id=one 1"));
    assert_eq!(ids[0], ids[1]);
    for (offset, operation) in ["retry", "discard"].iter().enumerate() {
        assert_eq!(settle(api, "reject?error=bounced", &receive(api)), 200);
        let letters = || api.call("GET /topics/dlq.mail/records").body;
        until_ok(|| i16::from(!letters().contains("bounced")));
        api.ok(&format!(r#"POST /queues/mail/{operation} {{"letters": ["{offset}"]}}"#));
    }
    api.ok("POST /queues/mail/send 2");
    let last = receive(api);
    assert_eq!([(); 2].map(|()| settle(api, "acknowledge", &last)), [200; 2]);
    assert_eq!(api.ok("POST /queues/mail/receive"), json!({"jobs": []}));
    assert_eq!(api.ok("POST /queues/mail/purge")["jobs"], 1, "the first job is still locked");
    api.ok("DELETE /queues/mail");
    api.ok("POST /queues/mail/undelete");
}

#[test]
fn invalid_requests_name_their_cause_and_lock_nothing() {
    let broker = Broker::start();
    let http = Http::new(broker.http());
    let api = Api::new(http.clone());
    api.ok("PUT /queues/mail");
    api.ok("POST /queues/mail/send 1");
    for (target, body, status, cause) in [
        ("mial/receive", "", 404, "mial"),
        ("mial/receive?topic=mail", "", 404, "mial"),
        ("mail/receive?topic=__consumer_offsets", "", 400, "reserved"),
        ("mail/receive?count=0", "", 400, "from 1 to 100"),
        ("mail/receive?wait=1&lock=300", "", 400, "a duration needs a unit"),
        ("mail/send?delay=300", "", 400, "a duration needs a unit"),
        ("mail/receive?lock=13h", "", 400, "at most 43200"),
        ("mail/receive?wiat=1", "", 400, "unknown parameter"),
        ("mail/receive", "wait=1", 400, "JSON object"),
        ("mail/acknowledge", "{}", 400, "receipt"),
        ("mail/acknowledge?receipt=forged", "", 409, "receipt"),
        ("mail/send", &"x".repeat(2 << 20), 400, "max.message.bytes"),
    ] {
        let reply = http.send("POST", &format!("/api/v1/queues/{target}"), body);
        assert!(reply.status == status && reply.body.contains(cause), "{target}: {reply:?}");
    }
    assert_eq!(receive(&api)["delivery_count"], 1);
}

#[test]
fn lock_and_long_poll_survive_a_reassignment_and_a_killed_leader() {
    let args = ["--set=groups.offsets_partitions=1"];
    let (mut brokers, _directory) = start_three(&args, Duration::from_secs(60));
    let [one, two, three] =
        [1, 2, 3].map(|it| Api::new(Http::new(brokers.http(it).expect("ready"))));
    let cli = Cli(brokers.kafka(1).to_string());
    cli.run("queue create mail --partitions 1 --backoff 0");
    cli.feed("produce mail", "held");
    let held = receive(&three);
    let poll = thread::spawn(move || receive(&two));
    for replicas in ["1", "3", "3,1,2"] {
        cli.run(&format!("topic reassign mail --to {replicas} --wait=60"));
    }
    brokers.kill(3);
    one.ok("POST /queues/mail/send 2");
    assert_eq!(poll.join().expect("a job")["value"], "2");
    assert_eq!(settle(&one, "release", &held), 200);
    let again = receive(&one);
    assert_eq!((&again["id"], &again["delivery_count"]), (&held["id"], &json!(2)));
}

#[test]
fn deduplication_id_survives_a_restart_of_all_brokers() {
    let (args, timeout) = (["--set=groups.offsets_partitions=1"], Duration::from_secs(60));
    let (mut brokers, _directory) = start_three(&args, timeout);
    Cli(brokers.kafka(1).to_string()).run("queue create mail");
    let send = |http: Option<&str>| {
        Api::new(Http::new(http.expect("ready")))
            .ok("POST /queues/mail/send?deduplication_id=one 1")
    };
    let first = send(brokers.http(1));
    brokers.kill_all();
    brokers.start_all(timeout).expect("they start");
    for node in 1..=3 {
        assert_eq!(send(brokers.http(node)), first);
        Cli(brokers.kafka(1).to_string()).run("cluster health --wait=60");
    }
}
