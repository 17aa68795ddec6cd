//! The pages for groups, queues and operations.

use serde_json::json;

use super::contract::Api;
use super::http::Http;
use super::pages::{Browser, ESCAPED, HOSTILE, Page};
use super::scene::{ARGS, Background, eventually, join, open_transaction, reject_one, synod};
use crate::client::block_on;
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::{feed, printed};

/// The arguments of a broker without ACLs and without a KV store.
const SMALL: [&str; 3] = [
    "--set=groups.offsets_partitions=1",
    "--set=groups.initial_rebalance_delay=0ms",
    "--set=transactions.state_partitions=1",
];

#[test]
fn groups_queues_and_scheduled_records_are_managed_in_the_console() {
    let broker = Broker::start_with(&SMALL);
    let browser = Browser(Http::new(broker.http()));
    browser.open("acls").has(&["ACLs are not enabled"]);
    browser.open("locks").has(&["The key-value store is not enabled"]);
    browser.open("groups").has(&["No consumer groups"]);
    browser.open("queues").has(&["No queues"]);
    browser.open("schedules").has(&["No scheduled topics"]);
    synod(&broker, &["topic", "create", "orders"]);
    feed(&broker, &["produce", "orders"], b"a\nb\nc\n");
    groups(&browser, &broker);
    queues(&browser, &broker);
    schedules(&browser, &broker);
    transactions(&browser, &broker);
    for link in ["group?id=no", "queue?id=no", "schedule?name=no", "schedule?name=orders"] {
        assert_eq!(browser.0.get(&format!("/console/{link}")).status, 404, "{link}");
    }
    for link in ["queue", "dead-letters", "transactions?show=json"] {
        assert_eq!(browser.0.get(&format!("/console/{link}")).status, 400, "{link}");
    }
}

fn groups(browser: &Browser, broker: &Broker) {
    synod(broker, &["group", "reset", HOSTILE, "--topic", "orders", "--to-offset", "1"]);
    let committed = || {
        synod(broker, &["group", "describe", HOSTILE])[0]["partitions"][0]["committed_offset"]
            .take()
    };
    let link = browser.open("groups").has(&[ESCAPED]).attribute("href", "group?");
    let page = browser.open(&link);
    page.has(&["Record lag 2", "No members"]);
    assert!(!page.shows("Time lag –") && !page.shows("Time lag 0s"), "{}", page.0);
    eventually(|| {
        feed(broker, &["produce", "orders"], b"more\n");
        browser.open(&link).shows("Trend Grows by")
    });

    let shift = [("target", "shift"), ("value", "-1")];
    Page::of(browser.post(&page, "group-reset", &shift)).has(&["orders 0 1 0 Reads again"]);
    assert_eq!(committed(), 1);
    browser.confirm(&page, "group-reset", &shift, "--shift=-1");
    assert_eq!(committed(), 0);
    for invalid in
        [[("target", "help"), ("value", "")], [("target", "to-datetime"), ("value", "x")]]
    {
        assert_eq!(browser.post(&page, "group-reset", &invalid).status, 400);
    }
    browser.confirm(&page, "group-delete", &[], "synod group delete").has(&["No consumer groups"]);

    let _member = Background::start(broker, &["consume", "orders", "--group", "busy"]);
    eventually(|| browser.open("groups").shows("busy Stable"));
    let page = browser.open("group?id=busy");
    page.has(&["Members 1", "synod-cli"]);
    assert_eq!(browser.post(&page, "group-reset", &[("target", "to-latest")]).status, 409);
}

