//! Creating and changing queues.

use std::thread;

use serde_json::{Value, json};

use super::{ARGS, Site, redrive_policy, start, until};
use crate::support::broker::Broker;

#[test]
fn parallel_changes_are_all_kept() {
    let (_broker, site) = start();
    thread::scope(|scope| {
        (0..4).for_each(|_| drop(scope.spawn(|| site.create("mail", json!({})))))
    });
    let attributes =
        [("DelaySeconds", "7"), ("MaximumMessageSize", "2048"), ("VisibilityTimeout", "9")];
    thread::scope(|scope| {
        let site = &site;
        for number in 0..20 {
            scope.spawn(move || {
                site.sqs("TagQueue", "mail", json!({"Tags": {number.to_string(): "x"}}))
            });
        }
        for (name, value) in attributes {
            scope.spawn(move || {
                site.sqs("SetQueueAttributes", "mail", json!({"Attributes": {name: value}}))
            });
        }
    });
    assert_eq!(site.describe("mail")["tags"].as_object().map(|it| it.len()), Some(20));
    let found = site.attributes("mail");
    assert!(attributes.iter().all(|(name, value)| found[name] == *value), "{found}");
}

#[test]
fn queue_is_created_whole_or_not_at_all() {
    let broker = Broker::start_with(&[&ARGS[..], &["--set=limits.partitions=7"]].concat());
    let site = Site::of(&broker);
    site.cli.run("queue create first");
    site.cli.fails("queue create second", "limits.partitions");
    site.cli.fails("queue create pay.fifo --ordering none", "always has share.ordering=key");
    site.cli.fails("queue create a/b", "Topic name is invalid");
    site.cli.fails("group config first --set sqs.tags=[", "must be a JSON object");
    assert_eq!(site.listed("topic list", "name"), "dlq.first first first.delayed");
    assert_eq!(site.listed("queue list", "group"), "first");
    assert!(!site.cli.run("group config second").contains("group\n"));
}

#[test]
fn names_that_differ_only_in_dots_and_underscores_are_different_queues() {
    let (_broker, site) = start();
    let names = ["mail_delayed", "mail", "pay_fifo", "pay.fifo"];
    for name in names {
        site.create(name, json!({}));
        site.send(name, &[name]);
    }
    site.sqs("SendMessage", "mail", json!({"MessageBody": "later", "DelaySeconds": 1}));
    assert_eq!(names.map(|name| site.take(name).0), names);
    assert_eq!(site.take("mail").0, "later");
    site.sqs("DeleteQueue", "mail", json!({}));
    site.cli.run("queue undelete mail");
    site.cli.fails("topic create pay.other pay_other", "collides");
}

#[test]
fn files_that_omit_settings_leave_each_kind_of_queue_working() {
    let (_broker, site) = start();
    site.create("pay.fifo", json!({}));
    site.create("mail", json!({"MessageRetentionPeriod": "1209600"}));
    site.cli.run("queue create jobs");
    site.cli.run("queue create second --topic jobs");
    let queues = ["'pay.fifo'", "'new.fifo'", "mail", "second"]
        .map(|it| format!("[queue.{it}]\nlock-duration = '1m'\n"));
    let topics =
        ["mail", "'jobs.delayed'", "'dlq.jobs'"].map(|it| format!("[topic.{it}]\nreplicas = 1\n"));
    let (file, before) = (
        queues.concat() + &topics.concat(),
        site.cli.run("topic describe mail jobs.delayed dlq.jobs"),
    );
    site.apply(&file);
    assert!(site.apply(&file).contains("changes: 0"));
    assert_eq!(site.cli.run("topic describe mail jobs.delayed dlq.jobs"), before);
    assert_eq!(site.describe("second")["partitions"].as_array().map(Vec::len), Some(1));
    for queue in ["pay.fifo", "new.fifo"] {
        site.send(queue, &["1", "2"]);
        site.take(queue);
        assert_eq!(site.drain(queue), [""; 0], "{queue} is ordered");
    }
    assert_eq!(site.attributes("mail")["MessageRetentionPeriod"], "1209600");
    site.cli.run("queue alter mail --unset share.delivery.count.limit");
    site.send("mail", &["often"]);
    (0..8).for_each(|_| site.release("mail", &site.take("mail").1));

    let (_other, copy) = start();
    copy.apply(&site.cli.run("apply --export"));
    assert_eq!(copy.listed("queue list", "kind"), "jobs standard fifo fifo jobs");
}

