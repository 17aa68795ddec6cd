//! Reassignments while records are produced and brokers are killed.

use std::fs;
use std::time::Duration;

use synod_broker::demo::clients::Load;
use synod_client::admin::{ConfigChange, ConfigResource};
use synod_client::cluster::{Topic, TopicPartition};
use synod_client::history::Guarantee;
use synod_client::producer::ProducerConfig;

use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::chaos::scrape::until;

/// Records of 1,000 bytes before the first move: there is something to copy.
const RECORDS: u64 = 10_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn replicas_move_while_sources_and_adding_replicas_die() {
    let mut cluster = TestCluster::start(4).await;
    let partitions = cluster.create_on("moves", &[1, 2, 3]).await;
    let admin = cluster.admin().await;
    let mut workload = cluster.workload(&partitions);
    let pace = Some(Duration::from_micros(300));
    let load = Load { targets: vec![0], value_size: 1000, in_flight: 100, pace };
    let config = ProducerConfig::default().delivery_timeout(WAIT_TIMEOUT);
    workload.add_sender(Guarantee::Exact, config, load).await.expect("a sender");
    workload.add_reader().await.expect("a reader");
    let counters = workload.counters();
    until("enough is written", || counters.written() >= RECORDS).await;
    let partition = [TopicPartition::new("moves", 0)];
    // The leader, which feeds the adding replica; the adding replica itself; nobody, for one
    // replica less.
    for (target, dies) in
        [(&[4, 2, 3][..], Some(1)), (&[2, 4, 1], Some(1)), (&[4, 1], None), (&[3, 1, 2], Some(4))]
    {
        let results = admin.reassign(&partition, Some(target)).await.expect("an answer");
        assert!(results.values().all(Result::is_ok), "{results:?}");
        if let Some(node) = dies {
            cluster.kill(node);
            cluster.restart(node);
        }
        let is_there = |topic: &Topic| topic.partitions[0].replicas == target;
        cluster.wait_for(admin.cluster(), "moves", "its new replicas", is_there).await;
        while !admin.reassignments().await.expect("told").is_empty() {
            tokio::task::yield_now().await;
        }
        cluster.wait_whole(admin.cluster(), "moves").await;
        let written = counters.written();
        until("it goes on", || counters.written() > written).await;
    }
    cluster.judge(workload).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn another_replica_feeds_an_adding_replica_whose_source_stays_dead() {
    let mut cluster = TestCluster::start(4).await;
    let workload = cluster.load(&cluster.create_on("moves", &[1, 2, 3]).await).await;
    cluster.until("there is something to copy", |_| workload.counters().written() > 500);
    cluster.run("topic alter moves --set leader.replication.throttled.replicas=*");
    let (admin, rate) = (cluster.admin().await, "leader.replication.throttled.rate");
    let change = async |id, change| {
        admin.alter_config(&ConfigResource::Broker(id), &[change], false).await.expect("taken")
    };
    for id in 1..=3 {
        change(id, ConfigChange::Set(rate.into(), "10000".into())).await;
    }
    cluster.run("topic move moves --to 4,2,3");
    cluster.goes_on(&workload);
    assert!(
        cluster.run("cluster moves --dry-run").contains("moves-0"),
        "the senders' budgets hold"
    );
    cluster.kill(1);
    cluster.wait_lost("1");
    change(2, ConfigChange::Unset(rate.into())).await;
    change(3, ConfigChange::Unset(rate.into())).await;
    cluster.run("cluster moves --wait=60");
    cluster
        .wait_for(admin.cluster(), "moves", "its new replicas", |topic: &Topic| {
            topic.partitions[0].replicas == [4, 2, 3]
        })
        .await;
    cluster.run("cluster voter 1 --never --wait=60");
    assert_eq!(cluster.voters(), [2, 3, 4]);
    cluster.goes_on(&workload);
    cluster.judge(workload).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_drained_broker_gives_everything_away_and_gets_nothing_new() {
    let cluster = TestCluster::start(4).await;
    cluster.create(&[("before", 12)], 3).await;
    let admin = cluster.admin().await;
    let (drained, setting) = (ConfigResource::Broker(2), "synod.drained".to_owned());
    let change = [ConfigChange::Set(setting, "true".into())];
    admin.alter_config(&drained, &change, false).await.expect("taken");
    let is_empty = |topic: &Topic| topic.partitions.iter().all(|it| !it.replicas.contains(&2));
    cluster.wait_for(admin.cluster(), "before", "the way of its replicas", is_empty).await;
    let partitions = cluster.data_dir(2).join("partitions");
    let count = || fs::read_dir(&partitions).expect("partitions").count();
    until("its disk has the cluster's metadata only", || count() == 1).await;
    cluster.create(&[("after", 4)], 3).await;
    assert!(is_empty(&admin.topic("after").await.expect("the topic")));
    cluster.wait_whole(admin.cluster(), "before").await;
    cluster.run("cluster undrain 2 --wait=60");
    let has_share = |topic: &Topic| !is_empty(topic);
    cluster.wait_for(admin.cluster(), "before", "replicas that came back", has_share).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_broker_that_stays_away_is_replaced_and_comes_back_empty() {
    let delay = ["--set", "broker_replacement_delay=1s"];
    let mut cluster = TestCluster::start_with(4, &delay).await;
    cluster.create(&[("healed", 6)], 3).await;
    let admin = cluster.admin().await;
    cluster.kill(2);
    let is_gone = |topic: &Topic| topic.partitions.iter().all(|it| !it.replicas.contains(&2));
    cluster.wait_for(admin.cluster(), "healed", "copies elsewhere", is_gone).await;
    cluster.wait_whole(admin.cluster(), "healed").await;
    cluster.restart(2);
    let partitions = cluster.data_dir(2).join("partitions");
    let count = || fs::read_dir(&partitions).expect("partitions").count();
    until("its disk has the cluster's metadata only", || count() == 1).await;
    assert!(is_gone(&admin.topic("healed").await.expect("the topic")));
}
