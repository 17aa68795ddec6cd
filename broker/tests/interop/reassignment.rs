//! Kafka's tool moves replicas, and puts them back with the file that it printed.

use std::fs;
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};
use synod_client::cluster::TopicPartition;

use crate::interop::client::Client;
use crate::interop::world::{WAIT_TIMEOUT, World};

const TOOL: &str = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";

/// Runs the tool with a plan for each of these actions; returns what it printed.
fn run(world: &World, plan: &Path, actions: &[&[&str]]) -> Vec<String> {
    let bootstrap = world.bootstrap();
    let plan = plan.to_str().expect("a path of text");
    let args = ["--bootstrap-server", &bootstrap, "--reassignment-json-file", plan];
    let job = |action: &&[&str]| {
        let args = [&args[..], action].concat();
        json!({ "do": "tool", "class": TOOL, "args": args, "stdin": "" })
    };
    let jobs: Vec<Value> = actions.iter().map(job).collect();
    let results = Client::Java.run(&bootstrap, &jobs);
    let printed = |result: Value| {
        assert_eq!(result["status"], 0, "{result:#}");
        result["out"].as_str().unwrap_or_default().to_owned()
    };
    results.into_iter().map(printed).collect()
}

/// Waits until a topic's partitions have these replicas and nothing moves.
fn wait(world: &World, expected: [&[i32]; 2]) {
    let started = Instant::now();
    loop {
        let topic = world.runtime.block_on(world.admin.topic("moved")).expect("the topic");
        let moving = world.runtime.block_on(world.admin.reassignments()).expect("told");
        let is_there =
            |(partition, ids): (usize, &[i32])| topic.partitions[partition].replicas == ids;
        if moving.is_empty() && expected.into_iter().enumerate().all(is_there) {
            return;
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "{topic:?} {moving:?}");
    }
}

#[test]
#[ignore = "interop"]
fn partitions_move_and_return_by_kafkas_tool() {
    let world = World::start();
    world.create("moved", 2);
    let before = world.runtime.block_on(world.admin.topic("moved")).expect("the topic");
    let before = [0, 1].map(|index: usize| before.partitions[index].replicas.clone());
    let plan = world.directory.path().join("plan.json");
    let there = json!({ "version": 1, "partitions": [
        { "topic": "moved", "partition": 0, "replicas": [3, 1] },
        { "topic": "moved", "partition": 1, "replicas": [2, 3] },
    ]});
    fs::write(&plan, there.to_string()).expect("written");
    let printed = run(&world, &plan, &[&["--execute", "--throttle", "50000000"]]);
    assert!(printed[0].contains("Successfully started partition reassignments"), "{printed:?}");
    wait(&world, [&[3, 1], &[2, 3]]);
    let back = printed[0].lines().find(|line| line.starts_with('{')).expect("the way back");
    let printed = run(&world, &plan, &[&["--verify"]]);
    assert!(printed[0].contains("Reassignment of partition moved-1 is completed"), "{printed:?}");

    fs::write(&plan, back).expect("written");
    run(&world, &plan, &[&["--execute"]]);
    wait(&world, [&before[0], &before[1]]);
    let unknown = [TopicPartition::new("moved", 0)];
    let refused = world.runtime.block_on(world.admin.reassign(&unknown, Some(&[1, 9])));
    let refused = refused.expect("an answer").into_values().next().expect("one partition");
    assert!(refused.expect_err("there is no broker 9").to_string().contains("not registered"));
}