fn queues(browser: &Browser, broker: &Broker) {
    let fields = [("id", "jobs"), ("ordering", "key"), ("topic", "")];
    let page = browser.submit(&browser.open("queues"), "queue-create", &fields);
    page.has(&["synod queue create jobs --ordering key", "No workers"]);
    browser.submit(&page, "queue-alter", &[("max-deliveries", "3")]).has(&[
        "Ordering In order for each key Lock duration 30s Delivery limit 3 First backoff 5s",
    ]);
    browser.open("dead-letters?id=jobs").has(&["No dead letters"]);
    feed(broker, &["produce", "jobs", "--key", HOSTILE], b"failed job\n");
    browser.confirm(&page, "queue-reset", &[("target", "to-earliest")], "jobs 0 0 0 Unchanged");
    let _worker = reject_one(broker, "jobs", "jobs");
    browser.open("queues").has(&["jobs jobs 1 0 0 0 1"]);
    let letters = browser.open("dead-letters?id=jobs");
    letters.has(&[&format!("{ESCAPED} failed job"), "jobs-0 at 0"]);
    browser
        .confirm(&letters, "queue-redrive", &[], "returns 1 dead letter")
        .has(&["No dead letters"]);
    assert_eq!(printed(broker, &["consume", "jobs", "--exit"]), "failed job\nfailed job\n");
    let failing_again = || {
        feed(broker, &["queue", "work", "jobs", "-e", "--", "sh", "-c", "exit 65"], b"");
        browser.open("dead-letters?id=jobs")
    };
    browser
        .submit(failing_again().has(&["code 65"]), "dead-letter-retry", &[])
        .has(&["No dead letters"]);
    browser
        .confirm(&failing_again(), "dead-letter-discard", &[], "can no longer be retried")
        .has(&["No dead letters"]);
    feed(broker, &["produce", "jobs", "-K", ":"], b"a:first\nb:second\n");
    failing_again().has(&["Redrive 2", "Discard 2"]);
    let filtered = browser.open("dead-letters?id=jobs&key=b&reason=");
    let left = browser.confirm(&filtered, "queue-discard", &[], "discards 1 dead letter");
    assert!(left.shows("a first") && !left.shows("b second"));
    let paused = browser.submit(&page, "queue-pause", &[]);
    browser.open("queues").has(&["jobs Paused"]);
    assert!(!browser.submit(paused.has(&["State Paused"]), "queue-resume", &[]).shows("Paused"));
    let limits = [("max-rate", "50"), ("max-in-flight", "2")];
    browser.submit(&page, "queue-alter", &limits).has(&["Jobs a second 50 Jobs at once 2"]);
    let jobs = browser.submit(&page, "queue-send", &[("value", "-purged"), ("key", HOSTILE)]);
    jobs.has(&["synod queue send", &format!("{ESCAPED} -purged")]);
    browser.submit(&page, "queue-send", &[("value", "later"), ("delay", "1h")]);
    eventually(|| browser.open("queue?id=jobs").shows("Delayed 1"));
    browser.confirm(&page, "queue-purge", &[], "queue purge jobs");
    assert_eq!(printed(broker, &["queue", "work", "jobs", "-e", "--", "cat"]), "");

    let page = browser.submit(&browser.open("queues"), "queue-create", &[("id", "idle")]);
    assert!(!browser.confirm(&page, "queue-delete", &[], "queue delete idle").shows("idle idle"));
}

fn schedules(browser: &Browser, broker: &Broker) {
    let fields = [("name", "later"), ("target", "orders")];
    browser.submit(&browser.open("schedules"), "schedule-create", &fields);
    for (id, delay, value) in [(HOSTILE, "1h", "old"), (HOSTILE, "2h", "new"), ("b", "3h", "last")]
    {
        feed(
            broker,
            &["produce", "later", "--schedule-id", id, "--delay", delay],
            value.as_bytes(),
        );
    }
    eventually(|| browser.open("schedules").shows("later orders 2 In "));
    let page = browser.open("schedule?name=later");
    assert!(!page.has(&[&format!("{ESCAPED} – new"), "b – last"]).shows("– old"));
    let page = browser.confirm(&page, "schedule-cancel", &[], "topic cancel later");
    assert!(!page.has(&["b – last"]).shows("– new"));
    eventually(|| browser.open("schedule?name=later").shows("Pending 1"));
    browser.confirm(&page, "schedule-drop", &[], "--offset end").has(&["No pending records"]);
}

