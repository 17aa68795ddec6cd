//! A broker with a full disk. The others keep working, and it catches up once space is free.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use synod_client::admin::{Admin, NewTopic};
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{
    Acknowledgement, AcknowledgementMode, Consumer, ConsumerConfig, ShareConfig, ShareConsumer,
    Start,
};
use synod_client::producer::{
    Producer, ProducerConfig, ProducerRecord, TransactionError, TransactionalProducer,
};
use synod_client::{ClientConfig, Cluster, Connection};
use synod_wire::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use synod_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use synod_wire::schedule::{DELAY, TARGET};
use synod_wire::{ErrorCode, Str};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::chaos::scrape::{has_said, readiness, says, until};
use crate::mirror::Cli;
use crate::registry::{self, Registry};
use crate::support::broker::Broker;
use crate::support::cli::{command, printed};
use crate::support::queues::start_offset;
use crate::support::wire::{self, new_topic_request};

/// Size of the file system in bytes: enough for a broker that holds no records.
const SIZE: usize = 64 << 20;

/// Partitions of a topic: its records take a good part of what is prepared of the metadata log.
const PARTITIONS: i32 = 200;

/// So many topics surely outgrow that.
const TOPIC_LIMIT: usize = 50;

/// The pause between two attempts or looks.
const PAUSE: Duration = Duration::from_millis(50);

/// A small file system in memory; unmounted when dropped.
#[derive(Debug)]
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(path: PathBuf) -> SmallDisk {
        SmallDisk::mount_sized(path, SIZE)
    }

    pub(crate) fn mount_sized(path: PathBuf, size: usize) -> SmallDisk {
        fs::create_dir_all(&path).expect("a mount point");
        let size = format!("size={size}");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&path));
        SmallDisk(path)
    }

    /// Takes all space that is left.
    fn fill(&self) {
        let mut file = File::create(self.ballast()).expect("a file");
        for size in [1 << 16, 1 << 12, 1] {
            while file.write_all(&vec![1; size]).is_ok() {}
        }
    }

    fn empty(&self) {
        fs::remove_file(self.ballast()).expect("removed");
    }

    fn ballast(&self) -> PathBuf {
        self.0.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        run(Command::new("umount").arg(&self.0));
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors} (is this root?)");
}

/// Creates a topic whose partitions lie on these brokers only, whoever has to be asked.
async fn create_on(admin: &Admin, name: &str, replicas: [u32; 2]) {
    let ids = replicas.map(|node| node as i32).to_vec();
    let assignments = (0..PARTITIONS).map(|partition_index| CreatableReplicaAssignment {
        partition_index,
        broker_ids: ids.clone(),
    });
    let topic = CreatableTopic {
        name: Str::from(name),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..Default::default()
    };
    let timeout_ms = WAIT_TIMEOUT.as_millis() as i32;
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let broker = admin.cluster().any_broker().await.expect("a broker");
        let answer = broker.send(&request).await;
        let code = answer.as_ref().ok().and_then(|it| Some(it.topics.first()?.error_code));
        // The controller may be the one without space at first, or end before it answers.
        if matches!(code, Some(ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)) {
            return;
        }
        assert!(Instant::now() < deadline, "{name}: {answer:?}");
        sleep(PAUSE).await;
    }
}

/// What one broker by itself knows of a topic.
async fn knows(cluster: &TestCluster, node: u32, topic: &str) -> bool {
    let config = ClientConfig::new([cluster.kafka(node).to_string()]).client_id("asks-one");
    let connection = Connection::open(&cluster.kafka(node).to_string(), &config).await;
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(Str::from(topic)),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let response: MetadataResponse =
        connection.expect("a connection").send(&request).await.expect("an answer");
    response.topics.first().is_some_and(|topic| topic.error_code == ErrorCode::NONE)
}

