//! Floods of producer ids, group members, groups, transactional ids, ACLs and topics. Each runs
//! into its limit while another client goes on working.

use std::ops::Range;
use std::thread;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateTopicsRequest, InitProducerIdRequest, JoinGroupRequest,
};
use kafka_protocol::protocol::Request;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::metrics::{sample, scrape};
use crate::support::requests::{
    commit, commit_request, init_request, start_coordinators, transact, until_ok,
};
use crate::support::wire::{self, Connection, text};

const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
const POLICY_VIOLATION: i16 = 44;
const KAFKA_STORAGE_ERROR: i16 = 56;
const MEMBER_ID_REQUIRED: i16 = 79;

/// Requests that a flood has in flight.
const PIPELINE: usize = 50;

/// Items in one request, where an API takes several.
const PER_REQUEST: usize = 20;

struct Flood {
    /// What it creates, and the budget that limits it.
    name: &'static str,
    /// How many it tries to create, at full scale.
    count: usize,
    /// The error code at the limit.
    rejection: i16,
    /// Tries to create those with these numbers. Returns an error code for each.
    send: fn(&mut Connection, Range<usize>) -> Vec<i16>,
}

const FLOODS: [Flood; 6] = [
    Flood { name: "producers", count: 1_000_000, rejection: KAFKA_STORAGE_ERROR, send: producers },
    Flood {
        name: "members",
        count: 100_000,
        rejection: COORDINATOR_LOAD_IN_PROGRESS,
        send: members,
    },
    Flood { name: "offsets", count: 200_000, rejection: POLICY_VIOLATION, send: groups },
    Flood { name: "transactional_ids", count: 200_000, rejection: POLICY_VIOLATION, send: ids },
    Flood { name: "acls", count: 100_000, rejection: POLICY_VIOLATION, send: acls },
    Flood { name: "topics", count: 50_000, rejection: POLICY_VIOLATION, send: topics },
];

fn pipelined<R: Request>(
    connection: &mut Connection,
    version: i16,
    requests: impl Iterator<Item = R>,
) -> Vec<R::Response> {
    let (requests, mut responses): (Vec<R>, _) = (requests.collect(), Vec::new());
    for requests in requests.chunks(PIPELINE) {
        for request in requests {
            connection.send(version, request).expect("a request");
        }
        let receive = |_| connection.receive::<R>(version).expect("a response").1;
        responses.extend(requests.iter().map(receive));
    }
    responses
}

fn producers(connection: &mut Connection, numbers: Range<usize>) -> Vec<i16> {
    let numbers: Vec<usize> = numbers.collect();
    let requests = numbers.chunks(PER_REQUEST).map(|numbers| {
        let mut request = wire::produce_request("flooded", 0, -1, Default::default());
        let partitions = &mut request.topic_data[0].partition_data;
        let partition = partitions.remove(0);
        partitions.extend(numbers.iter().map(|number| {
            let batch = Batch::of(&["value"]).with_producer((1 << 40) + *number as i64, 0, 0);
            partition.clone().with_records(Some(batch.encode()))
        }));
        request
    });
    let responses = pipelined(connection, 9, requests);
    let partitions = responses.iter().flat_map(|it| &it.responses[0].partition_responses);
    partitions.map(|it| it.error_code).collect()
}

fn join_request(group: &str) -> JoinGroupRequest {
    JoinGroupRequest::default()
        .with_group_id(text(group).into())
        .with_session_timeout_ms(1_800_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))])
}

fn members(connection: &mut Connection, numbers: Range<usize>) -> Vec<i16> {
    let requests = numbers.map(|number| join_request(&format!("joined-{number}")));
    let codes = pipelined(connection, 5, requests).into_iter().map(|it| it.error_code);
    codes.map(|code| if code == MEMBER_ID_REQUIRED { 0 } else { code }).collect()
}

fn groups(connection: &mut Connection, numbers: Range<usize>) -> Vec<i16> {
    let requests = numbers.map(|number| commit_request(&format!("group-{number}"), "flooded", 0));
    pipelined(connection, 8, requests)
        .iter()
        .map(|it| it.topics[0].partitions[0].error_code)
        .collect()
}

fn ids(connection: &mut Connection, numbers: Range<usize>) -> Vec<i16> {
    let requests = numbers.map(|number| init_request(&format!("transactional-{number}")));
    pipelined(connection, 4, requests).iter().map(|it| it.error_code).collect()
}

fn acls(connection: &mut Connection, numbers: Range<usize>) -> Vec<i16> {
    let read_topic = |number| {
        AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(text(&format!("topic-{number}")))
            .with_principal(text("User:alice"))
            .with_host(text("*"))
            .with_operation(3)
            .with_permission_type(3)
    };
    let request = CreateAclsRequest::default().with_creations(numbers.map(read_topic).collect());
    connection.call(3, &request).results.iter().map(|it| it.error_code).collect()
}

