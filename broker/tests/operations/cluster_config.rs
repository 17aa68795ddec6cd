//! `synod cluster config`.

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::{json, printed, refused, run};
use crate::support::wire::{Connection, create_topic, produce_request};

fn words(command: &str) -> Vec<&str> {
    ["cluster", "config"].into_iter().chain(command.split(' ')).collect()
}

#[test]
fn each_value_is_shown_with_the_source_that_takes_precedence() {
    let broker = Broker::start_with(&["--set", "limits.connections=700"]);
    let config = |command: &str| printed(&broker, &words(command));
    let value = |name: &str| {
        let row = json(&config(&format!("get {name} -J")))["settings"][0].take();
        format!("{} {}", row["value"], row["source"]).replace('"', "")
    };
    assert_eq!(value("max.connections"), "700 static");
    assert_eq!(value("log.segment.bytes"), "1073741824 default");
    let set = config("set log.retention.ms=7d log.segment.bytes=64MiB");
    assert!(set.starts_with("set log.retention.ms=604800000 for all brokers\n"), "{set}");
    assert_eq!(value("log.segment.bytes"), "67108864 cluster");
    config("set log.retention.ms -1 --broker 1");
    assert_eq!(value("log.retention.ms"), "-1 broker");
    let shadowed = run(&broker, &words("set log.retention.ms 1h"));
    assert!(String::from_utf8_lossy(&shadowed.stderr).contains("broker 1 keeps its own value"));
    config("unset log.retention.ms --broker 1");
    assert!(config("unset log.retention.ms --dry-run").starts_with("would unset"));
    assert_eq!(value("log.retention.ms"), "3600000 cluster");
    config("set leader.replication.throttled.rate=1MB");
    assert_eq!(value("leader.replication.throttled.rate"), "1000000 cluster");
    let (changed, all) = (config("get"), config("get --all"));
    assert!(changed.contains("log.retention.ms") && !changed.contains("message.max.bytes"));
    assert!(all.contains("message.max.bytes"));
    let ignored = run(&broker, &words("set num.io.threads=3"));
    assert!(String::from_utf8_lossy(&ignored.stderr).contains("num.io.threads has no effect"));
}

#[test]
fn a_new_default_applies_at_once_to_the_topics_that_do_not_override_it() {
    let broker = Broker::start();
    let mut connection = Connection::open(broker.kafka());
    create_topic(&mut connection, "a", 1, &[]);
    create_topic(&mut connection, "b", 1, &[]);
    create_topic(&mut connection, "own", 1, &[("max.message.bytes", "5000")]);
    let mut after = |command: &str| {
        printed(&broker, &command.split(' ').collect::<Vec<_>>());
        ["a", "b", "own"].map(|topic| {
            let request = produce_request(topic, 0, -1, Batch::of(&[[7; 2000]]).encode());
            connection.call(9, &request).responses[0].partition_responses[0].error_code
        })
    };
    let too_large = 10;
    assert_eq!(after("cluster config set message.max.bytes=1000"), [too_large, too_large, 0]);
    assert_eq!(after("topic alter b --set max.message.bytes=5000"), [too_large, 0, 0]);
    assert_eq!(after("topic alter own --unset max.message.bytes"), [too_large, 0, too_large]);
    assert_eq!(after("cluster config unset message.max.bytes"), [0, 0, 0]);
}

#[test]
fn a_rejected_change_says_what_to_do_and_changes_nothing() {
    let broker = Broker::start();
    for (command, code, expected) in [
        ("get log.retension.ms", 1, "did you mean log.retention.ms?"),
        ("unset max.conections", 1, "did you mean max.connections?"),
        ("set retension.ms=1d", 1, "did you mean log.retention.ms?"),
        ("set zookeeper.connect=x", 1, "get --all lists them"),
        ("set segment.ms=1d", 1, "its default for all topics is named log.roll.ms"),
        ("set log.retention.hours=1", 1, "set log.retention.ms instead"),
        ("set max.connections=9 num.partitions=3", 1, "needs a restart: set num_partitions in"),
        ("set logging.level=debug", 1, "needs a restart: set logging.level in"),
        ("set limits.connections=9", 1, "or set max.connections now"),
        ("set delete.topic.enable=false", 1, "needs a restart: set delete_topic_enable"),
        ("set controlled.shutdown.enable=false", 1, "cannot be changed on a running broker"),
        ("get logging.level", 1, "synod config check shows it"),
        ("set max.connections=9 log.segment.bytes=1", 1, "log.segment.bytes"),
        ("set max.connections=9 --broker 7", 1, "there is no broker 7"),
        ("set log.retention.ms=1GiB", 2, "takes a duration"),
        ("set synod.drained=true", 2, "pass --broker"),
        ("set max.connections", 2, "expected NAME=VALUE"),
    ] {
        let (exit, said) = refused(&broker, &words(command));
        assert!(exit == code && said.contains(expected), "{command}: {exit} {said}");
    }
    let row = json(&printed(&broker, &words("get max.connections -J")))["settings"][0].take();
    assert_ne!(row["source"], "cluster");
}