#[test]
fn sqs_finds_a_second_queue_on_a_topic_and_the_dead_letter_queue() {
    let (_broker, site) = start();
    site.cli.run("queue create orders --max-deliveries 1");
    site.cli.run("queue create audit --topic orders --no-dead-letters");
    let urls = site.sqs("ListQueues", "", json!({}))["QueueUrls"].take();
    let names =
        urls.as_array().expect("a list").iter().filter_map(|it| it.as_str()?.rsplit('/').next());
    assert_eq!(Vec::from_iter(names), ["audit", "dlq.orders", "orders"]);
    site.send("orders", &["one"]);
    site.sqs("SendMessage", "orders", json!({"MessageBody": "later", "DelaySeconds": 900}));
    site.release("orders", &site.take("orders").1);
    assert_eq!(site.take("dlq.orders").0, "one");
    site.send("audit", &["two"]);
    assert_eq!(site.api("POST", "/audit/receive", "").1["jobs"][0]["value"], "two");

    site.sqs(
        "SetQueueAttributes",
        "audit",
        json!({"Attributes": {"MessageRetentionPeriod": "60"}}),
    );
    assert!(!site.cli.run("topic describe orders").contains("retention.ms"));
    site.sqs("PurgeQueue", "audit", json!({}));
    assert_eq!(site.attributes("orders")["ApproximateNumberOfMessagesDelayed"], "1");
    let protocols = |queue| {
        let workers = site.describe(queue)["workers"].take();
        Value::from_iter(
            workers.as_array().expect("a list").iter().map(|it| it["protocol"].clone()),
        )
    };
    assert_eq!(["orders", "audit"].map(protocols), [json!(["sqs"]), json!(["http"])]);
}

#[test]
fn messages_stay_in_their_queue_while_its_dead_letter_queue_is_missing() {
    let (_broker, site) = start();
    site.create("dead", json!({}));
    site.create("jobs", redrive_policy("dead", 1));
    site.sqs("DeleteQueue", "dead", json!({}));
    site.send("jobs", &["failing"]);
    (0..3).for_each(|_| site.release("jobs", &site.take("jobs").1));
    site.create("dead", json!({}));
    until(|| site.sqs("ReceiveMessage", "jobs", json!({"VisibilityTimeout": 0})) == json!({}));
    assert_eq!(site.take("dead").0, "failing");
}

#[test]
fn unwritten_dead_letters_return_when_the_redrive_policy_is_removed() {
    let (_broker, site) = start();
    site.cli.run("queue create pay.fifo --max-deliveries 1");
    site.cli.run("topic delete dlq.pay.fifo --yes");
    site.send("pay.fifo", &["1", "2", "3"]);
    (0..2).for_each(|_| site.release("pay.fifo", &site.take("pay.fifo").1));
    assert_eq!(site.describe("pay.fifo")["archiving"], 2);
    site.sqs("SetQueueAttributes", "pay.fifo", json!({"Attributes": {"RedrivePolicy": ""}}));
    assert_eq!(site.drain("pay.fifo"), ["1", "2", "3"]);
}

#[test]
fn group_of_an_older_command_line_is_migrated_and_a_plain_share_group_is_not() {
    let (_broker, site) = start();
    site.cli.feed("produce orders", "a\nb\n");
    for group in ["plain", "released"] {
        site.cli.run(&format!("group config {group} --set share.auto.offset.reset=earliest"));
        let job = site.api("POST", &format!("/{group}/receive?topic=orders&wait=20s"), "").1;
        let receipt = json!({"receipt": job["jobs"][0]["receipt"], "topic": "orders"});
        assert_eq!(site.api("POST", &format!("/{group}/acknowledge"), &receipt.to_string()).0, 200);
    }
    site.cli.run("group config released --set share.acquire.mode=record_limit");
    until(|| site.describe("released")["kind"] == "jobs");
    assert_eq!(site.drain("released"), ["b"]);
    assert_eq!(site.describe("plain")["kind"], Value::Null);
    assert_eq!(site.api("POST", "/plain/receive?topic=orders", "").1["jobs"][0]["value"], "b");
    site.cli.fails("queue work orders --group plain -- true", "plain does not exist");
    site.cli.run("group delete plain");
}

#[test]
fn mirror_copies_the_kind_the_tags_and_the_ownership_of_topics() {
    let ((_east, old), (_west, new)) = (start(), start());
    old.create("pay_fifo", json!({}));
    old.create("pay.fifo", json!({"DelaySeconds": "0"}));
    old.sqs("TagQueue", "pay.fifo", json!({"Tags": {"team": "a"}}));
    old.send("pay.fifo", &["1", "2"]);
    old.finish("pay.fifo", &old.take("pay.fifo").1);
    new.cli.run(&format!("mirror create old --source {}", old.cli.0));
    new.cli.catch_up();
    new.cli.run("mirror promote old --yes --wait 60");
    for field in ["kind", "topics", "tags", "configs"] {
        assert_eq!(new.describe("pay.fifo")[field], old.describe("pay.fifo")[field]);
    }
    assert_eq!(new.drain("pay.fifo"), ["2"]);
    assert!(new.cli.run("topic describe pay.fifo").contains("retention.finished.ms"));
    new.sqs("DeleteQueue", "pay.fifo", json!({}));
    assert_eq!(new.listed("topic list", "name"), "pay_fifo");
}
