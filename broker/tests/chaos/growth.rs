//! Clusters that grow, shrink and lose disks.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use synod_broker::demo::clients::{Load, Partitions};
use synod_broker::demo::workload::Workload;
use synod_client::admin::{ClusterOperation, ConfigChange, ConfigResource, ReplicaFault};
use synod_client::history::Guarantee;
use synod_client::producer::ProducerConfig;

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::scrape::metric;
use crate::support::broker::Broker;
use crate::support::cli;

impl TestCluster {
    /// Our client writes to each partition, and reads.
    pub(crate) async fn load(&self, partitions: &Partitions) -> Workload {
        let mut workload = self.workload(partitions);
        let (targets, pace) =
            ((0..partitions.names().count() as _).collect(), Some(Duration::from_millis(2)));
        let load = Load { targets, value_size: 1000, in_flight: 100, pace };
        let config = ProducerConfig::default().delivery_timeout(WAIT_TIMEOUT);
        workload.add_sender(Guarantee::Exact, config, load).await.expect("a sender");
        workload.add_reader().await.expect("a reader");
        workload
    }

    /// Waits until more is acknowledged than was in flight.
    pub(crate) fn goes_on(&mut self, workload: &Workload) {
        let written = workload.counters().written();
        self.until("writes go on", |_| workload.counters().written() > written + 200);
    }

