//! After compaction of the offsets topic, a restarted broker and Kafka's tools read the same state.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_client::admin::{Admin, NewTopic};
use synod_client::cluster::TopicPartition;
use synod_client::consumer::CommittedOffset;
use synod_client::{ClientConfig, Cluster};
use synod_groups::groups::{OFFSETS_TOPIC, partition_of};
use tokio::runtime::Runtime;

use crate::interop::client::Client;
use crate::support::broker::Broker;

const TOPIC: &str = "committed";
const GROUP: &str = "often";

/// Partitions that the group commits each time.
const PARTITIONS: i32 = 100;

/// Commits of all partitions, about 400 KB each: several segments.
const COMMITS: i64 = 90;

/// Length of the remark beside each offset, the largest that is taken.
const REMARK: usize = 4096;

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

type Committed = BTreeMap<TopicPartition, CommittedOffset>;

async fn admin(broker: &Broker) -> Admin {
    let config = ClientConfig::new([broker.kafka()]);
    Admin::new(Cluster::connect(config).await.expect("the broker answers"))
}

fn commit(number: i64) -> Committed {
    let offset = |partition| {
        let mut offset = CommittedOffset::new(number * 1000 + i64::from(partition));
        offset.metadata = number.to_string().repeat(REMARK)[..REMARK].to_owned();
        (TopicPartition::new(TOPIC, partition), offset)
    };
    (0..PARTITIONS).map(offset).collect()
}

/// The group's log.
fn log() -> TopicPartition {
    let partition = i32::try_from(partition_of(GROUP, 50)).expect("small");
    TopicPartition::new(OFFSETS_TOPIC, partition)
}

/// Up to where the group's log is compacted.
async fn compacted_end(admin: &Admin) -> u64 {
    let all = admin.compactions(1).await.expect("the broker tells");
    let of_group = all.into_iter().find(|(partition, _)| *partition == log());
    of_group.expect("every internal topic is compacted").1.end
}

/// The last offset of each partition that Kafka's formatter tells of. It reads the group's log
/// without a group of its own and ends when nothing comes any more.
fn formatted(broker: &Broker) -> BTreeMap<i64, i64> {
    let args = [
        "--bootstrap-server",
        "{bootstrap}",
        "--topic",
        OFFSETS_TOPIC,
        "--partition",
        &log().partition.to_string(),
        "--offset",
        "earliest",
        "--timeout-ms",
        "20000",
        "--formatter",
        "org.apache.kafka.tools.consumer.OffsetsMessageFormatter",
    ];
    let class = "org.apache.kafka.tools.consumer.ConsoleConsumer";
    let job = json!({ "do": "tool", "class": class, "args": args });
    let result = Client::Java.run(broker.kafka(), &[job]).remove(0);
    let mut last = BTreeMap::new();
    // One record after the other, and then the tool's own last words.
    let out = result["out"].as_str().expect("text");
    let out = &out[..out.rfind('}').map_or(0, |last| last + 1)];
    for record in serde_json::Deserializer::from_str(out).into_iter::<Value>() {
        let record = record.expect("JSON");
        let (key, value) = (&record["key"]["data"], &record["value"]["data"]);
        assert_eq!((&key["group"], &key["topic"]), (&GROUP.into(), &TOPIC.into()), "{record}");
        let number = |value: &Value| value.as_i64().expect("a number");
        last.insert(number(&key["partition"]), number(&value["offset"]));
    }
    last
}

#[test]
#[ignore = "interop"]
fn the_offsets_topic_is_compacted() {
    let mut broker = Broker::start();
    let runtime = Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let admin = admin(&broker).await;
        let topic = NewTopic::new(TOPIC).partitions(PARTITIONS);
        admin.create_topic(topic).await.expect("a topic");
        for number in 1..=COMMITS {
            let outcomes = admin.alter_group_offsets(GROUP, &commit(number)).await;
            assert!(outcomes.expect("answered").into_values().all(|one| one.is_ok()));
        }
        let (written, started) = (COMMITS * i64::from(PARTITIONS), Instant::now());
        while compacted_end(&admin).await < written.unsigned_abs() / 2 {
            assert!(started.elapsed() < WAIT_TIMEOUT, "the log is not compacted");
        }
    });
    // Whoever reads what is left knows as much.
    broker.restart();
    runtime.block_on(async {
        let admin = admin(&broker).await;
        assert_eq!(admin.group_offsets(GROUP).await.expect("answered"), commit(COMMITS));
    });
    let expected = |number: i64| (0..i64::from(PARTITIONS)).map(move |p| (p, number * 1000 + p));
    assert_eq!(formatted(&broker), expected(COMMITS).collect());
    // It goes on from there.
    broker.restart();
    runtime.block_on(async {
        let admin = admin(&broker).await;
        assert_eq!(admin.group_offsets(GROUP).await.expect("answered"), commit(COMMITS));
        let later = commit(COMMITS + 1);
        admin.alter_group_offsets(GROUP, &later).await.expect("answered");
        assert_eq!(admin.group_offsets(GROUP).await.expect("answered"), later);
    });
    assert_eq!(formatted(&broker), expected(COMMITS + 1).collect());
}
