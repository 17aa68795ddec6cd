//! Tests of the controller's automatic actions, which start after minutes or a day.

use synod_cluster::metadata::LEVEL;

use super::world::World;

#[test]
fn the_version_rises_when_all_brokers_have_run_the_newer_one_for_long_enough() {
    let mut world = World::of(3);
    (world.level, world.upgrade_ticks) = (LEVEL - 1, 400);
    (1..=3).for_each(|node| world.start(node));
    world.pass(80);
    (1..=3).for_each(|node| world.kill(node));
    world.level = LEVEL;
    (1..=2).for_each(|node| world.start(node));
    world.pass(800);
    assert_eq!(world.image(1).version(), LEVEL - 1, "the third may come back as it was");
    world.start(3);
    world.pass(380);
    assert_eq!(world.image(1).version(), LEVEL - 1, "there is time to go back");
    world.pass(200);
    assert_eq!(world.image(1).version(), LEVEL);
}

#[test]
fn a_skewed_cluster_begins_to_even_out_within_ten_minutes() {
    let mut world = World::of(4);
    (1..=3).for_each(|node| world.start(node));
    world.pass(80);
    world.create("t", 60, 3);
    world.start(4);
    let moving =
        |world: &World| (0..60).filter(|it| world.partition(1, *it).change.is_some()).count();
    world.pass(11_000);
    assert_eq!(moving(&world), 0);
    world.pass(1_200);
    assert!(moving(&world) > 0);
}

#[test]
fn internal_topics_gain_replicas_and_other_topics_do_not() {
    let mut world = World::running(3);
    let names = ["__consumer_offsets", "__transaction_state", "__synod_kv", "orders"];
    names.iter().for_each(|name| world.create(name, 1, 1));
    world.pass(60);
    let image = world.image(1);
    let factor = |name| image.topic(name).unwrap().partitions[0].target().len();
    assert_eq!(names.map(factor), [3, 3, 3, 1]);
}
