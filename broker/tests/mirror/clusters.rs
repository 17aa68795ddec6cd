//! Failover and failback between two clusters of three brokers.

use super::{Cli, SMALL, WAIT_TIMEOUT};
use crate::support::cli::json;
use crate::support::cluster::start_three;

#[test]
#[ignore = "slow"]
fn two_clusters_fail_over_and_back() {
    let [(mut east, _east_files), (mut west, _west_files)] =
        [(); 2].map(|()| start_three(&SMALL, WAIT_TIMEOUT));
    let [a, b] = [&east, &west].map(|it| Cli(it.bootstrap().join(",")));
    a.run("topic create orders lossy -p 3");
    a.run("topic create state -c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0");
    let produce = |cli: &Cli, from: u32| {
        ["orders -K :", "lossy -K :", "state -K :"]
            .map(|options| cli.produce(options, from..from + 300))
    };
    produce(&a, 0);
    b.run(&format!("mirror create old --source {}", a.0));
    b.catch_up();
    for node in 1..=3 {
        east.kill(node);
        west.kill(4 - node);
        produce(&a, node * 300);
        east.start(node).and_then(|()| east.wait_ready(node, WAIT_TIMEOUT)).unwrap();
        west.start(4 - node).and_then(|()| west.wait_ready(4 - node, WAIT_TIMEOUT)).unwrap();
    }
    b.run("topic reassign orders --to 3,1 --wait=60");
    a.run("group reset billing --topic orders --to-offset 100");
    b.catch_up();
    b.run("mirror verify old");

    // The disaster comes when the last records of one topic are not copied.
    b.run("mirror pause old");
    b.fails("mirror status old --wait", "paused");
    b.run("mirror failover old lossy --yes");
    a.produce("lossy -p 0", 0..5);
    let orders = a.records("orders");
    east.kill_all();
    b.run("mirror resume old");
    b.run("mirror failover old --yes");
    assert_eq!((b.records("orders"), b.offsets("billing")), (orders, vec![100; 3]));
    produce(&b, 1200);
    b.run("group reset billing --topic orders --to-offset 200");

    east.start_all(WAIT_TIMEOUT).unwrap();
    a.fails(&format!("mirror check --source {}", b.0), "pass --reverse");
    a.run(&format!("mirror create old --source {} --reverse", b.0));
    a.until("mirror status", "lossy-0: the source never got offsets");
    assert_eq!(a.run("consume lossy -p 0 -o -5 -e -f %s,"), "0:0,1:1,2:2,3:3,4:4,");
    a.run("topic delete lossy --yes");
    a.until("mirror status", "mirroring, 3 topics, no lag");
    a.catch_up();
    a.run("mirror promote old --yes");
    let controller = json(&a.run("cluster info --json"))["controller"].as_u64().unwrap();
    east.kill(controller as u32);
    a.run("mirror promote old --yes --wait=60");
    a.run("mirror verify old");
    assert_eq!((a.records("orders"), a.offsets("billing")), (b.records("orders"), vec![200; 3]));
    assert_eq!(a.records("lossy"), b.records("lossy"));

    b.run("mirror delete old");
    b.run(&format!("mirror create old --source {} --reverse", a.0));
    produce(&a, 1500);
    b.catch_up();
    assert_eq!((b.records("orders").len(), b.records("orders")), (1800, a.records("orders")));
    a.run("mirror status");
}

#[test]
#[ignore = "slow"]
fn copying_continues_at_the_successor_of_a_silent_leader() {
    let ((east, _files), (_target, new)) = (start_three(&SMALL, WAIT_TIMEOUT), super::start(&[]));
    let old = Cli(east.kafka(2).to_string());
    old.run("topic create t -p 1");
    old.run("topic reassign t --to 1,2,3 --wait=60");
    old.until("topic describe t --json", r#""leader": 1"#);
    new.run(&format!("mirror create old --source {}", east.bootstrap().join(",")));
    new.catch_up();
    east.pause(1);
    let began = std::time::Instant::now();
    old.feed("produce t", "after");
    new.until("consume t --exit", "after");
    assert!(began.elapsed().as_secs() < 29, "the fetch has waited for its timeout of 30 s");
}
