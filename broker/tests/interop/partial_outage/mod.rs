//! How long third-party clients stall when the broker that is their leader and their coordinator
//! stops working, but its process does not end.

mod power_off;
mod probes;

use std::env;
use std::time::Duration;

use synod_client::cluster::Topic;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};

use self::probes::{Probes, Settings};
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::chaos::faults::Fault;
use crate::chaos::look::Watcher;
use crate::interop::client::Client;

const CLIENTS: [Client; 3] = [Client::Java, Client::Confluent, Client::FranzGo];
const TOPIC: &str = "probed";
const OFFSETS: &str = "__consumer_offsets";

/// The limit of `docs/guarantees.md`.
const STALL_LIMIT: Duration = Duration::from_secs(10);

/// A fault has taken effect after this time.
const ONSET: Duration = Duration::from_secs(5);

/// Three brokers and working clients, which all depend on the broker `victim`.
struct Scene {
    probes: Probes,
    cluster: TestCluster,
    victim: u32,
}

impl Scene {
    async fn start(clients: &[(Client, Settings)], is_controller: bool) -> Scene {
        clients.iter().for_each(|(client, _)| client.install());
        let args = ["--shards=2", "--set=groups.offsets_partitions=1"];
        let cluster = TestCluster::start_faulty(3, &args).await;
        let admin = cluster.admin().await;
        let controller = cluster.wait_all_there(admin.cluster()).await;
        let mut order = [1, 2, 3];
        order.rotate_left((controller - u32::from(is_controller)) as usize);
        let [victim, second, third] = order;
        cluster.create_on(TOPIC, &order).await;
        admin.group_offsets("any").await.expect("a coordinator");
        cluster.run(&format!("topic reassign {OFFSETS} --to {victim},{second},{third}"));
        for topic in [OFFSETS, TOPIC] {
            let started = std::time::Instant::now();
            while leader(&cluster, topic).await != victim {
                assert!(started.elapsed() < WAIT_TIMEOUT, "{victim} never leads {topic}");
                drop(admin.elect_leaders(None).await);
            }
        }
        let mut probes = Probes::start(clients, &cluster.bootstrap().join(","));
        assert!(probes.wait(Duration::ZERO, 2 * WAIT_TIMEOUT), "no start: {probes:#?}");
        for topic in [OFFSETS, TOPIC] {
            let is_led = |it: &Topic| it.partitions[0].leader == Some(victim as i32);
            cluster.wait_for(admin.cluster(), topic, "its preferred leader", is_led).await;
        }
        probes.reset();
        Scene { probes, cluster, victim }
    }
}

async fn leader(cluster: &TestCluster, topic: &str) -> u32 {
    Watcher::new(cluster, topic).newest().await.map_or(0, |it| it.leader)
}

/// Returns the roles that stalled for too long, during the fault or after its repair.
async fn late_roles(fault: Fault, is_controller: bool) -> Vec<String> {
    let clients = CLIENTS.map(|client| (client, Settings::new()));
    let scene = &mut Scene::start(&clients, is_controller).await;
    let Scene { probes, cluster, victim } = scene;
    let client = cluster.admin().await.cluster().clone();
    let filler = Producer::new(client.clone(), ProducerConfig::default()).expect("a producer");
    cluster.inject(*victim, fault);
    if matches!(fault, Fault::FullDisk | Fault::WrongMtu) {
        // The probes alone would take minutes to use up the preallocated space, and fit into
        // small packets.
        for _ in 0..4 {
            drop(filler.send(ProducerRecord::new(TOPIC).value(vec![0; 900_000])).await);
        }
    }
    probes.wait(ONSET, 4 * STALL_LIMIT);
    let case = case_name(fault, is_controller);
    let still_leads = leader(cluster, TOPIC).await == *victim;
    cluster.repair(*victim);
    cluster.wait_whole(&client, TOPIC).await;
    probes.wait(Duration::ZERO, STALL_LIMIT);
    let mut late = probes.report(&case, STALL_LIMIT);
    late.extend(still_leads.then(|| format!("{case}: the leader was not replaced")));
    if !late.is_empty() {
        println!("--- log of broker {victim}:\n{}", cluster.log_tail(*victim));
    }
    late
}

fn case_name(fault: Fault, is_controller: bool) -> String {
    format!("{fault:?} {}", if is_controller { "controller" } else { "broker" })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "interop"]
async fn clients_leave_a_broker_whose_disk_hangs() {
    assert_eq!(late_roles(Fault::HungDisk, false).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "interop"]
async fn clients_leave_a_controller_that_cannot_send_to_its_peers() {
    assert_eq!(late_roles(Fault::CannotSend, true).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "manual: takes five minutes; a step of .ci/long"]
async fn clients_recover_from_every_partial_outage() {
    use Fault::{CannotReceive, CannotSend, FullDisk, HungDisk, HungSyncs, Isolated, WrongMtu};
    let filter = env::var("TEST_OUTAGE_CASES").unwrap_or_default();
    let faults = [HungDisk, HungSyncs, FullDisk, Isolated, CannotSend, CannotReceive, WrongMtu];
    let mut cases =
        [false, true].map(|is_controller| faults.map(|it| (it, is_controller))).concat();
    cases.retain(|(fault, is_controller)| case_name(*fault, *is_controller).contains(&filter));
    assert!(!cases.is_empty(), "no case matches {filter:?}");
    let mut late = Vec::new();
    for (fault, is_controller) in cases {
        late.extend(late_roles(fault, is_controller).await);
    }
    assert!(late.is_empty(), "{late:#?}");
}
