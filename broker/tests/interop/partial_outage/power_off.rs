//! A broker's machine loses power: its packets are dropped, and no connection is reset. Only the
//! clients' own timeouts end their requests, so the manual recommends shorter ones.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use super::probes::Settings;
use super::{ONSET, Scene};
use crate::chaos::faults::Fault;
use crate::interop::client::Client;
use crate::interop::install;
use crate::support::namespaces;

/// Each client with the name of its row in the manual. No setting helps kafkajs.
const ROWS: [(Client, &str); 5] = [
    (Client::Java, "Java"),
    (Client::Confluent, "librdkafka"),
    (Client::FranzGo, "franz-go"),
    (Client::KafkaPython3, "kafka-python 3"),
    (Client::Aiokafka, "aiokafka"),
];

/// Set for the run of a test inside its own network namespace.
const INSIDE: &str = "TEST_IN_NAMESPACE";

/// Routing table 9 leads to a link on which no host responds. A `blackhole` route would report an
/// error to the sender. librdkafka's resolver needs an IPv4 address other than 127.0.0.1.
const NETWORK: &str = "set -e
    ip link set lo up
    ip address add 127.0.0.2 dev lo
    ip link add sink arp off type veth peer name sink-end
    ip link set sink up
    ip link set sink-end up
    echo 1 >/proc/sys/net/ipv4/conf/sink/route_localnet
    ip route add default dev sink src 127.0.0.1 table 9
    ip rule add priority 100 table local
    ip rule del priority 0";

/// The `NAME=VALUE` pairs in a client's row of the manual.
fn recommended(name: &str) -> Settings {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/client-timeouts.md");
    let page = fs::read_to_string(path).expect("the manual").leak();
    let row = page.lines().find(|it| it.starts_with(&format!("| {name} | `"))).expect("a row");
    row.split('`').filter_map(|it| it.split_once('=')).collect()
}

/// Runs the current test again, in new namespaces.
fn rerun_in_namespaces() {
    ROWS.iter().for_each(|(client, _)| client.install());
    Client::Kafkajs.install();
    let script = format!("{NETWORK}\n\"$0\" --ignored --nocapture --exact \"$1\"");
    let mut shell = namespaces::bash(&script);
    shell.arg(env::current_exe().expect("a path")).arg(thread::current().name().expect("a test"));
    shell.env(INSIDE, "1").env("TEST_INTEROP_DIR", install::root());
    assert!(shell.status().expect("timeout and unshare are installed").success());
}

/// Returns the roles that stalled for longer than `limit`.
async fn late_roles(case: &str, clients: &[(Client, Settings)], limit: Duration) -> Vec<String> {
    let scene = &mut Scene::start(clients, false).await;
    let address = scene.cluster.kafka(scene.victim);
    for side in ["dport", "sport"] {
        let rule = format!("rule add priority 10 ipproto tcp {side} {} table 9", address.port());
        assert!(Command::new("ip").args(rule.split(' ')).status().expect("ip").success());
    }
    scene.cluster.inject(scene.victim, Fault::Isolated);
    scene.cluster.pause(scene.victim);
    let connected = TcpStream::connect_timeout(&address, Duration::from_secs(1));
    assert_eq!(connected.expect_err("packets are dropped").kind(), ErrorKind::TimedOut);
    scene.probes.wait(ONSET, Duration::from_secs(150));
    scene.probes.report(&format!("power-off with {case} settings"), limit)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "manual: takes minutes; a measurement"]
async fn stalls_with_default_settings() {
    if env::var_os(INSIDE).is_none() {
        return rerun_in_namespaces();
    }
    let clients = ROWS.map(|(client, _)| client).into_iter().chain([Client::Kafkajs]);
    let clients: Vec<_> = clients.map(|client| (client, Settings::new())).collect();
    late_roles("default", &clients, Duration::MAX).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "manual: takes a minute; a step of .ci/long"]
async fn clients_with_the_recommended_settings_recover_in_time() {
    if env::var_os(INSIDE).is_none() {
        return rerun_in_namespaces();
    }
    let clients = ROWS.map(|(client, name)| (client, recommended(name)));
    assert_eq!(late_roles("recommended", &clients, Duration::from_secs(20)).await, [""; 0]);
}
