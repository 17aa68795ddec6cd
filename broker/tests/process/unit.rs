//! The systemd unit's system call filter allows every call that a broker makes.

use std::collections::BTreeSet;
use std::thread;

use kafka_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use seccompiler::{BpfProgram, TargetArch, apply_filter, compile_from_json};
use serde_json::json;
use synod_log::random::Random;

use crate::load::Load;
use crate::support::broker::Broker;
use crate::support::wire::{Connection, create_topic, topic_name};

const UNIT: &str = include_str!("../../../deploy/synod.service");

/// What systemd means by `@system-service`.
const SYSTEM_SERVICE: &str = include_str!("system-service.txt");

/// The names that the unit's `SystemCallFilter` stands for.
fn allowed() -> BTreeSet<&'static str> {
    let mut names = BTreeSet::new();
    for words in UNIT.lines().filter_map(|line| line.strip_prefix("SystemCallFilter=")) {
        for word in words.split_whitespace() {
            match word {
                "@system-service" => {
                    let lines = SYSTEM_SERVICE.lines().filter(|line| !line.starts_with('#'));
                    names.extend(lines.flat_map(str::split_whitespace));
                }
                name if name.starts_with(['@', '~']) => panic!("{name} is not known here"),
                name => drop(names.insert(name)),
            }
        }
    }
    assert!(!names.is_empty(), "the unit has a list");
    names
}

/// A filter that ends the process at any other call, as systemd's does. Names that this machine's
/// architecture does not have are passed over.
fn filter() -> BpfProgram {
    let arch: TargetArch = std::env::consts::ARCH.try_into().expect("an architecture with a table");
    let compile = |calls: &[&str]| {
        let rules: Vec<_> = calls.iter().map(|name| json!({ "syscall": name })).collect();
        let text = json!({ "unit": {
            "mismatch_action": "kill_process", "match_action": "allow", "filter": rules,
        }});
        compile_from_json(text.to_string().as_bytes(), arch)
    };
    let known: Vec<&str> = allowed().into_iter().filter(|name| compile(&[name]).is_ok()).collect();
    let mut programs = compile(&known).expect("a filter of known calls");
    programs.remove("unit").expect("the program")
}

#[test]
fn systemd_never_gives_up_starting_the_broker() {
    let (unit_section, _) = UNIT.split_once("[Service]").expect("a service");
    assert!(unit_section.lines().any(|line| line == "StartLimitIntervalSec=0"));
}

#[test]
fn a_broker_lives_under_the_units_system_calls() {
    let filter = filter();
    // Whatever a thread starts has its filter.
    let filtered = thread::spawn(move || {
        apply_filter(&filter).expect("a filter for this thread");
        let mut broker = Broker::start_with(&["--set=deleted_topic_retention=0s"]);
        let mut random = Random::new(1);
        let connection = &mut Connection::open(broker.kafka());
        create_topic(connection, "calls", 2, &[("segment.bytes", "1048576")]);
        let mut load = Load::idempotent("calls", connection);
        load.run(connection, 300, &mut random);
        load.finish(connection);
        load.check(connection);
        broker.restart();
        let connection = &mut Connection::open(broker.kafka());
        load.check(connection);
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("calls")])
            .with_timeout_ms(10_000);
        assert_eq!(connection.call(3, &request).responses[0].error_code, 0);
        let (status, _, stderr) = broker.terminate();
        assert_eq!(status.code(), Some(0), "{stderr}");
    });
    assert!(filtered.join().is_ok(), "a call that the unit does not allow ends the broker");
}