fn transactions(browser: &Browser, broker: &Broker) {
    block_on(async {
        let _open = open_transaction(broker, HOSTILE, "orders").await;
        let page = browser.open("transactions");
        page.has(&[&format!("{ESCAPED} Ongoing")]);
        browser.confirm(&page, "transaction-abort", &[], "is fenced");
        eventually(|| browser.open("transactions").shows("No open transactions"));
        browser.open("transactions?show=all").has(&[ESCAPED]);
        let _hanging = open_transaction(broker, "hanging", "orders").await;
        synod(broker, &["topic", "delete", "__transaction_state"]);
        let page = browser.open("transactions?show=hanging");
        let page = browser.confirm(&page, "transaction-abort", &[], "--topic orders --partition 0");
        page.has(&["No hanging transactions"]);
    });
}

#[test]
fn security_keys_and_brokers_are_managed_in_the_console() {
    let broker = Broker::start_with(&ARGS);
    let browser = Browser(Http::new(broker.http()));
    users(&browser);
    acls(&browser, &broker);
    quotas(&browser, &broker);
    keys(&browser, &broker);
    locks(&browser, &broker);
    browser.open("connections?sort=-requests").has(&["User:ANONYMOUS"]);
    browser.open("api?q=redrive").has(&["POST /queues/{queue}/redrive"]);
    brokers(&browser, &broker);
}

fn users(browser: &Browser) {
    let (page, fields) = (browser.open("users"), [("name", HOSTILE), ("password", "top-secret")]);
    assert_eq!(browser.post(&page, "user-password", &fields).status, 404);
    let page = browser.submit(&page, "user-create", &fields);
    assert!(!page.has(&[&format!("{ESCAPED} SCRAM-SHA-256")]).0.contains("top-secret"));
    assert_eq!(browser.post(&page, "user-create", &fields).status, 409);
    browser.submit(&page, "user-password", &fields);
    browser.confirm(&page, "user-delete", &[], "synod user delete").has(&["No users"]);
}

fn acls(browser: &Browser, broker: &Broker) {
    let page = browser.open("acls");
    let fields = |permission, prefixed| {
        let on = [("resource", "group"), ("name", HOSTILE), ("prefixed", prefixed)];
        [
            [("principal", HOSTILE), ("permission", permission), ("operation", "describe-configs")],
            on,
        ]
        .concat()
    };
    browser.submit(&page, "acl-create", &fields("allow", "false"));
    browser.submit(&page, "acl-create", &fields("allow", "true"));
    let mut page = browser.confirm(&page, "acl-create", &fields("deny", "true"), "synod acl deny");
    page.has(&[&format!("User:{ESCAPED} Deny DescribeConfigs Group {ESCAPED} Prefix *")]);
    for left in [2, 1, 0] {
        page = browser.confirm(&page, "acl-delete", &[], "synod acl delete");
        assert_eq!(synod(broker, &["acl", "list"]).as_array().map(Vec::len), Some(left));
    }
}

fn quotas(browser: &Browser, broker: &Broker) {
    let fields =
        [("user", "*"), ("client", HOSTILE), ("key", "producer_byte_rate"), ("value", "1MiB")];
    let page = browser.submit(&browser.open("quotas"), "quota-set", &fields);
    page.has(&[&format!("Default {ESCAPED} – producer_byte_rate 1.0 MiB/s")]);
    let entity = &synod(broker, &["quota", "list"])[0]["entity"];
    assert_eq!(*entity, json!({"user": null, "client-id": HOSTILE}));
    browser.confirm(&page, "quota-delete", &[], "--each-user").has(&["No quotas"]);
}

fn keys(browser: &Browser, broker: &Broker) {
    let fields = [("key", HOSTILE), ("value", HOSTILE), ("if-revision", "0")];
    let page = browser.submit(&browser.open("keys"), "key-put", &fields);
    page.has(&[&format!("Value {ESCAPED}")]);
    browser.submit(&page, "key-put", &[("value", &"line\r\n".repeat(100))]);
    assert_eq!(synod(broker, &["kv", "get", HOSTILE])["keys"][0]["value"], "line\n".repeat(100));
    assert_eq!(browser.post(&page, "key-put", &[("value", "from a stale page")]).status, 409);
    assert_eq!(browser.0.get("/console/key?key=missing").status, 404);
    browser.open("keys?prefix=..").has(&[&format!("{ESCAPED} 2")]);
    browser.confirm(&page, "key-delete", &[], "synod kv delete").has(&["No keys"]);
}

