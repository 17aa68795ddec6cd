//! All API paths that set a limit, let a batch exceed one, or modify an internal topic.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kafka_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};

use super::alter_configs::{SET, alter, replace};
use super::create_topics::create;
use super::describe::{BROKER, TOPIC};
use super::produce::produce;
use super::topics::grow;
use crate::differential::run::{Answer, Run, error, list};
use crate::support::batch::{Batch, HEADER_SIZE};
use crate::support::wire::{new_topic, topic_name};

/// A topic's limits, each with the broker's for topics that do not set their own, and the values at
/// its edges.
const LIMITS: [(&str, &str, &[&str]); 7] = [
    ("max.message.bytes", "message.max.bytes", &["-1", "0", "2147483647", "2147483648"]),
    ("segment.bytes", "log.segment.bytes", &["0", "1048575", "1048576", "2147483647"]),
    ("segment.ms", "log.roll.ms", &["-1", "0", "1", "9223372036854775807"]),
    ("retention.ms", "log.retention.ms", &["-2", "-1", "0", "9223372036854775807"]),
    ("retention.bytes", "log.retention.bytes", &["-2", "-1", "0", "9223372036854775807"]),
    ("min.insync.replicas", "min.insync.replicas", &["-1", "0", "1", "2147483647"]),
    ("index.interval.bytes", "log.index.interval.bytes", &["-1", "0", "2147483647", "2147483648"]),
];

/// Topics in which brokers keep state of their own: one that is there, one that is not.
const INTERNAL: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

/// A way in with its name: asked with a value, or the name of a topic.
type Way<'a> = (&'a str, &'a dyn Fn(&Run, &str) -> Answer<String>);

pub(crate) fn run(run: &mut Run) {
    limits(run);
    batches(run);
    internal_topics(run);
}

/// Each limit's edges, by each request that can set it.
fn limits(run: &mut Run) {
    let topic = &run.create("limited", 1, &[]);
    let new = &run.topic("unlimited");
    for (limit, of_broker, values) in LIMITS {
        let ways: [Way<'_>; 5] = [
            ("create a topic", &|run, value| {
                create(run, 2, vec![new_topic(new, 1, &[(limit, value)])], true)
            }),
            ("alter a topic", &|run, value| {
                alter(run, TOPIC, topic, &[(limit, SET, Some(value))], true)
            }),
            ("replace a topic's", &|run, value| {
                replace(run, TOPIC, topic, &[(limit, Some(value))], true)
            }),
            ("alter a broker", &|run, value| {
                alter(
                    run,
                    BROKER,
                    &run.broker().to_string(),
                    &[(of_broker, SET, Some(value))],
                    true,
                )
            }),
            ("alter all brokers", &|run, value| {
                alter(run, BROKER, "", &[(of_broker, SET, Some(value))], true)
            }),
        ];
        for (way, set) in ways {
            let answers: Answer<Vec<String>> =
                values.iter().map(|value| Ok(format!("{value} {}", set(run, value)?))).collect();
            let answers = answers.map(|answers| answers.join(", "));
            run.note(&format!("entrance to {limit}, {way}"), answers);
        }
    }
}

/// What a batch is held against, however it came to its size.
fn batches(run: &mut Run) {
    let small = [("max.message.bytes", "1000")];
    let gzip = || gzipped(&Batch::of(&["x".repeat(5000)]));
    for (case, configs, batch) in [
        ("compressed below max.message.bytes", &small[..], gzip()),
        (
            "unpacked above max.message.bytes",
            &[small[0], ("compression.type", "uncompressed")],
            gzip(),
        ),
        (
            "packed below max.message.bytes",
            &[small[0], ("compression.type", "gzip")],
            Batch::of(&["x".repeat(5000)]),
        ),
        (
            "above segment.bytes",
            &[("segment.bytes", "1048576"), ("max.message.bytes", "3000000")],
            Batch::of(&["x".repeat(1_100_000)]),
        ),
    ] {
        let topic = run.create(&case.replace(' ', "-"), 1, configs);
        run.note(&format!("entrance of a batch {case}"), produce(run, &topic, batch.encode()));
    }
}

/// The same records, packed.
fn gzipped(batch: &Batch) -> Batch {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(&batch.encode()[HEADER_SIZE..]).expect("space in memory");
    let body = Some(packed.finish().expect("space in memory"));
    Batch { attributes: 1, body, ..batch.clone() }
}

fn internal_topics(run: &mut Run) {
    let policy = ("cleanup.policy", SET, Some("delete"));
    let ways: [Way<'_>; 7] = [
        ("produce", &|run, topic| produce(run, topic, Batch::of(&["a"]).encode())),
        ("delete records", &delete_records),
        ("create", &|run, topic| create(run, 2, vec![new_topic(topic, 1, &[])], true)),
        ("create partitions", &|run, topic| grow(run, 3, &[(topic, 100)], None, true)),
        ("alter configs", &|run, topic| alter(run, TOPIC, topic, &[policy], true)),
        ("replace configs", &|run, topic| {
            replace(run, TOPIC, topic, &[("cleanup.policy", Some("delete"))], true)
        }),
        ("elect leaders", &elect_leader),
    ];
    for topic in INTERNAL {
        for (way, ask) in ways {
            let answer = ask(run, topic);
            run.note(&format!("entrance to {topic}, {way}"), answer);
        }
    }
}

fn delete_records(run: &Run, topic: &str) -> Answer<String> {
    let partition = DeleteRecordsPartition::default().with_offset(-1);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let answer = run.call(2, &request)?;
    Ok(list(&answer.topics, |topic| list(&topic.partitions, |it| error(it.error_code))))
}

fn elect_leader(run: &Run, topic: &str) -> Answer<String> {
    let topic = TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_topic_partitions(Some(vec![topic]))
        .with_timeout_ms(10_000);
    let answer = run.call(2, &request)?;
    let results = &answer.replica_election_results;
    Ok(list(results, |topic| list(&topic.partition_result, |it| error(it.error_code))))
}
