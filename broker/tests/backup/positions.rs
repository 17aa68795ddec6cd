//! One topic is restored with the positions of its groups and queues.

use super::Store;
use crate::support::cli::json;

#[test]
fn restored_queue_runs_no_finished_job_again_and_a_group_continues() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run("queue create mail");
    cli.feed("produce mail", "a\nb\nc\nd\n");
    cli.run("queue work mail --count 1 -- true");
    cli.run("queue cancel mail 2");
    cli.run("group reset audit --topic mail --to-offset 3");
    cli.run("backup create first --wait");
    let topics = json(&cli.run("backup topics first --json"));
    let mail = topics.as_array().unwrap().iter().find(|it| it["name"] == "mail").unwrap();
    assert_eq!([&mail["partitions"], &mail["records"]], [1, 4]);
    cli.fails("backup topics second", "second");

    cli.run("topic delete mail");
    cli.run("topic purge mail --yes");
    cli.run("backup restore first --topic mail --with-offsets");
    assert_eq!(cli.offsets("audit"), [3]);
    assert_eq!(cli.run("queue work mail --until-empty -- cat"), "bd");
}
