//! Scheduled delivery while leaders are killed and replicas are reassigned.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};

use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};

/// Records of one round. They are due one millisecond apart.
const COUNT: usize = 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn each_record_is_delivered_once_through_kill_9_and_reassignment() {
    let mut cluster = TestCluster::start(4).await;
    cluster.create(&[("due", 3)], 3).await;
    cluster.create_on("later", &[1, 2, 3]).await;
    cluster.run("topic alter later --set schedule.target=due");
    let admin = cluster.admin().await;
    let config = ProducerConfig::default().delivery_timeout(WAIT_TIMEOUT);
    let producer = Producer::new(admin.cluster().clone(), config).expect("a producer");
    let consumer = Consumer::new(admin.cluster().clone(), ConsumerConfig::default());
    let mut consumer = consumer.expect("a consumer");
    consumer.assign_topic("due", Start::Beginning).await.expect("assigned");
    let mut seen = BTreeSet::new();
    let mut read_up_to = async |count: usize| {
        while seen.len() < count {
            let records = consumer.poll(WAIT_TIMEOUT).await.expect("a fetch");
            assert!(!records.is_empty(), "{} of {count} records were delivered", seen.len());
            for record in records {
                assert!(seen.insert(record.key.clone()), "delivered twice: {record:?}");
            }
        }
    };
    for round in 0..3 {
        let mut deliveries = Vec::new();
        for number in 0..COUNT {
            let delay = format!("{}ms", number * 617 % COUNT);
            let record = ProducerRecord::new("later").key(format!("{round} {number}")).value("v");
            let record = record.header("synod-delay", Some(delay.into()));
            deliveries.push(producer.send(record).await.expect("sent"));
        }
        for delivery in deliveries {
            delivery.await.expect("acknowledged");
        }
        read_up_to(round * COUNT + COUNT / 10).await;
        let topic = admin.cluster().refresh_topic("later").await.expect("metadata");
        let leader = topic.partitions[0].leader.expect("a leader").unsigned_abs();
        match round {
            0 => cluster.kill(leader),
            1 => drop(cluster.run("topic move later --to 4,3,2")),
            _ => {
                cluster.kill_all();
                cluster.start_all(WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{error}"));
            }
        }
        read_up_to((round + 1) * COUNT).await;
        match round {
            0 => cluster.restart(leader),
            1 => drop(cluster.run("cluster moves --wait=60")),
            _ => {}
        }
    }
    cluster.until("nothing is pending", |cluster| {
        cluster.ask("topic describe later")[0]["partitions"][0]["schedule"]["pending"] == 0
    });
    let rest = consumer.poll(Duration::from_millis(100)).await.expect("a fetch");
    let described = cluster.ask("topic describe due");
    let partitions = described[0]["partitions"].as_array().expect("a list");
    let total: Option<u64> = partitions.iter().map(|it| it["end_offset"].as_u64()).sum();
    assert_eq!((total, rest), (Some(3 * COUNT as u64), Vec::new()));
}
