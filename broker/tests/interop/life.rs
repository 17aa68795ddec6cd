//! Cluster lifecycle (growth, repair, shrinking, upgrade) under load from Java, librdkafka and
//! Synod's client. With `--nocapture` it prints a transcript of the commands.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use synod_broker::demo::workload::Workload;
use synod_client::admin::{ConfigChange, ConfigResource};
use synod_client::history::{Guarantee, History, Outcome};
use synod_wire::ErrorCode;
use synod_wire::messages::add_raft_voter::AddRaftVoterRequest;

use super::client::Client;
use super::tools::{run_on, step};
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};

/// The last commit of the version before this one.
const PREVIOUS: &str = "a290637d";

const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";
const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const CLUSTER: &str = "org.apache.kafka.tools.ClusterTool";
const ELECTION: &str = "org.apache.kafka.tools.LeaderElectionCommand";
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "interop"]
async fn a_cluster_grows_heals_and_shrinks_under_load() {
    live(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: builds the previous version, which takes minutes"]
async fn the_same_after_an_upgrade_there_and_back_and_there() {
    live(Some(build_previous())).await;
}

pub(crate) fn build_previous() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let script = format!(
        "mkdir -p target/{PREVIOUS} && git archive {PREVIOUS} | tar x -C target/{PREVIOUS} && \
         cd target/{PREVIOUS} && cargo build --locked --target-dir target"
    );
    let binary = root.join(format!("target/{PREVIOUS}/target/debug/synod"));
    let build = || Command::new("sh").args(["-c", &script]).current_dir(&root).status();
    assert!(binary.exists() || build().expect("a shell").success());
    binary
}

async fn live(previous: Option<PathBuf>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = TestCluster::prepare(directory.path(), 3, &[]).await;
    previous.iter().for_each(|binary| cluster.set_binary(binary));
    cluster.start_all(WAIT_TIMEOUT).expect("they start");
    cluster.create(&[("java", 1), ("rdkafka", 1)], 3).await;
    let running = tempfile::NamedTempFile::new().expect("a file");
    let others = [(Client::Java, "java"), (Client::Confluent, "rdkafka")].map(|(client, topic)| {
        let mut job = json!({ "do": "endure", "topic": topic, "count": i32::MAX, "pace_ms": 10 });
        job["running"] = json!(running.path());
        let begun = client.begin(&cluster.bootstrap().join(","), job);
        cluster.until("it writes", |it| {
            it.attempt(&format!("consume {topic} -o beginning -e -c 1")).1 == "0\n"
        });
        (topic, begun)
    });
    let workload = cluster.load(&cluster.create(&[("orders", 3)], 3).await).await;
    if let Some(previous) = &previous {
        upgrade(&mut cluster, previous);
    }
    grow_and_heal(&mut cluster, &workload).await;
    cluster.goes_on(&workload);
    drop(running);
    for (topic, other) in others {
        let told = other.join().expect("the client has read all that it wrote");
        judge(&cluster, topic, &told);
        for (offset, pair) in told["seen"].as_array().expect("a list").iter().enumerate() {
            assert_eq!(*pair, json!([offset, offset.to_string()]));
        }
    }
    cluster.judge(workload).await;
}

/// Has the checker judge what another library was told and has read, and what is there in the end.
fn judge(cluster: &TestCluster, topic: &str, told: &Value) {
    let mut history = History::new([format!("{topic}-0")]);
    let mut sender = history.sender(Guarantee::Exact);
    let mut values = Vec::new();
    for offset in told["acked"].as_array().expect("a list") {
        let (value, offset) = (sender.invoke(0), offset.as_i64().filter(|it| *it >= 0));
        sender.settle(value, Outcome::Written { offset });
        values.push(value);
    }
    history.add_sender(sender);
    let (is_read, lines, error) =
        cluster.attempt(&format!("consume {topic} -o beginning -e --json"));
    assert!(is_read, "{error}");
    let records = lines.lines().map(crate::support::cli::json);
    let at_last: Value = records.map(|it| json!([it["offset"], it["value"]])).collect();
    for seen in [&told["seen"], &at_last] {
        let mut reader = history.reader();
        reader.starts_at(0, 0);
        for pair in seen.as_array().expect("a list") {
            let number = pair[1].as_str().and_then(|it| it.parse::<usize>().ok());
            let value = number.and_then(|number| values.get(number).copied());
            reader.read(0, pair[0].as_i64().expect("an offset"), value);
        }
        history.add_reader(reader);
    }
    let report = history.check();
    println!("{topic}: {report}");
    assert!(report.is_clean() && report.written > 0, "{topic}: {report}");
}

fn upgrade(cluster: &mut TestCluster, previous: &Path) {
    let newer = Path::new(env!("CARGO_BIN_EXE_synod"));
    for (binary, name) in [(newer, "newer"), (previous, "older"), (newer, "newer")] {
        cluster.set_binary(binary);
        cluster.roll();
        println!("# one broker after the other was restarted with the {name} binary");
    }
    cluster.run("cluster upgrade");
    cluster.kill(3);
    cluster.set_binary(previous);
    cluster.start(3).expect("it starts");
    cluster.wait_ready(3, WAIT_TIMEOUT).expect_err("there is no way back now");
    cluster.set_binary(newer);
    cluster.restart(3);
}

async fn grow_and_heal(cluster: &mut TestCluster, workload: &Workload) {
    cluster.until("there is something to copy", |_| workload.counters().written() > 1_500);
    assert_eq!([cluster.join(), cluster.join()], [4, 5]);
    cluster.run("cluster moves --wait=60");
    assert_eq!(cluster.ask("cluster drain 1 --dry-run")["dry_run"], true);
    cluster.run("cluster drain 1 --wait=60");
    cluster.until("others vote", |it| !it.voters().contains(&1));
    cluster.run("topic move orders -p 0 --to 3,4,2 --wait=60");

    // So slow that the copy is sure to be in progress when its brokers die.
    let admin = cluster.admin().await;
    let limit = async |change| {
        admin.alter_config(&ConfigResource::Broker(2), &[change], false).await.expect("set")
    };
    let throttled =
        [ConfigChange::Set("follower.replication.throttled.replicas".into(), "*".into())];
    admin
        .alter_config(&ConfigResource::Topic("orders".into()), &throttled, false)
        .await
        .expect("set");
    limit(ConfigChange::Set("follower.replication.throttled.rate".into(), "10000".into())).await;
    cluster.lose_disk(2);
    cluster.start(2).expect("it starts");
    cluster.until("it is told what to do", |it| it.log_tail(2).contains("synod cluster replace 2"));
    cluster.wait_lost("2");
    cluster.run("cluster replace 2");
    cluster.wait_ready(2, WAIT_TIMEOUT).expect("it is admitted");
    let copied = async || {
        let replicas = admin.log_dirs(2).await.into_iter().flatten().flat_map(|it| it.replicas);
        replicas.filter(|it| &*it.partition.topic == "orders").map(|it| it.size).sum::<u64>()
    };
    for (node, part) in [(4, "a source"), (2, "the target")] {
        let before = copied().await;
        let grows = async { while copied().await <= before {} };
        tokio::time::timeout(WAIT_TIMEOUT, grows).await.expect("it copies");
        cluster.kill(node);
        cluster.restart(node);
        println!("# broker {node}, {part}, was killed and started");
    }
    assert!(cluster.run("cluster moves").contains("orders-0"), "the throttle holds");
    limit(ConfigChange::Unset("follower.replication.throttled.rate".into())).await;
    cluster.run("cluster moves --wait=60");

    cluster.run("cluster maintenance 3 --wait=60");
    assert_eq!(cluster.ask("cluster maintenance 3")["leaderships"], 0);
    cluster.refused("cluster maintenance 4", "Broker 3 is in maintenance");
    cluster.run("cluster maintenance 3 --end");
    cluster.run("cluster remove 1");
    cluster.until("it ends", |it| !it.is_running(1));
    cluster.run("cluster rebalance --wait=60");
    cluster.run("cluster health --wait=60");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "interop"]
async fn kafkas_tools_see_and_change_the_cluster() {
    let mut cluster = TestCluster::start_with(3, &["--set=auto_rebalance=false"]).await;
    cluster.create(&[("paged", 5)], 3).await;
    cluster.join();
    let (bootstrap, node_identity) =
        (cluster.kafka(1).to_string(), cluster.data_dir(3).join("enrolment"));
    let node_identity = std::fs::read_to_string(node_identity).expect("text");
    let directory =
        node_identity.lines().find_map(|it| it.strip_prefix("directory ")).expect("an id");
    let remove =
        format!("remove-controller --controller-id 3 --controller-directory-id={directory}");
    let unregister = |id| step(CLUSTER, &format!("--id {id}")).under("unregister");
    run_on(
        &bootstrap,
        &[
            step(FEATURES, "describe").shows("synod.version").shows("FinalizedVersionLevel: 10"),
            step(FEATURES, "upgrade --feature synod.version=10").shows("was upgraded to 10"),
            step(FEATURES, "upgrade --feature synod.version=11")
                .fails()
                .shows("supports only cluster version 10"),
            step(FEATURES, "downgrade --feature synod.version=4")
                .fails()
                .shows("cannot be lowered"),
            step(TOPICS, "--describe --topic paged --partition-size-limit-per-response 2")
                .shows("Partition: 4"),
            step(ELECTION, "--election-type preferred --all-topic-partitions"),
            step(QUORUM, "describe --replication").shows("Observer").shows(directory),
            step(QUORUM, &remove).shows("Removed"),
            step(QUORUM, &remove).fails().shows("is not a voter"),
            unregister(9).fails().shows("registered"),
            unregister(3).fails().shows("has 5 replicas"),
        ],
    );
    assert_eq!(cluster.voters(), [1, 2, 4]);
    cluster.run("cluster drain 4 --wait=60");
    let voter_directory_id = directory.parse().expect("an id");
    let add = AddRaftVoterRequest { voter_id: 3, voter_directory_id, ..Default::default() };
    let broker = cluster.admin().await.cluster().broker(1).await.expect("a broker");
    for code in [ErrorCode::NONE, ErrorCode::DUPLICATE_VOTER] {
        assert_eq!(broker.send(&add).await.expect("an answer").error_code, code);
    }
    cluster.kill(4);
    run_on(&bootstrap, &[unregister(4).shows("no longer registered")]);
}
