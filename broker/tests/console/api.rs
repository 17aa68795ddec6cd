//! Every operation of the HTTP API, checked against the OpenAPI description and the CLI.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::contract::Api;
use super::http::{Http, encoded};
use super::scene::{ARGS, Background, eventually, join, open_transaction, reject_one, synod};
use crate::client::block_on;
use crate::support::broker::Broker;
use crate::support::cli::printed;

/// A name that would be a flag, a path or a query if it were not kept as text.
const HOSTILE: &str = "--brokers=/../?a&b#'<b>\" é";

#[test]
fn every_operation_succeeds_and_matches_its_description() {
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let broker = Broker::start_with(&[&ARGS[..], &[&url]].concat());
    let api = Api::new(Http::new(broker.http()));
    topics(&api);
    backups(&api, store.path());
    groups(&api, &broker);
    queues(&api, &broker);
    super::jobs::use_every_operation(&api);
    transactions(&api, &broker);
    mirrors(&api);
    security(&api);
    keys(&api, &broker);
    cluster(&api);
    responses_equal_the_output_of_the_cli(&api, &broker);
    errors(&api, &broker);
    deletions(&api);
    brokers(&api, &broker);
    assert_eq!(api.uncovered(), [""; 0]);
}

fn backups(api: &Api, store: &Path) {
    api.ok("PUT /topics/saved");
    api.call(r#"POST /topics/saved/records {"value": "a"}"#);
    assert_eq!(api.ok(r#"PUT /backups/status {"wait": true}"#)["state"], "succeeded");
    assert_eq!(api.ok("GET /backups")[0]["name"], "status");
    assert!(api.ok("GET /backups/status/topics").to_string().contains("saved"));
    let status = api.ok("GET /backups/status");
    assert_eq!(status["last_backup"]["name"], "status");
    api.ok(r#"POST /backups/status/restore {"topic": "saved", "as": "copy"}"#);
    assert_eq!(api.call("GET /topics/copy/records").body.lines().count(), 1);
    assert_eq!(api.ok("POST /backups/resume-retention")["paused"], false);
    api.ok("DELETE /backups/status");
    // A file in the place of its directory keeps the next backup from ending.
    let topics =
        store.join("clusters").join(status["cluster_id"].as_str().expect("an id")).join("topics");
    fs::remove_dir_all(&topics).and_then(|()| fs::write(&topics, "")).expect("a file");
    api.call(r#"POST /topics/saved/records {"value": "b"}"#);
    assert_eq!(api.ok("PUT /backups/stuck")["state"], "running");
    api.ok("POST /backups/cancel");
    fs::remove_file(topics).expect("a file");
    for topic in ["saved", "copy"] {
        api.ok(&format!("DELETE /topics/{topic}"));
        api.ok(&format!("POST /topics/{topic}/purge"));
    }
}

fn mirrors(api: &Api) {
    let source = Broker::start();
    synod(&source, &["topic", "create", "copied"]);
    api.ok(&format!(
        "PUT /mirrors/old {}",
        json!({"source": [source.kafka()], "skip_acls": "true"})
    ));
    api.ok(r#"PATCH /mirrors/old {"rate": "1MiB"}"#);
    assert_eq!(api.ok("GET /mirrors/old?wait=50")[0]["topics"][0]["name"], "copied");
    api.ok("POST /mirrors/old/pause");
    assert_eq!(api.ok("GET /mirrors")[0]["settings"]["bytes_per_second"], 1 << 20);
    api.ok("POST /mirrors/old/resume");
    api.ok("POST /mirrors/old/promote");
    assert_eq!(api.ok("POST /mirrors/old/failover")["topics"][0]["state"], "promoted");
    api.ok("DELETE /mirrors/old");
    assert_eq!(api.call("GET /mirrors/old").status, 404);
    api.ok("DELETE /topics/copied");
    assert_eq!(api.ok("GET /topics?deleted=true&topics=copied")[0]["name"], "copied");
    api.ok("POST /topics/copied/undelete");
    api.ok("DELETE /topics/copied");
    api.ok("POST /topics/copied/purge");
}

fn topics(api: &Api) {
    let create = r#"PUT /topics/orders {"partitions": 1, "config": {"retention.ms": "7d"}}"#;
    assert_eq!(api.ok(create)[0]["outcome"], "created");
    assert_eq!(api.ok(r#"PUT /topics/orders {"if_not_exists": true}"#)[0]["outcome"], "exists");
    assert_eq!(api.ok(r#"POST /topics/orders/partitions {"to": 2}"#)["partitions"], 2);
    api.ok(r#"PATCH /topics/orders {"set": {"segment.ms": "1h"}, "replication_factor": 1}"#);
    let lines = r#"{"value": "a", "partition": 0}"#.to_owned() + "\n";
    assert_eq!(api.call(&format!("POST /topics/orders/records {}", lines.repeat(5))).status, 200);
    assert_eq!(
        api.ok(r#"POST /topics/orders/trim {"offset": 1, "partition": 0}"#)[0]["start_offset"],
        1
    );
    assert_eq!(api.call("GET /topics/orders/records?partition=0").body.lines().count(), 4);
    let configs = &api.ok("GET /topics/orders")[0]["configs"];
    let retention = json!({"name": "retention.ms", "value": "604800000", "default": false});
    assert!(configs.as_array().expect("configs").contains(&retention), "{configs}");
    api.ok(r#"PUT /topics/later {"config": ["schedule.target=orders"]}"#);
    api.ok(r#"PUT /topics/compacted {"config": {"cleanup.policy": "compact"}}"#);
    eventually(|| api.ok("GET /topics/later")[0]["partitions"][0]["schedule"]["pending"] == 0);
    let delayed = json!({"value": "a", "headers": [{"name": "synod-delay", "value": "1h"}]});
    api.call(&format!("POST /topics/later/records {delayed}"));
    assert_eq!(api.ok("GET /topics/later/pending")[0]["record"]["value"], "a");
    api.ok(r#"POST /topics/later/cancel {"position": "0:0"}"#);
    assert_eq!(api.ok("GET /topics/later/pending"), json!([]));
    api.ok("GET /topics/compacted?all=true");
}

fn groups(api: &Api, broker: &Broker) {
    let group = format!("/groups/{}", encoded(HOSTILE));
    api.ok(&format!(r#"POST {group}/reset {{"topic": "orders:0", "to_earliest": true}}"#));
    let planned = api.ok(&format!(r#"POST {group}/reset {{"shift": 2, "dry_run": true}}"#));
    assert_eq!(planned, json!([{"topic": "orders", "partition": 0, "before": 1, "after": 3}]));
    let described = &api.ok(&format!("GET {group}"))[0];
    assert_eq!(
        (&described["group"], &described["partitions"][0]["lag"]),
        (&json!(HOSTILE), &json!(4))
    );
    assert!(described["partitions"][0]["lag_seconds"].as_f64() > Some(0.0), "{described}");
    api.ok(&format!(r#"PATCH {group}/config {{"set": {{"consumer.session.timeout.ms": "50s"}}}}"#));
    assert!(api.ok(&format!("GET {group}/config")).to_string().contains("50000"));

    let _member = Background::start(broker, &["consume", "compacted", "--group", "busy"]);
    eventually(|| api.call("GET /groups/busy").json()[0]["members"][0]["partitions"] == 1);
    assert_eq!(api.call("DELETE /groups/busy").status, 409);
}

fn queues(api: &Api, broker: &Broker) {
    api.ok(r#"PUT /queues/jobs {"ordering": "key"}"#);
    api.ok(r#"PATCH /queues/jobs {"max_deliveries": 3}"#);
    assert_eq!(api.call(r#"POST /topics/jobs/records {"value": "a"}"#).status, 200);
    assert_eq!(api.ok(r#"POST /queues/jobs/reset {"to": "start"}"#)[0]["after"], 0);
    let _worker = reject_one(broker, "jobs", "jobs");
    assert_eq!(api.ok("GET /queues/jobs")[0]["configs"]["share.delivery.count.limit"], "3");
    assert_eq!(api.ok("GET /queues")[0]["dead"], 1);
    assert_eq!(api.ok("GET /queues/jobs/dead?reason=rejected")["count"], 1);
    api.ok("POST /queues/jobs/pause");
    api.ok("POST /queues/jobs/resume");
    assert_eq!(api.ok("POST /queues/jobs/redrive"), json!({"moved": 1, "skipped": 0}));
    api.ok("PUT /queues/idle");
    assert_eq!(api.call(r#"POST /topics/idle/records {"value": "a"}"#).status, 200);
    let sent = api.ok("GET /queues/idle/jobs")[0].take();
    let job = format!("/queues/idle/jobs/{}", sent["id"].as_str().expect("an id"));
    assert_eq!(sent, api.ok(&format!("GET {job}")));
    assert_eq!(api.ok(&format!("POST {job}/run"))["state"], "waiting");
    assert_eq!(api.ok(&format!("POST {job}/cancel"))["state"], "finished");
    assert_eq!(api.ok("DELETE /queues/idle")[0]["outcome"], "deleted");
}

fn transactions(api: &Api, broker: &Broker) {
    block_on(async {
        api.ok("PUT /topics/ledger");
        let _open = open_transaction(broker, "open", "ledger").await;
        assert_eq!(api.ok("GET /transactions?open=true")[0]["id"], "open");
        assert_eq!(api.ok("GET /transactions/open")["partitions"][0]["topic"], "ledger");
        api.ok(r#"POST /transactions/abort {"id": "open"}"#);
        let _hanging = open_transaction(broker, "hanging", "ledger").await;
        api.ok("DELETE /topics/__transaction_state");
        let found = api.ok("GET /transactions?hanging=true");
        assert_eq!(
            api.ok(r#"POST /transactions/abort {"topic": "ledger", "partition": 0}"#),
            found
        );
    });
    // Only the abort marker follows the last record, so the group has nothing left to consume.
    api.ok(r#"POST /groups/marker/reset {"topic": "ledger", "to_latest": true}"#);
    api.ok(r#"POST /groups/marker/reset {"shift": -1}"#);
    let partition = &api.ok("GET /groups/marker")[0]["partitions"][0];
    assert_eq!((&partition["lag"], &partition["lag_seconds"]), (&json!(1), &json!(0.0)));
}

fn security(api: &Api) {
    api.ok(r#"PUT /users/alice {"password": "first"}"#);
    let replaced = api.call(r#"PUT /users/alice {"password": "second"}"#);
    assert!(
        replaced.header("synod-warning").is_some_and(|it| it.contains("replaces its password"))
    );
    api.ok(r#"POST /acls/allow {"principal": "alice", "topic": "orders", "consumer": true}"#);
    api.ok(r#"POST /acls/deny {"principal": "alice", "cluster": true, "operation": ["alter"]}"#);
    assert_eq!(api.ok("GET /acls?principal=alice").as_array().map(Vec::len), Some(3));
    api.ok(r#"PATCH /quotas {"quotas": {"producer_byte_rate": "10MB"}, "for_user": "alice"}"#);
    api.ok(r#"PATCH /quotas {"quotas": {"connection_creation_rate": 9000}, "each_ip": true}"#);
}

fn keys(api: &Api, broker: &Broker) {
    let revision =
        &api.ok(&format!("PUT /keys {}", json!({"key": HOSTILE, "value": "-v"})))["revision"];
    let found = &api.ok(&format!("GET /keys?key={}", encoded(HOSTILE)))["keys"][0];
    assert_eq!((&found["value"], &found["mod_revision"]), (&json!("-v"), revision));
    let lock =
        |value| Background::start(broker, &["lock", "backup", "--value", value, "--ttl=60s"]);
    let _holder = lock("first");
    eventually(|| api.ok("GET /locks")[0]["holder"]["value"] == "first");
    let _waiter = lock("second");
    eventually(|| api.ok("GET /locks?prefix=back")[0]["waiters"][0]["value"] == "second");
    assert_eq!(api.ok("GET /locks?prefix=other"), json!([]));
    let lease = api.ok("GET /locks")[0]["holder"]["lease"].take();
    assert!(api.ok("GET /leases").as_array().expect("leases").contains(&lease));
    let lease = lease.as_str().expect("an id");
    assert_eq!(api.ok(&format!("GET /leases/{lease}"))["ttl"], 60);
    api.ok(&format!("DELETE /leases/{lease}"));
    assert_eq!(api.ok("GET /locks")[0]["holder"]["value"], "second");
}

fn cluster(api: &Api) {
    api.ok(r#"PATCH /cluster/config {"settings": {"log.retention.ms": "3d"}}"#);
    assert_eq!(
        api.ok("GET /cluster/config?names=log.retention.ms")["settings"][0]["source"],
        "cluster"
    );
    api.ok("DELETE /cluster/config?names=log.retention.ms");
    assert_eq!(api.ok("GET /cluster")["brokers"][0]["id"], 1);
    assert_eq!(api.ok("GET /cluster/health")["healthy"], true);
    assert_eq!(api.ok("GET /cluster/connections?limit=1")["connections"][0]["broker"], 1);
}

fn responses_equal_the_output_of_the_cli(api: &Api, broker: &Broker) {
    for (target, command) in [
        ("/topics?topics=orders&topics=later", "topic list orders later"),
        ("/topics/orders?all", "topic describe orders --all"),
        ("/cluster/paxos?topic=orders", "cluster paxos orders"),
        ("/cluster/config?all=true", "cluster config get --all"),
        ("/brokers", "cluster brokers"),
        ("/users", "user list"),
        ("/acls", "acl list"),
        ("/quotas", "quota list"),
        ("/keys?key=-&prefix", "kv get - --prefix"),
    ] {
        let words: Vec<_> = command.split(' ').chain(["--json"]).collect();
        assert_eq!(api.call(&format!("GET {target}")).body, printed(broker, &words), "{target}");
    }
    let ids = |groups: Value| {
        groups.as_array().map(|all| Vec::from_iter(all.iter().map(|it| it["group"].clone())))
    };
    assert_eq!(ids(api.ok("GET /groups")), ids(synod(broker, &["group", "list"])));
}

fn errors(api: &Api, broker: &Broker) {
    for (request, status, code) in [
        ("GET /topics/missing", 404, json!("UNKNOWN_TOPIC_OR_PARTITION")),
        ("PUT /topics/orders", 409, json!("TOPIC_ALREADY_EXISTS")),
        ("PUT /topics/a%2Fb", 400, json!("INVALID_TOPIC_EXCEPTION")),
        (r#"PUT /topics/new {"partitions": "--help"}"#, 400, Value::Null),
        (r#"PATCH /topics/orders {"set": {"retention.mss": 1}}"#, 400, json!("INVALID_CONFIG")),
        ("GET /groups/missing", 404, Value::Null),
        ("GET /queues/missing", 404, json!("GROUP_ID_NOT_FOUND")),
        ("GET /keys?key=missing", 404, Value::Null),
        ("GET /leases/1", 404, Value::Null),
        ("POST /brokers/x/drain", 400, Value::Null),
    ] {
        let reply = api.call(request);
        assert_eq!((reply.status, &reply.json()["error"]["code"]), (status, &code), "{reply:?}");
    }
    let http = Http::new(broker.http());
    for (method, target, body, status) in [
        ("GET", "/nothing", "", 404),
        ("POST", "/topics", "", 405),
        ("PUT", "/topics/new", "{", 400),
        ("PUT", "/users/eve", r#"{"password": "x", "data_dir": "."}"#, 400),
        ("GET", "/groups/marker/config?set=a%3D1", "", 400),
        ("GET", "/groups/marker?watch", "", 400),
    ] {
        let reply = http.send(method, &format!("/api/v1{target}"), body);
        assert_eq!((reply.status, &reply.json()["error"]["status"]), (status, &json!(status)));
    }
}

fn deletions(api: &Api) {
    let group = format!("/groups/{}", encoded(HOSTILE));
    api.ok(&format!("DELETE {group}/offsets?topic=orders:1"));
    assert_eq!(api.ok(&format!("DELETE {group}"))[0]["name"], HOSTILE);
    assert_eq!(api.ok("DELETE /users/alice")[0]["outcome"], "deleted");
    assert_eq!(api.ok("DELETE /acls?principal=alice&permission=deny")[0]["operation"], "alter");
    assert_eq!(api.ok("DELETE /quotas?each_ip")[0]["entity"], json!({"ip": null}));
    assert_eq!(api.ok(&format!("DELETE /keys?key={}", encoded(HOSTILE)))["deleted"], 1);
}

fn brokers(api: &Api, first: &Broker) {
    let _second = join(first);
    api.ok(r#"POST /topics/orders/reassign {"to": [2], "wait": 50}"#);
    assert!(api.ok(r#"POST /brokers/2/drain {"dry_run": true}"#)["move_count"].as_i64() >= Some(2));
    api.ok("POST /brokers/2/maintenance");
    assert_eq!(api.ok("GET /brokers")[1]["maintenance"], true);
    api.ok(r#"POST /brokers/2/maintenance {"end": true}"#);
    api.ok("POST /brokers/2/drain");
    api.ok("GET /cluster/reassignments");
    api.ok("POST /brokers/2/undrain");
    api.ok(r#"POST /cluster/rebalance {"dry_run": true}"#);
    api.ok("POST /brokers/2/decommission");
    assert_eq!(api.ok("GET /topics/orders")[0]["partitions"][0]["replicas"], json!([1]));
}
