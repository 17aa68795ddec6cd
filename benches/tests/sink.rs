//! Tests that a producer can use the sink as a broker and receives the offsets of its records.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::{ClientConfig, Cluster};

struct Sink {
    process: Child,
    address: String,
}

impl Sink {
    fn start(arguments: &[&str]) -> Sink {
        Sink::start_with_stderr(arguments, Stdio::inherit())
    }

    fn start_with_stderr(arguments: &[&str], stderr: Stdio) -> Sink {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod-ceiling"));
        command.args(["sink", "--partitions", "3"]).args(arguments).stdout(Stdio::piped());
        let mut process = command.stderr(stderr).spawn().expect("the binary can be started");
        let mut line = String::new();
        let output = process.stdout.take().expect("piped");
        BufReader::new(output).read_line(&mut line).expect("a line");
        let address = line.trim().rsplit(' ').next().expect("an address").to_owned();
        Sink { process, address }
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test]
async fn a_producer_takes_the_sink_for_a_broker() {
    let sink = Sink::start(&[]);
    let cluster = Cluster::connect(ClientConfig::new([&*sink.address])).await.expect("connected");
    let producer = Producer::new(cluster, ProducerConfig::default()).expect("valid settings");
    for number in 0..12 {
        let record = ProducerRecord::new("any").partition(number % 3).value("kept by nobody");
        let written = producer.send(record).await.expect("taken").await.expect("acknowledged");
        assert_eq!((written.partition, written.offset), (number % 3, Some(i64::from(number / 3))));
    }
}

#[tokio::test]
async fn a_majority_of_replicas_has_a_record_in_its_file_before_the_response() {
    let layouts = [("partitions", "2"), ("wal", "wal"), ("shared", "shared")];
    for (layout, file) in layouts {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().to_str().expect("UTF-8");
        let sink = Sink::start(&["--store", layout, "--replicas", "3", "--dir", path]);
        let cluster =
            Cluster::connect(ClientConfig::new([&*sink.address])).await.expect("connected");
        let producer = Producer::new(cluster, ProducerConfig::default()).expect("valid settings");
        let record = ProducerRecord::new("any").partition(2).value("stored");
        producer.send(record).await.expect("taken").await.expect("acknowledged");
        let has_record = |replica: &u32| {
            let bytes = std::fs::read(format!("{path}/replica-{replica}/{file}"));
            bytes.unwrap_or_default().windows(6).take(200).any(|it| it == b"stored")
        };
        assert!((0..3).filter(has_record).count() >= 2, "{layout}");
    }
}

#[test]
fn backlog_reports_both_layouts_and_leaves_no_file() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod-ceiling"));
    command.args(["backlog", "--partitions", "3", "--batches", "17", "--dir"]).arg(dir.path());
    let output = command.output().expect("the binary can be started");
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let names: Vec<_> = text.lines().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(names, ["one partition from its own file", "one partition from a shared file"]);
    assert_eq!(std::fs::read_dir(dir.path()).expect("it exists").count(), 0);
}
