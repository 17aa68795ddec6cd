//! The differential cases on three brokers. Replicated partitions must give the same responses, and
//! wait only for a majority: each broker is tested while another is paused.

use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, ElectLeadersRequest, FindCoordinatorRequest, MetadataRequest,
};
use synod_broker::local_cluster::brokers::Brokers;

use super::cases;
use super::recorded::Recorded;
use super::run::Run;
use crate::support::cluster::start_three;
use crate::support::wire::{Connection, text, topic_name};

/// How long three brokers may take until they serve.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Cases whose recorded answer tells that the oracle is alone, and what three brokers' answer has
/// to contain instead.
const OF_ONE_BROKER: [(&[&str], &str); 7] = [
    // There are brokers for more replicas, and the default is three.
    (&["create topic v7, 1 partitions, 2 replicas"], "[ok partitions 1 replicas 2 with"),
    (&["create topic v7, -1 partitions, -1 replicas"], "[ok partitions 1 replicas 3 with"),
    // The same for a topic that is made on demand, which any of them may lead.
    (
        &[
            "metadata v0, creates the topic",
            "metadata v3, creates the topic",
            "metadata v4, creates the topic",
            "metadata v12, creates the topic",
        ],
        "led replicas 3 in sync",
    ),
    // The others list brokers, the one that stands still for a while, and name the controller.
    (
        &[
            "describe cluster v0, endpoint type 1",
            "describe cluster v1, endpoint type 1",
            "describe cluster v2, endpoint type 1",
        ],
        "ok brokers [",
    ),
    (
        &[
            "metadata v0, empty list",
            "metadata v1, empty list",
            "metadata v1, null list",
            "metadata v12, null list",
        ],
        "cluster named true",
    ),
    (&["describe quorum, v0", "describe quorum, v1", "describe quorum, v2"], "[0 ok leader"),
    (&["list config resources v1, kinds []", "list config resources v1, kinds [4]"], ", 4 "),
];

#[test]
fn three_brokers_answer_as_one() {
    for asked in 1..=3 {
        // A broker that has just resumed may be lost without knowing it, and would lead nothing.
        let (mut brokers, _directory) = start_three(&[], START_TIMEOUT);
        let ids = order(&brokers, asked);
        Recorded::of("differential").check(&ask(&mut brokers, ids, cases::run_of_leaders));
    }
}

#[test]
#[ignore = "manual: takes 40 seconds"]
fn three_brokers_answer_all_cases_as_one() {
    // As the oracle is set; and one coordinator of each kind, which can be the asked broker.
    let args = [
        "--set=groups.initial_rebalance_delay=0ms",
        "--set=groups.offsets_partitions=1",
        "--set=transactions.state_partitions=1",
    ];
    for asked in 1..=3 {
        let (mut brokers, _directory) = start_three(&args, START_TIMEOUT);
        let ids = order(&brokers, asked);
        coordinate(&brokers.kafka(asked).to_string(), ids);
        let mut answers = ask(&mut brokers, ids, cases::run_all);
        for (cases, part) in OF_ONE_BROKER {
            for case in cases {
                let place = answers.iter().position(|it| it.0 == *case).expect("such a case");
                let (_, answer) = answers.remove(place);
                assert!(answer.contains(part), "{case}: {answer}");
            }
        }
        Recorded::of("differential").check(&answers);
    }
}

/// The brokers' ids once all are there: first the one to be asked, last one that may stand still.
fn order(brokers: &Brokers, asked: u32) -> [u32; 3] {
    let address = brokers.kafka(asked).to_string();
    wait_all_there(&address);
    let metadata = Connection::open(&address).call(9, &MetadataRequest::default());
    let mut ids = [asked, asked % 3 + 1, (asked + 1) % 3 + 1];
    // Without the controller, the others would first elect another.
    if i32::try_from(ids[2]) == Ok(metadata.controller_id.0) {
        ids.swap(1, 2);
    }
    ids
}

/// Waits until no broker counts as lost: one that does leads nothing new.
fn wait_all_there(address: &str) {
    let request =
        DescribeClusterRequest::default().with_endpoint_type(1).with_include_fenced_brokers(true);
    let deadline = Instant::now() + START_TIMEOUT;
    while Connection::open(address).call(2, &request).brokers.iter().any(|it| it.is_fenced) {
        assert!(Instant::now() < deadline, "a broker stays lost");
    }
}

/// Makes the first of these brokers the coordinator of all groups and transactions.
fn coordinate(address: &str, ids: [u32; 3]) {
    let connection = &mut Connection::open(address);
    let replicas = ids.map(|id| BrokerId(id.cast_signed()));
    let deadline = Instant::now() + START_TIMEOUT;
    for (kind, topic) in [(0, "__consumer_offsets"), (1, "__transaction_state")] {
        let find = FindCoordinatorRequest::default().with_key(text("any")).with_key_type(kind);
        while connection.call(3, &find).error_code != 0 {
            assert!(Instant::now() < deadline, "{topic} is not made");
        }
        let partition = ReassignablePartition::default().with_replicas(Some(replicas.into()));
        let reordered = ReassignableTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let reorder = AlterPartitionReassignmentsRequest::default().with_topics(vec![reordered]);
        assert_eq!(connection.call(0, &reorder).responses[0].partitions[0].error_code, 0);
        let elect = ElectLeadersRequest::default().with_topic_partitions(None);
        while connection.call(3, &find).node_id != replicas[0] {
            assert!(Instant::now() < deadline, "{topic} stays with another leader");
            connection.call(2, &elect);
        }
    }
}

/// What the first of these brokers answers while the last one stands still.
fn ask(brokers: &mut Brokers, ids: [u32; 3], cases: fn(&mut Run)) -> Vec<(String, String)> {
    let [asked, _, still] = ids;
    let mut run = Run::among(&brokers.kafka(asked).to_string(), ids.map(u32::cast_signed).into());
    brokers.pause(still);
    cases(&mut run);
    brokers.resume(still);
    assert!(brokers.is_running(asked), "broker {asked} ended:\n{}", brokers.log_tail(asked));
    run.answers().to_vec()
}