fn topics(connection: &mut Connection, numbers: Range<usize>) -> Vec<i16> {
    let topics = numbers.map(|number| wire::new_topic(&format!("empty-{number}"), 1, &[]));
    let request =
        CreateTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(10_000);
    connection.call(5, &request).topics.iter().map(|it| it.error_code).collect()
}

/// A client that was there before the floods: it runs a transaction and commits an offset.
fn work(connection: &mut Connection) {
    transact(connection, "other", "other", true);
    commit(connection, "other", "other", 0);
}

/// A new idempotent producer and a new member of an existing group are admitted at once.
fn check_new_clients(connection: &mut Connection) {
    let producer =
        connection.call(4, &InitProducerIdRequest::default().with_transactional_id(None));
    let batch = Batch::of(&["value"]).with_producer(producer.producer_id.0, 0, 0).encode();
    let produced = connection.call(9, &wire::produce_request("other", 0, -1, batch));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    let join = join_request("other").with_session_timeout_ms(6_000);
    assert_eq!(connection.call(5, &join).error_code, MEMBER_ID_REQUIRED);
}

fn start(settings: &[&str]) -> Broker {
    let acls = ["acl.enabled=true", "acl.super_users=User:ANONYMOUS"];
    let args: Vec<&str> = acls.iter().chain(settings).flat_map(|it| ["--set", it]).collect();
    Broker::start_without_reserved_memory(&args)
}

/// Runs all floods against one broker, each with its count divided by `scale`.
fn flood(broker: &Broker, scale: usize, metrics_size: usize) {
    let other = &mut Connection::open(broker.kafka());
    for topic in ["other", "flooded"] {
        wire::create_topic(other, topic, 1, &[]);
    }
    start_coordinators(other);
    work(other);
    for Flood { name, count, rejection, send } in FLOODS {
        let (count, address) = (count / scale, broker.kafka());
        let (codes, rounds) = thread::scope(|scope| {
            let flood = scope.spawn(move || -> Vec<i16> {
                let connection = &mut Connection::open(address);
                let steps = (0..count).step_by(500).map(|first| first..count.min(first + 500));
                steps.flat_map(|numbers| send(connection, numbers)).collect()
            });
            let rounds = (1..).find(|_| {
                work(other);
                flood.is_finished()
            });
            (flood.join().expect("the flood ends"), rounds.unwrap_or(0))
        });
        let admitted = codes.iter().filter(|code| **code == 0).count();
        assert!(admitted > 0 && codes.last() == Some(&rejection), "{name}: {:?}", codes.last());
        work(other);
        check_new_clients(other);
        let metrics = scrape(broker);
        assert!(metrics.len() <= metrics_size, "{name}: {} bytes of metrics", metrics.len());
        if name != "topics" {
            let of =
                |family| sample(&metrics, &format!("synod_memory_{family}{{budget=\"{name}\"}}"));
            assert!(of("rejections_total") > Some(0.0), "{name}");
            assert!(
                of("used_bytes") > Some(0.0) && of("used_bytes") <= of("limit_bytes"),
                "{name}"
            );
        }
        println!(
            "{name}: {admitted} of {count} admitted; {rounds} transactions of another client; \
             /metrics {} KiB; peak resident memory {} MiB",
            metrics.len() >> 10,
            broker.peak_resident_size() >> 20
        );
    }
    until_ok(|| {
        i16::from(sample(&scrape(broker), r#"synod_metrics_omitted{kind="groups"}"#) <= Some(0.0))
    });
    let series = r#"synod_partition_high_watermark{topic="other",partition="0"}"#;
    assert!(sample(&scrape(broker), series).is_some(), "a topic in use stays in the metrics");
}

#[test]
fn floods_stop_at_small_limits_while_other_clients_go_on() {
    let broker = start(&[
        "memory.producers=400KiB",
        "memory.members=200KiB",
        "memory.offsets=200KiB",
        "memory.transactional_ids=100KiB",
        "memory.acls=50KiB",
        "memory.metrics=50KiB",
        "limits.partitions=40",
        "groups.offsets_partitions=2",
        "transactions.state_partitions=2",
    ]);
    flood(&broker, 500, 100 << 10);
    assert!(broker.stderr().contains("raise memory.producers"), "the log names the setting");
}

/// The kernel enforces the cap as `RLIMIT_DATA`, which unlike a cgroup needs no privileges.
#[test]
#[ignore = "manual: takes minutes"]
fn broker_capped_at_512_mib_survives_all_floods() {
    const CAP: u64 = 512 << 20;
    let broker = start(&["memory.total=512MiB"]);
    let pid = i32::try_from(broker.id()).ok().and_then(Pid::from_raw).expect("a process id");
    let cap = Rlimit { current: Some(CAP), maximum: Some(CAP) };
    prlimit(Some(pid), Resource::Data, cap).expect("a limit");
    flood(&broker, 1, 17 << 20);
    assert!(broker.peak_resident_size() < CAP);
}