fn locks(browser: &Browser, broker: &Broker) {
    let lock = |value| Background::start(broker, &["lock", HOSTILE, "--value", value, "--ttl=60s"]);
    let _holder = lock("first");
    eventually(|| browser.open("locks").shows(&format!("{ESCAPED} first lease")));
    let _waiter = lock("second");
    eventually(|| browser.open("locks").shows("second lease"));
    let page = browser.confirm(&browser.open("locks"), "lock-release", &[], "with the lease: 1");
    page.has(&[&format!("{ESCAPED} second lease")]);
}

fn brokers(browser: &Browser, first: &Broker) {
    synod(first, &["topic", "create", "orders"]);
    feed(first, &["produce", "orders"], b"a\n");
    let mut second = join(first);
    let operate = |operation: &str| format!("broker-operate?operation={operation}&amp;broker=2");
    let page =
        browser.confirm(&browser.open("brokers"), &operate("maintenance"), &[], "maintenance 2");
    page.has(&["Broker 2 Up Maintenance"]);
    let page = browser.submit(&page, &operate("end-maintenance"), &[]);
    let page = browser.confirm(&page, &operate("drain"), &[], "Partitions to reassign");
    browser.submit(page.has(&["Broker 2 Up Drain"]), &operate("undrain"), &[]);

    // A reassignment to a broker that is down stays in progress.
    Cli(first.kafka().into()).run("topic create both --partitions 3 --replication-factor 2");
    second.kill();
    assert_eq!(synod(first, &["cluster", "brokers"])[1]["replicas"], 3);
    let fields = [("topic", "orders"), ("to", "1 2")];
    let page = browser.confirm(&browser.open("reassignments"), "reassign", &fields, "from 1 to 2");
    page.has(&["Reassign partitions: started", "orders 0 2 –"]);
    let api = Api::new(browser.0.clone());
    assert_eq!(api.ok("GET /cluster/reassignments")[0]["adding"], json!([2]));
    assert_eq!(api.ok("GET /cluster/health")["healthy"], false);
    browser.confirm(&page, "reassign-cancel?topic=orders", &[], "--cancel");
    eventually(|| browser.open("reassignments").shows("No reassignments"));
}

#[test]
fn a_mirror_is_created_and_promoted_in_the_console() {
    let (source, broker) = (Broker::start(), Broker::start_with(&SMALL));
    let browser = Browser(Http::new(broker.http()));
    synod(&source, &["topic", "create", "orders"]);
    let list = browser.open("mirrors");
    list.has(&["No mirrors"]);
    browser.submit(&list, "mirror-create", &[("name", "old"), ("source", source.kafka())]);
    let page = || browser.open("mirror?name=old");
    eventually(|| page().shows("orders Mirroring"));
    let operation = "mirror-operate?name=old&amp;operation=promote";
    browser.confirm(&page(), operation, &[], "synod mirror promote old");
    eventually(|| browser.open("mirrors").shows("Promoted"));
    feed(&source, &["produce", "orders"], b"late\n");
    eventually(|| page().shows("Source written"));
    assert_eq!(browser.0.get("/console/mirror?name=none").status, 404);
}

#[test]
fn backups_are_created_restored_and_deleted_in_the_console() {
    Browser(Http::new(Broker::start().http())).open("backups").has(&["No object store"]);
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let broker = Broker::start_with(&[&url]);
    let browser = Browser(Http::new(broker.http()));
    feed(&broker, &["produce", "orders"], b"a\n");
    let page = browser.open("backups");
    assert_eq!(browser.post(&page, "backup-create", &[("name", HOSTILE)]).status, 400);
    browser.submit(&page, "backup-create", &[("name", "first")]);
    eventually(|| browser.open("backups").shows("The backup first is complete"));
    browser.submit(
        &page,
        "backup-restore",
        &[("name", "first"), ("topic", "orders"), ("as", "copy")],
    );
    eventually(|| browser.open("backups").shows("from backup first is complete"));
    assert_eq!(printed(&broker, &["consume", "copy", "--exit"]), "a\n");
    browser
        .confirm(&browser.open("backups"), "backup-delete", &[], "synod backup delete")
        .has(&["No backups"]);
}