    pub(super) fn write(&self, topic: &str, text: &str) -> bool {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, text).expect("written");
        self.attempt(&format!("produce {topic} --file {}", file.path().display())).0
    }

    pub(super) fn read(&self, topic: &str) -> String {
        self.attempt(&format!("consume {topic} -o beginning -e")).1
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn two_replicas_survive_the_loss_of_either_only_if_the_topic_accepts_one_disk() {
    let mut cluster = TestCluster::start(3).await;
    let partitions = cluster.create_on("pair", &[1, 2]).await;
    cluster.create_on("strict", &[1, 2]).await;
    let (admin, workload) = (cluster.admin().await, cluster.load(&partitions).await);
    let one = [ConfigChange::Set("min.insync.replicas".into(), "1".into())];
    admin.alter_config(&ConfigResource::Topic("pair".into()), &one, false).await.expect("set");
    for node in [1, 2] {
        cluster.goes_on(&workload);
        cluster.kill(node);
        cluster.goes_on(&workload);
        assert_eq!(admin.topic("pair").await.expect("told").partitions[0].replicas, [1, 2]);
        assert_eq!(admin.reassignments().await.expect("told"), []);
        if node == 1 {
            assert_eq!(admin.topic("strict").await.expect("told").partitions[0].leader, None);
        }
        cluster.restart(node);
        cluster.wait_whole(admin.cluster(), "pair").await;
    }
    cluster.judge(workload).await;
}

#[test]
#[ignore = "slow"]
fn one_broker_becomes_three_and_is_not_needed_any_more() {
    let mut first = Broker::start();
    cli::feed(&first, &["produce", "early"], b"one\ntwo\n");
    let [second, mut third] = [(); 2].map(|()| Broker::start_with(&["--join", first.peer()]));
    let run = |line: &str| {
        let output = cli::run(&second, &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    // On other ports.
    third.restart();
    run("topic move early --to 1,2,3 --wait=60");
    let _fourth = Broker::start_with(&["--join", third.peer(), "--node-id", "17"]);
    // A removal is refused while the only broker that could take the replica counts as lost.
    run("cluster health --wait=60");
    run("cluster remove 1 --wait=60");
    let (status, _, said) = first.wait();
    assert!(status.success() && said.contains("was removed"), "{status}: {said}");
    let again = Broker::try_start(first.data_dir(), &[]).expect_err("it is refused for ever");
    assert!(again.status.success() && again.stderr.contains("was removed"), "{again:?}");
    assert_eq!(run("consume early -o beginning -e"), "one\ntwo\n");
    run("topic create late");
    let held = cli::json(&run("cluster undrain 17 --dry-run --json"));
    assert_eq!((&held["replicas"], &held["voters"]), (&2.into(), &vec![2, 3, 17].into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_lost_majority_is_written_off_only_when_the_operator_agrees() {
    let mut cluster = TestCluster::start_with_tls(3).await;
    for (topic, replicas) in [("kept", &[1, 2, 3][..]), ("single", &[3])] {
        cluster.create_on(topic, replicas).await;
        assert!(cluster.write(topic, "a\nb\n"));
    }
    cluster.refused("cluster replace 3", "is still running");
    cluster.lose_disk(3);
    cluster.wait_lost("3");
    cluster.refused("cluster replace 3", "last copy of records of single-0");
    cluster.refused("cluster unsafe-recover 3", "all records");
    cluster.run("cluster unsafe-recover 3 --yes");
    cluster.restart(3);
    cluster.run("cluster moves --wait=60");
    assert!(cluster.write("single", "c\n"));
    assert_eq!(cluster.read("single"), "c\n");

    [1, 2].into_iter().for_each(|node| cluster.lose_disk(node));
    let hint = "with --data-dir DIR";
    cluster.until("no controller", |it| {
        it.attempt("cluster unsafe-recover 1,2 --timeout 1").2.contains(hint)
    });
    cluster.kill_all();
    cluster.refused("cluster unsafe-recover 1,2 --timeout 0.2", hint);
    let recover =
        |ids| format!("cluster unsafe-recover {ids} --data-dir {}", cluster.data_dir(3).display());
    cluster.refused(&recover("3"), "which is listed as lost");
    cluster.refused(&recover("1,2"), "from offset 2 on");
    cluster.run(&recover("1,2 --yes"));
    cluster.start_all(WAIT_TIMEOUT).expect("they start");
    cluster.run("cluster moves --wait=60");
    cluster.until("all vote", |it| it.voters() == [1, 2, 3]);
    cluster.run("cluster health --wait=60");
    assert!(cluster.write("kept", "c\n"));
    assert_eq!(cluster.read("kept"), "a\nb\nc\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_broker_is_not_replaced_while_the_other_copies_are_corrupt() {
    let mut cluster = TestCluster::start(3).await;
    cluster.create_on("kept", &[3, 1, 2]).await;
    assert!(cluster.write("kept", "a\nb\n"));
    for node in [1, 2] {
        let end = |it: &TestCluster| metric(it, node, "synod_partition_log_end_offset", "kept");
        cluster.until("it has the records", |it| end(it) == 2);
    }
    // The leader goes last: nobody could tell what these two had accepted from a later one.
    for node in [1, 2] {
        assert!(cluster.stop(node, WAIT_TIMEOUT).is_some_and(|status| status.success()));
        let all = cluster.ask(&format!("log list {}", cluster.data_dir(node).display()));
        let kept = all.as_array().into_iter().flatten().find(|it| it["partition"] == "kept-0");
        let directory = kept.and_then(|it| it["directory"].as_str()).expect("a directory");
        fs::remove_dir_all(directory).expect("removed");
    }
    cluster.kill(3);
    [1, 2].into_iter().for_each(|node| cluster.start(node).expect("it starts"));
    cluster.wait_lost("3");
    let admin = cluster.admin().await;
    let is_corrupt = async |node| {
        let replicas = admin.replicas(node).await.unwrap_or_default();
        replicas.iter().any(|(_, it)| it.trouble == Some(ReplicaFault::Damaged))
    };
    let noticed = async { while !(is_corrupt(1).await && is_corrupt(2).await) {} };
    tokio::time::timeout(WAIT_TIMEOUT, noticed).await.expect("both know of their corruption");
    for line in ["cluster replace 3 --dry-run", "cluster replace 3"] {
        cluster.refused(line, "so broker 3 may have its last intact copy");
    }
    let replaced = admin.operate(&ClusterOperation::Replace(3), false).await;
    let error = replaced.expect_err("the controller rejects it for every client").to_string();
    assert!(error.contains("kept-0 is corrupt or offline on broker"), "{error}");
    cluster.restart(3);
    cluster.run("cluster health --wait=60");
    assert_eq!(cluster.read("kept"), "a\nb\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn drain_or_remove_that_cannot_complete_changes_nothing() {
    let cluster = TestCluster::start(4).await;
    cluster.create_on("everywhere", &[1, 2, 3, 4]).await;
    cluster.create_on("movable", &[4]).await;
    for line in ["cluster drain 4", "cluster drain 4 --wait=60", "cluster remove 4"] {
        cluster.refused(line, "add a broker, or lower the replication factor");
        assert_eq!(cluster.ask("cluster moves"), serde_json::json!([]), "{line}");
    }
    let movable = cluster.admin().await.topic("movable").await.expect("the topic");
    assert_eq!(movable.partitions[0].replicas, [4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn waiting_drain_goes_on_after_a_timeout_and_ends_when_it_cannot_complete() {
    let mut cluster = TestCluster::start(3).await;
    cluster.create_on("offline", &[3]).await;
    cluster.kill(3);
    cluster.wait_lost("3");
    let is_drained = |it: &mut TestCluster| it.ask("cluster brokers")[2]["drained"] == true;
    cluster.refused("cluster drain 3 --wait=0.1", "to cancel it, run synod cluster undrain 3");
    assert!(is_drained(&mut cluster));
    cluster.run("cluster undrain 3");

    let args = ["cluster", "drain", "3", "--wait=60"];
    let mut command = cli::command_at(&cluster.bootstrap().join(","), &args);
    let drain = command.stderr(Stdio::piped()).spawn().expect("it runs");
    cluster.until("the drain has begun", is_drained);
    cluster.run("cluster drain 1");
    cluster.run("cluster drain 2");
    let output = drain.wait_with_output().expect("it ends");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("no longer drained"), "{error}");
    assert!(!is_drained(&mut cluster));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_removal_that_is_interrupted_goes_on_and_can_be_asked_for_again() {
    let mut cluster = TestCluster::start_with(4, &["--set=auto_rebalance=false"]).await;
    cluster.create_on("kept", &[1, 2, 3]).await;
    let text = format!("{}\n", "x".repeat(1_000)).repeat(8_000);
    assert!(cluster.write("kept", &text));
    let admin = cluster.admin().await;
    let alter = async |it, change| admin.alter_config(&it, &[change], false).await.expect("set");
    let all = ConfigChange::Set("follower.replication.throttled.replicas".into(), "*".into());
    alter(ConfigResource::Topic("kept".into()), all).await;
    let rate = "follower.replication.throttled.rate";
    alter(ConfigResource::Broker(4), ConfigChange::Set(rate.into(), "1000".into())).await;

    let mut command = cli::command_at(&cluster.bootstrap().join(","), &["cluster", "remove", "1"]);
    let mut removal = command.spawn().expect("it runs");
    cluster.until("it moves", |it| it.attempt("cluster moves").1.contains("kept-0"));
    removal.kill().expect("killed");
    assert_eq!(removal.wait().expect("it ends").code(), None, "it was not through");
    alter(ConfigResource::Broker(4), ConfigChange::Unset(rate.into())).await;
    cluster.run("cluster moves --wait=60");
    assert!(!admin.topic("kept").await.expect("told").partitions[0].replicas.contains(&1));
    cluster.run("cluster remove 1");
    cluster.until("it ends", |it| !it.is_running(1));
    assert!(cluster.read("kept") == text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_metadata_log_that_is_missing_or_corrupt_comes_back_from_the_others() {
    let mut cluster = TestCluster::start(3).await;
    cluster.create_on("kept", &[1, 2, 3]).await;
    cluster.create_on("single", &[3]).await;
    assert!(cluster.write("single", "a\nb\n"));
    let log = cluster.data_dir(3).join("partitions/00000000000000000000000000000001-0");
    let corrupt = |log: &Path| {
        let mut files = fs::read_dir(log).expect("a log").map(|it| it.expect("a file").path());
        let segment = files.find(|it| it.extension().is_some_and(|it| it == "log"));
        let file = fs::File::options().write(true).open(segment.expect("a segment"));
        file.and_then(|it| it.write_all_at(b"broken", 100)).expect("written");
    };
    for harm in [corrupt, |log: &Path| fs::remove_dir_all(log).expect("removed")] {
        assert!(cluster.stop(3, WAIT_TIMEOUT).is_some_and(|status| status.success()));
        harm(&log);
        cluster.restart(3);
        cluster.run("cluster health --wait=60");
        assert_eq!(cluster.read("single"), "a\nb\n");
    }
    // It votes again.
    cluster.kill(1);
    cluster.until("the others decide", |it| it.attempt("topic delete kept").0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn many_brokers_have_five_voters_and_replace_one_that_dies() {
    let count = super::variable("TEST_CHAOS_BROKERS", 9) as u32;
    let args = ["--shards=1", "--set=broker_replacement_delay=3s", "--set=storage.wal_size=0"];
    let mut cluster = TestCluster::start_with(8, &args).await;
    let partitions = cluster.create(&[("spread", 2 * count as i32)], 3).await;
    let workload = cluster.load(&partitions).await;
    while cluster.join() < count {}
    cluster.run("cluster moves --wait=120");
    let held = |it: &TestCluster, id| {
        it.ask(&format!("cluster undrain {id} --dry-run"))["replicas"].as_u64()
    };
    cluster.until("the last has its share", |it| held(it, count) >= Some(4));
    let dead = cluster.wait_all_there(cluster.admin().await.cluster()).await;
    cluster.kill(dead);
    cluster.until("it is replaced", |it| {
        let voters = it.voters();
        voters.len() == 5 && !voters.contains(&dead.into()) && held(it, dead) == Some(0)
    });
    cluster.goes_on(&workload);
    cluster.judge(workload).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn new_jobs_and_scheduled_records_are_delivered_after_their_logs_were_lost() {
    let args = ["--set=auto_rebalance=false", "--set=groups.offsets_partitions=1"];
    let mut cluster = TestCluster::start_with(3, &args).await;
    for (topic, replicas) in [("due", &[1, 2][..]), ("later", &[3]), ("jobs", &[3])] {
        cluster.create_on(topic, replicas).await;
    }
    let cli = crate::mirror::Cli(cluster.kafka(1).to_string());
    cli.run("topic alter later --set schedule.target=due");
    cli.run("queue create jobs");
    let deliver = |lines: &str, count| {
        for topic in ["jobs", "later"] {
            cli.feed(&format!("produce {topic}"), lines);
        }
        assert_eq!(cli.run(&format!("queue work jobs --count {count} -- awk 1")), lines);
        cli.until("consume due --exit", lines)
    };
    deliver("a\nb\n", 2);
    cluster.lose_disk(3);
    cluster.wait_lost("3");
    cluster.run("cluster unsafe-recover 3 --yes");
    cluster.restart(3);
    assert_eq!(deliver("c\nd\ne\n", 3), "a\nb\nc\nd\ne\n");
}
