//! Brokers that join through the `cluster` list, and that leave again.

use std::{fs, thread};

use synod_broker::local_cluster::port::Port;

use super::{Kept, Place, refused, says, synod, unhealthy};
use crate::operations::http::get;
use crate::support::broker::Broker;

/// Starts a broker that is not in the list.
fn join(place: &Place, node: &str, list: &str) -> Broker {
    Broker::start_in_with(&place.dir(node), &["--node-id", node, "--cluster", list])
}

fn assert_healthy(broker: &Broker, count: usize) {
    let health = synod(broker, &["cluster", "health", "--wait=60"], "");
    assert!(health.contains(&format!("healthy: {count} brokers")), "{health}");
}

#[test]
fn brokers_outside_the_list_wait_for_the_cluster_join_it_and_restart() {
    let place = Place::new();
    let list = place.list();
    let args = ["--node-id=4", "--cluster", &list, "--peer-listen=127.0.0.1:0"];
    place.logs("4", &args, &["node_id 4 is not in the cluster list", "waiting to join through 1@"]);
    let (brokers, mut joined) = thread::scope(|scope| {
        let joining = ["4", "5"].map(|node| scope.spawn(|| join(&place, node, &list)));
        (place.start_all(), joining.map(|it| it.join().expect("started")))
    });
    assert_healthy(&brokers[0], 5);
    let mut records = Kept::write(&joined[0]);
    joined[0].kill();
    place.logs("empty", &args, &["synod cluster replace 4"]);
    joined[0].restart();
    assert_healthy(&joined[0], 5);
    records.check(&joined[0]);
}

#[test]
fn data_of_another_broker_or_cluster_never_joins_through_the_list() {
    let place = Place::new();
    drop(place.start_all());
    let start = |dir, node, list: &str| {
        Broker::try_start(&place.dir(dir), &["--node-id", node, "--cluster", list])
    };
    refused(start("3", "4", &place.list()), &["broker 3", "broker 4"]);
    let mistyped = place.list().replace("3@", "4@");
    refused(start("3", "3", &mistyped), &["brokers 1, 2, 3", "start it with its cluster list"]);
    drop(Broker::start_in_with(&place.dir("single"), &["--node-id", "4"]));
    refused(start("single", "4", &place.list()), &["a single-broker cluster"]);
}

#[test]
fn only_founder_with_an_empty_directory_forms_no_second_cluster() {
    let place = Place::new();
    let [own, second, _] = &place.addresses[..] else { unreachable!() };
    let list = format!("1@{own}");
    let args = ["--cluster", &list, "--join", second, "--peer-listen", own];
    let mut founder = Broker::start_in_with(&place.dir("1"), &args);
    founder.restart();
    let second = ["--node-id", "2", "--cluster", &list, "--peer-listen", second];
    let joined = [Broker::start_in_with(&place.dir("2"), &second), join(&place, "3", &list)];
    assert_healthy(&founder, 3);
    let mut records = Kept::write(&founder);
    assert_healthy(&founder, 3);
    founder.kill();
    fs::remove_dir_all(place.dir("1")).expect("removed");
    place.logs("1", &args, &["synod cluster replace 1"]);
    unhealthy(&joined[0], "broker 1");
    records.check(&joined[0]);
    synod(&joined[0], &["cluster", "replace", "1"], "");
    founder.restart();
    records.check(&founder);
}

#[test]
fn decommissioned_founder_idles_unready_and_rejoins_with_an_empty_directory() {
    let place = Place::new();
    let mut brokers = place.start_all();
    let mut records = Kept::write(&brokers[0]);
    let _fourth = join(&place, "4", &place.list());
    brokers[2].terminate();
    let http = Port::reserve().expect("a free port");
    let http = http.address().to_string();
    let args = ["--set=idle_after_decommission=true", "--http-listen", &http];
    brokers[2] = place.try_start(3, &place.dir("3"), &args).expect("started");
    synod(&brokers[0], &["cluster", "decommission", "3"], "");
    says(&brokers[2], &["serves no clients"]);
    let (status, reason) = get(&http, "/readyz");
    assert!(status == 503 && reason.contains("decommissioned"), "{status} {reason}");
    assert!(brokers[2].terminate().0.success());
    fs::remove_dir_all(place.dir("3")).expect("removed");
    brokers[2] = place.start(3);
    assert_healthy(&brokers[2], 4);
    records.check(&brokers[2]);
}
