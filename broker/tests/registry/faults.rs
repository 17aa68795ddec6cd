//! The registry while brokers die.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use serde_json::json;
use synod_broker::local_cluster::brokers::Brokers;

use super::{ARGS, Registry, VALIDATED, order};
use crate::mirror::Cli;
use crate::support::cli;
use crate::support::cluster::start_three;

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The broker that leads the registry, and the two others.
pub(crate) fn roles(brokers: &Brokers) -> (u32, [u32; 2]) {
    let described = Cli(brokers.bootstrap().join(",")).run("topic describe __synod_schemas --json");
    let leader =
        cli::json(&described)[0]["partitions"][0]["leader"].as_u64().expect("a leader") as u32;
    (leader, [leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn registry(brokers: &Brokers, node: u32) -> Registry {
    Registry::at(brokers.registry(node).expect("a ready broker"))
}

#[test]
fn ids_resolve_everywhere_at_once_through_a_failover_and_without_a_majority() {
    let (mut brokers, _directory) = start_three(&ARGS, TIMEOUT);
    // The other brokers may not even know the registry's topic yet.
    let first = registry(&brokers, 1).register("t-value", &order(&[]));
    for node in [2, 3] {
        assert_eq!(
            registry(&brokers, node).get(&format!("/schemas/ids/{first}"))["schema"],
            order(&[])
        );
    }
    let (leader, others) = roles(&brokers);
    let [one, two] = others.map(|node| registry(&brokers, node));
    let (progress, reached) = std::sync::mpsc::channel();
    let write = |own: &Registry, other: &Registry, name: &str| {
        let register = |number| {
            let text = order(&[&format!("{name}{number}")]);
            let id = own.register("racing", &text);
            assert_eq!(other.get(&format!("/schemas/ids/{id}"))["schema"], text);
            progress.send(()).expect("the test waits");
            (id, text)
        };
        Vec::from_iter((0..40).map(register))
    };
    let written = thread::scope(|scope| {
        let writers =
            [scope.spawn(|| write(&one, &two, "a")), scope.spawn(|| write(&two, &one, "b"))];
        (0..20).for_each(|_| reached.recv_timeout(TIMEOUT).expect("progress"));
        brokers.kill(leader);
        BTreeMap::from_iter(
            writers.into_iter().flat_map(|writer| writer.join().expect("no failure")),
        )
    });
    assert_eq!(written.len(), 80, "each schema has an id of its own");
    assert_eq!(one.get("/subjects/racing/versions"), json!(Vec::from_iter(1..=80)));
    // A follower learns that a record is decided with the next.
    one.register("last", r#""int""#);
    brokers.kill(others[1]);
    for (id, text) in written.iter().step_by(20) {
        assert_eq!(one.get(&format!("/schemas/ids/{id}"))["schema"], *text);
    }
}

#[test]
fn producer_of_a_validated_topic_waits_for_the_registry_and_a_counting_topic_does_not() {
    let args = [ARGS[0], "--set=groups.offsets_replication_factor=1"];
    let (mut brokers, _directory) = start_three(&args, TIMEOUT);
    let id = registry(&brokers, 1).register("t-value", &order(&[]));
    let all = Cli(brokers.bootstrap().join(","));
    all.run("topic reassign __synod_schemas --to 3 --wait");
    all.run(&format!("topic create t {VALIDATED}"));
    all.run(&format!("topic create counted {VALIDATED} -c schema.validation.mode=count"));
    assert_eq!(registry(&brokers, 1).get("/schemas/ids/1")["id"], id, "a broker without a replica");
    all.run("topic reassign t --to 1 --wait");
    brokers.kill(3);
    let cli = Cli(brokers.kafka(1).to_string());
    let line = json!({"value": super::framed(id, &[2])}).to_string();
    cli.feed("produce counted --json", &line);
    let (is_done, _, errors) = cli.attempt("produce t --json --timeout 5s", &line);
    assert!(!is_done && !errors.contains("INVALID_RECORD"), "{errors}");
    thread::scope(|scope| {
        scope.spawn(|| cli.feed("produce t --json", &line));
        brokers.start(3).and_then(|()| brokers.wait_ready(3, TIMEOUT)).expect("a restart");
    });
    assert!(!cli.records("t").is_empty());
}
