//! Backups beside a Kafka Streams application that keeps purging its repartition topic.

use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};

use crate::interop::streams::{self, Answers, CALM, Numbers, PARTITIONS};
use crate::interop::world::World;
use crate::mirror::Cli;
use crate::support::requests::until_ok;

const UPLOAD_LIMIT: &str = "remote.log.manager.copy.max.bytes.per.second";

/// How many offsets have been deleted from the start of a topic.
fn purged_count(world: &World, topic: &str) -> i64 {
    let partitions = (0..PARTITIONS).map(|it| TopicPartition::new(topic, it));
    let cluster = world.admin.cluster();
    let starts =
        cluster.list_offsets(partitions, OffsetSpec::Beginning, Isolation::ReadUncommitted);
    let starts = world.runtime.block_on(starts).into_values();
    starts.map(|it| it.expect("a leader").expect("an offset").offset).sum()
}

#[test]
#[ignore = "long"]
fn backups_are_complete_while_kafka_streams_purges_and_it_continues_exactly_after_a_restore() {
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let settings = [
        &url,
        "--set=groups.initial_rebalance_delay=0ms",
        "--set=groups.offsets_partitions=1",
        "--set=transactions.state_partitions=1",
    ];
    let world = World::start_with(&settings);
    let cli = Cli(world.bootstrap());
    world.create("numbers", PARTITIONS);
    world.create("sums", PARTITIONS);
    let purging = ["repartition.purge.interval.ms=100"];
    let application = streams::start_with(&world, "sums", &cli.0, &purging);
    let numbers = Numbers::start(&world, world.admin.cluster(), 0);
    let mut answers = Answers::of(&world, world.admin.cluster());
    answers.read(&world, CALM);
    let topics = cli.run("topic list");
    let repartition = topics.split_whitespace().find(|it| it.ends_with("-repartition"));
    let repartition = repartition.expect("the application's topic");

    let mut acknowledged_count = 0;
    for round in 1..=3 {
        answers.read(&world, numbers.count());
        cli.run(&format!("backup create fast-{round} --wait"));
        // The records since that backup take seconds to upload, which spans many purges.
        cli.run(&format!("cluster config set {UPLOAD_LIMIT}=10000"));
        acknowledged_count = numbers.count() + CALM;
        answers.read(&world, acknowledged_count);
        let purged_before = purged_count(&world, repartition);
        // Both commands fail for a partial backup.
        println!("{}", cli.run(&format!("backup create slow-{round} --wait")));
        until_ok(|| i16::from(purged_count(&world, repartition) <= purged_before));
        cli.run(&format!("backup verify slow-{round}"));
        cli.run(&format!("cluster config unset {UPLOAD_LIMIT}"));
    }
    numbers.end(&world);
    application.kill();
    drop(answers);
    drop(world);

    // A record that was purged before its upload would now be missing from every later sum.
    let world = World::start_with(&[&settings[..], &["--restore=slow-3"]].concat());
    let restored_count = Cli(world.bootstrap()).records("numbers").len();
    assert!(restored_count >= acknowledged_count);
    let application = streams::start_with(&world, "sums", &world.bootstrap(), &purging);
    let numbers = Numbers::start(&world, world.admin.cluster(), restored_count);
    Answers::of(&world, world.admin.cluster()).read(&world, restored_count + CALM);
    numbers.end(&world);
    application.kill();
}
