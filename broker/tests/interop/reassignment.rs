//! Reassignments that Kafka's tool makes, and reassignments while kcat produces.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError::Timeout};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_client::cluster::TopicPartition;

use crate::interop::client::Client;
use crate::interop::kcat;
use crate::interop::world::{WAIT_TIMEOUT, World};
use crate::support::process;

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

/// Moves both partitions off each broker in turn, and so moves their leaders.
fn remove_each_broker(world: &World) {
    let partitions = [0, 1].map(|index| TopicPartition::new("moved", index));
    for replicas in [[2, 3], [1, 3], [1, 2]].iter().cycle().take(12) {
        // The producer has found the current leaders.
        let (started, ends) = (Instant::now(), [0, 1].map(|it| world.end("moved", it)));
        while (0..).zip(ends).any(|(partition, end)| world.end("moved", partition) < end + 100) {
            assert!(started.elapsed() < WAIT_TIMEOUT, "the producer makes no progress");
        }
        let begun = world.runtime.block_on(world.admin.reassign(&partitions, Some(replicas)));
        begun.expect("a response").into_values().for_each(|it| it.expect("it begins"));
        wait(world, [replicas, replicas]);
    }
}

#[test]
#[ignore = "interop"]
fn producer_without_idempotence_gets_no_duplicates_from_reassignments() {
    let world = World::start();
    world.create("moved", 2);
    let mut producer = kcat::command(&world.bootstrap());
    // Without a delay between batches, one is in flight at nearly every change of leader.
    producer.args(["-P", "-t", "moved", "-K:", "-X", "linger.ms=0"]);
    let mut producer = producer.stdin(Stdio::piped()).spawn().expect("kcat starts");
    let mut input = producer.stdin.take().expect("a pipe");
    let (stop, stopped) = mpsc::channel();
    let writer = thread::spawn(move || {
        let pause = Duration::from_micros(500);
        let mut count = 0;
        while stopped.recv_timeout(pause) == Err(Timeout) {
            writeln!(input, "{count}:record").expect("kcat reads");
            count += 1;
        }
        count
    });
    remove_each_broker(&world);
    stop.send(()).expect("the writer runs");
    let count = writer.join().expect("the writer ends");
    assert!(producer.wait().expect("kcat ends").success());

    let mut consumer = kcat::command(&world.bootstrap());
    consumer.args(["-C", "-t", "moved", "-e", "-q", "-f", "%k\n"]);
    let output = process::run(consumer, &[], WAIT_TIMEOUT);
    let keys: Vec<&str> = str::from_utf8(&output.stdout).expect("text").lines().collect();
    let distinct: BTreeSet<&str> = keys.iter().copied().collect();
    assert_eq!((keys.len(), distinct.len()), (count, count), "records, and distinct ones");
}
