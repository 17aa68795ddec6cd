//! The size of the metadata log depends on the current metadata, not on the number of past changes.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Instant;

use kafka_protocol::messages::create_topics_request::CreateTopicsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use kafka_protocol::messages::metadata_request::MetadataRequest;

use crate::support::broker::Broker;
use crate::support::cli::{json, printed};
use crate::support::wire::{Connection, new_topic, text};

/// Settings that are changed again and again, four records for each topic.
const SETTINGS: [&str; 4] = ["retention.ms", "retention.bytes", "segment.ms", "segment.jitter.ms"];

/// Space for the log besides twice what a snapshot takes.
const SLACK: u64 = 64 << 20;

fn number(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |value| value.parse().expect(name))
}

/// Bytes that a directory takes on the disk.
fn disk_size(directory: &Path) -> u64 {
    let files = fs::read_dir(directory).expect("a directory");
    files.map(|file| file.expect("a file").metadata().expect("a size").blocks() * 512).sum()
}

fn alter(connection: &mut Connection, topics: u32, round: u32) {
    let value = text(&(1_000_000 + round).to_string());
    let configs = SETTINGS.map(|name| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(0)
            .with_value(Some(value.clone()))
    });
    let resource = |topic| {
        AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(&format!("topic-{topic}")))
            .with_configs(configs.to_vec())
    };
    let resources = (0..topics).map(resource).collect();
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
    let response = connection.call(1, &request);
    assert!(response.responses.iter().all(|outcome| outcome.error_code == 0), "{response:?}");
}

/// `TEST_METADATA_RECORDS=1000000 TEST_METADATA_TOPICS=1000` with an optimized build for figures.
#[test]
fn a_start_reads_what_holds_and_not_all_that_ever_was() {
    let records = number("TEST_METADATA_RECORDS", 120_000);
    let topics = number("TEST_METADATA_TOPICS", 100);
    let mut broker = Broker::start();
    let connection = &mut Connection::open(broker.kafka());
    for first in (0..topics).step_by(100) {
        let new =
            (first..topics.min(first + 100)).map(|it| new_topic(&format!("topic-{it}"), 10, &[]));
        let request =
            CreateTopicsRequest::default().with_topics(new.collect()).with_timeout_ms(60_000);
        let response = connection.call(7, &request);
        assert!(response.topics.iter().all(|topic| topic.error_code == 0), "{response:?}");
    }
    let rounds = records.div_ceil(topics * SETTINGS.len() as u32);
    (0..rounds).for_each(|round| alter(connection, topics, round));
    broker.kill();

    let partitions = broker.data_dir().join("partitions");
    let log = partitions.join("00000000000000000000000000000001-0");
    let size = disk_size(&log);
    // A partition takes less than this in a snapshot, and a topic as well.
    let live_size = u64::from(topics) * 11 * 200;
    assert!(size <= 2 * live_size + SLACK, "{size} bytes on the disk");

    let begun = Instant::now();
    broker.restart();
    println!("FIGURE start after {records} records: {:?}, {size} bytes", begun.elapsed());
    let connection = &mut Connection::open(broker.kafka());
    let all = connection.call(12, &MetadataRequest::default().with_topics(None));
    assert_eq!(all.topics.len(), topics as usize);
    assert!(all.topics.iter().all(|topic| topic.error_code == 0 && topic.partitions.len() == 10));
    let last = format!("topic-{}", topics - 1);
    let described = json(&printed(&broker, &["topic", "describe", &last, "--json"]));
    let retention = described.to_string();
    assert!(retention.contains(&(1_000_000 + rounds - 1).to_string()), "{retention}");
}