async fn endure(controls: bool) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let place = |node| directory.path().join(format!("brokers/broker-{node}"));
    let disks: Vec<SmallDisk> = (1..=3).map(|node| SmallDisk::mount(place(node))).collect();
    let mut cluster = TestCluster::start_in(directory.path(), 3, &[]).await;
    let admin = cluster.admin().await;
    let controller = cluster.wait_all_there(admin.cluster()).await;
    let full = if controls { controller } else { 1 + controller % 3 };
    let others = [1 + full % 3, 1 + (full + 1) % 3];
    let disk = &disks[full as usize - 1];
    disk.fill();
    let stopped = ["it is offline until the broker reopens it", "ResourceExhausted"];
    let mut count = 0;
    while !has_said(&cluster, full, &stopped) {
        assert!(count < TOPIC_LIMIT, "{count} topics still fit");
        create_on(&admin, &format!("topic-{count}"), others).await;
        count += 1;
    }
    // The other two decide without it.
    create_on(&admin, "last", others).await;
    assert!(knows(&cluster, others[0], "last").await || knows(&cluster, others[1], "last").await);
    assert!(!knows(&cluster, full, "last").await, "it cannot have heard of it");
    // It passes requests on, and reports their results although it cannot apply them.
    let mut connection = wire::Connection::open(&cluster.kafka(full).to_string());
    let mut request = new_topic_request("topic-0", 1, &[]);
    request.validate_only = true;
    let code = connection.call(7, &request).topics[0].error_code;
    assert_eq!(code, ErrorCode::TOPIC_ALREADY_EXISTS.code());
    disk.empty();
    says(&cluster, full, &["reopened the metadata log"]).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !knows(&cluster, full, "last").await {
        assert!(Instant::now() < deadline, "broker {full} does not follow");
        sleep(PAUSE).await;
    }
    assert!(cluster.nodes().all(|node| cluster.is_running(node)), "without a restart");
    // Its vote counts again: with one other alone the group decides.
    cluster.kill(others[0]);
    create_on(&admin, "with-it", [full, others[1]]).await;
    // The brokers end before their file systems do.
    drop(cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn a_follower_without_space_follows_again_when_there_is_some() {
    endure(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn a_controller_without_space_is_replaced() {
    endure(true).await;
}

#[test]
#[ignore = "root: mounts small file systems"]
fn a_topic_for_which_there_is_no_space_is_refused_as_a_storage_error() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(directory.path().join("disk"));
    let broker = Broker::start_in(&disk.0.join("data"));
    let mut connection = wire::Connection::open(broker.kafka());
    let mut create = |name: &str, partitions| {
        let mut answer = connection.call(7, &new_topic_request(name, partitions, &[]));
        answer.topics.remove(0).error_code
    };
    disk.fill();
    // The first ones fit into what is prepared of the metadata log.
    let mut codes = (0..TOPIC_LIMIT).map(|count| create(&format!("topic-{count}"), PARTITIONS));
    assert_eq!(codes.find(|code| *code != 0), Some(ErrorCode::KAFKA_STORAGE_ERROR.code()));
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let wait_for = |words: &str| {
        while !readiness(broker.http()).contains(words) {
            assert!(Instant::now() < deadline, "{}", readiness(broker.http()));
            std::thread::sleep(PAUSE);
        }
    };
    wait_for("__cluster_metadata");
    disk.empty();
    // Before the next write to the metadata log.
    wait_for("200 OK");
    while create("with-space", 1) != 0 {
        assert!(Instant::now() < deadline, "{}", broker.stderr());
    }
    drop(broker);
}

#[test]
#[ignore = "root: mounts small file systems"]
fn keys_for_which_there_is_no_space_are_refused_in_etcds_words_until_there_is() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(directory.path().join("disk"));
    let broker = Broker::start_in_with(&disk.0.join("data"), &["--kv-listen=127.0.0.1:0"]);
    let value = "v".repeat(100_000);
    let put = |key: usize| {
        let output = command(&broker, &["kv", "put", &key.to_string(), &value]).output();
        Some(output.expect("it runs")).filter(|it| !it.status.success()).map(|it| it.stderr)
    };
    assert_eq!(put(0), None);
    disk.fill();
    let (count, refusal) = (1..1000).find_map(|key| Some((key, put(key)?))).expect("a refusal");
    assert_eq!(String::from_utf8_lossy(&refusal), "synod: database space exceeded\n");
    disk.empty();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while put(count).is_some() {
        assert!(Instant::now() < deadline, "{}", broker.stderr());
    }
    let keys = printed(&broker, &["kv", "get", "--prefix", "", "--keys-only"]);
    assert_eq!(keys.lines().count(), count + 1);
    drop(broker);
}

#[test]
#[ignore = "root: mounts small file systems"]
fn registry_without_space_rejects_new_schemas_and_still_resolves_its_ids() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(directory.path().join("disk"));
    let broker = Broker::start_in_with(&disk.0.join("data"), &registry::ARGS);
    let registry = Registry::at(broker.registry());
    let padding = "x".repeat(100_000);
    let text = |size| format!(r#"{{"type":"fixed","name":"F","doc":"{padding}","size":{size}}}"#);
    let register = |size: usize| {
        registry.call(&format!("POST /subjects/s{size}/versions"), &json!({"schema": text(size)}))
    };
    assert_eq!(register(1)["id"], 1);
    disk.fill();
    let mut responses = (2..1000).map(|size| (size, register(size)));
    let (size, failure) = responses.find(|(_, body)| body["id"].is_null()).expect("a failure");
    assert!(failure["message"].to_string().contains("is full: free some space"), "{failure}");
    assert_eq!(registry.get("/schemas/ids/1")["schema"], text(1));
    disk.empty();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while register(size)["id"].is_null() {
        assert!(Instant::now() < deadline, "{}", broker.stderr());
    }
    for id in 1..=size {
        assert!(registry.get(&format!("/schemas/ids/{id}"))["schema"] == text(id), "the id {id}");
    }
    drop(broker);
}

/// Commits one transaction after the other, the last one after it is told to end. Returns what was
/// committed.
async fn commit(cluster: Cluster, ends: watch::Receiver<bool>) -> Vec<String> {
    let producer = TransactionalProducer::new(cluster, "tx", ProducerConfig::default()).await;
    let mut producer = producer.expect("a producer");
    let mut committed = Vec::new();
    for number in 0.. {
        let is_last = *ends.borrow();
        let value = format!("{number:060000}");
        let transaction = producer.begin().await.expect("it goes on");
        transaction.send(ProducerRecord::new("t").value(value.clone())).await.ok();
        match transaction.commit().await {
            Ok(()) if is_last => return [committed, vec![value]].concat(),
            Ok(()) => committed.push(value),
            Err(error) => assert!(matches!(error, TransactionError::Aborted(_)), "{error}"),
        }
    }
    unreachable!("numbers do not end")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn transactions_wait_for_space_and_are_whole() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(directory.path().join("disk"));
    let broker = Broker::start_in(&disk.0.join("data"));
    let cluster = Cluster::connect(ClientConfig::new([broker.kafka()])).await.expect("it answers");
    let admin = Admin::new(cluster.clone());
    admin.create_topic(NewTopic::new("t")).await.expect("created");
    let (end, ends) = watch::channel(false);
    let committing = tokio::spawn(commit(cluster.clone(), ends));
    disk.fill();
    until("a full disk is noticed", || broker.stderr().contains("No space left")).await;
    disk.empty();
    end.send(true).expect("it goes on");
    let committed = committing.await.expect("it ends well");
    let mut reader = Consumer::new(cluster, ConsumerConfig::default()).expect("a consumer");
    let partition = TopicPartition::new("t", 0);
    reader.assign([(partition, Start::Beginning)]).await.expect("assigned");
    for value in committed {
        let record = tokio::time::timeout(WAIT_TIMEOUT, reader.next()).await.expect("in time");
        assert_eq!(record.expect("a record").value.as_deref(), Some(value.as_bytes()));
    }
    drop(broker);
}

/// Polls once, accepts the even jobs and rejects the odd ones. Notes for each job whether that was
/// confirmed. If it was not, it may still have been stored.
async fn work(worker: &ShareConsumer, jobs: &mut BTreeMap<usize, bool>) {
    for job in worker.poll(PAUSE).await.unwrap_or_default() {
        let number = number_of(job.value.as_deref());
        let verdict = [Acknowledgement::Accept, Acknowledgement::Reject][number % 2];
        assert_ne!(jobs.insert(number, false), Some(true), "job {number} is delivered again");
        jobs.insert(number, worker.acknowledge(&job, verdict).await.is_ok());
    }
}

fn number_of(value: Option<&[u8]>) -> usize {
    String::from_utf8_lossy(value.expect("a value")).parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn scheduled_jobs_and_dead_letters_wait_for_space_and_none_is_lost() {
    const JOBS: usize = 100;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(directory.path().join("disk"));
    let broker = Broker::start_in(&disk.0.join("data"));
    let mut connection = wire::Connection::open(broker.kafka());
    wire::create_topic(&mut connection, "jobs", 1, &[]);
    wire::create_topic(&mut connection, "later", 1, &[(TARGET, "jobs")]);
    printed(&broker, &["queue", "create", "workers", "--topic", "jobs"]);
    let cluster = Cluster::connect(ClientConfig::new([broker.kafka()])).await.expect("a cluster");
    let config = ShareConfig::new("workers").acknowledgement_mode(AcknowledgementMode::Explicit);
    let worker = ShareConsumer::new(cluster.clone(), config).expect("a share consumer");
    worker.subscribe(["jobs"]);
    let producer = Producer::new(cluster.clone(), ProducerConfig::default()).expect("a producer");
    let (mut jobs, deadline) = (BTreeMap::new(), Instant::now() + 2 * WAIT_TIMEOUT);
    for number in 0..JOBS {
        let delay = if number < JOBS / 2 { "0s" } else { "1s" };
        let job = ProducerRecord::new("later").value(format!("{number:060000}"));
        producer.write(job.header(DELAY, Some(delay.into()))).await.expect("a scheduled job");
        // The group exists before the disk is full, and all dead letters are written afterwards.
        while jobs.is_empty() {
            assert!(Instant::now() < deadline, "{}", broker.stderr());
            work(&worker, &mut jobs).await;
        }
    }
    disk.fill();
    let working = async {
        while Instant::now() < deadline {
            work(&worker, &mut jobs).await;
        }
    };
    let (admin, partition) = (Admin::new(cluster), TopicPartition::new("jobs", 0));
    let finished = async {
        until("a full disk is noticed", || broker.stderr().contains("No space left")).await;
        disk.empty();
        while start_offset(&admin, "workers", &partition).await < Some(JOBS as i64) {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = working => panic!("the jobs are never finished: {}", broker.stderr()),
        () = finished => {}
    }
    let mut read = |topic| -> Vec<usize> {
        let records = wire::read_partition(&mut connection, topic, 0, 0);
        let mut numbers: Vec<_> = records.iter().map(|it| number_of(it.value.as_deref())).collect();
        numbers.sort_unstable();
        numbers
    };
    assert_eq!(read("jobs"), Vec::from_iter(0..JOBS), "each is scheduled exactly once");
    let mut dead = read("dlq.workers");
    dead.dedup();
    assert_eq!(dead, Vec::from_iter((1..JOBS).step_by(2)));
    assert!(jobs.into_keys().eq(0..JOBS), "each job reaches the worker");
    drop(broker);
}

#[test]
#[ignore = "root: mounts a small tmpfs"]
fn a_mirror_waits_for_space_and_skips_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(directory.path().join("disk"));
    let (source, target) = (Broker::start(), Broker::start_in(&disk.0.join("data")));
    let [old, new] = [&source, &target].map(|it| Cli(it.kafka().into()));
    old.run("topic create t");
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    disk.fill();
    old.feed("produce t", &format!("{:60000}\n", "x").repeat(200));
    new.until("mirror status", "problem: t-0");
    disk.empty();
    new.catch_up();
    assert!(new.run("mirror verify old").contains("compared 200 records"));
}
