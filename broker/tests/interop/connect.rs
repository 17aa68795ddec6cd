//! A Kafka Connect worker copies a file into a topic exactly once, while a broker and the worker
//! are killed.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use serde_json::{Value, json};
use synod_broker::local_cluster::port::Port;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};

use crate::interop::program::Program;
use crate::interop::world::{WAIT_TIMEOUT, World};

/// What a worker logs once it takes requests.
const STARTED: &str = "Kafka Connect started";

/// What it logs whenever it has done what it was told.
const SETTLED: &str = "Finished starting connectors and tasks";

/// Lines that the source finds at once.
const LINES: usize = 1000;

/// Length of a line. The source reads 1 KiB at a time; while nothing follows, it keeps back the
/// lines of that which are too many for one batch.
const LENGTH: usize = 1100;

/// Lines in one transaction.
const BATCH: usize = 10;

/// Lines that have to be there before the next incident.
const CALM: usize = 200;

/// A file that is copied into a topic, and from there to what the worker prints.
struct Pipeline {
    world: World,
    directory: PathBuf,
    port: Port,
    reader: Consumer,
    /// Lines in the file.
    written: usize,
    /// Lines that were read from the topic.
    read: usize,
    /// Lines that a worker has printed.
    printed: usize,
}

impl Pipeline {
    fn prepare() -> Pipeline {
        let world = World::start_with(&["--set", "groups.initial_rebalance_delay=0ms"]);
        world.create("lines", 1);
        let directory = world.directory.path().join("connect");
        fs::create_dir(&directory).expect("a directory");
        let cluster = world.admin.cluster().clone();
        let mut reader = Consumer::new(cluster, ConsumerConfig::default()).expect("a consumer");
        let place = (TopicPartition::new("lines", 0), Start::Beginning);
        world.runtime.block_on(reader.assign([place])).expect("the topic is there");
        let port = Port::reserve().expect("a free port");
        Pipeline { world, directory, port, reader, written: 0, read: 0, printed: 0 }
    }

    /// Starts the worker, with more of its properties.
    fn work(&self, more: &str) -> Program {
        let config = self.directory.join("worker.properties");
        let text = format!(
            "bootstrap.servers={}\n\
            listeners=http://{}\n\
            group.id=workers\n\
            session.timeout.ms=6000\n\
            heartbeat.interval.ms=1000\n\
            exactly.once.source.support=enabled\n\
            config.storage.topic=connect-configs\n\
            offset.storage.topic=connect-offsets\n\
            status.storage.topic=connect-status\n\
            key.converter=org.apache.kafka.connect.storage.StringConverter\n\
            value.converter=org.apache.kafka.connect.storage.StringConverter\n\
            plugin.discovery=service_load\n\
            {more}\n",
            self.world.bootstrap(),
            self.port.address(),
        );
        fs::write(&config, text).expect("written");
        let config = config.to_str().expect("a path in UTF-8");
        let class = "org.apache.kafka.connect.cli.ConnectDistributed";
        Program::start(&self.directory, &["-Dlog4j2.level=INFO", class, config])
    }

    /// Tells the worker of a connector. While it is busy with the last one, it refuses that.
    fn connect(&mut self, worker: &Program, name: &str, config: &Value) {
        let path = format!("/connectors/{name}/config");
        loop {
            let answer = put(self.port.address(), &path, config);
            if answer.starts_with("HTTP/1.1 201") {
                return;
            }
            assert!(answer.starts_with("HTTP/1.1 409"), "{name}: {answer}");
            self.follow(worker, |_, line| line.contains(SETTLED));
        }
    }

    /// Adds lines to the file.
    fn write(&mut self) {
        let lines = self.written..self.written + LINES;
        let text: String = lines.map(|line| format!("{line:0LENGTH$}\n")).collect();
        let file = File::options().create(true).append(true).open(self.directory.join("lines"));
        file.expect("the file").write_all(text.as_bytes()).expect("written");
        self.written += LINES;
    }

    /// Reads so many more lines from the topic; each has to come once, in order.
    fn read(&mut self, count: usize) {
        for _ in 0..count {
            let Some(record) = self.world.next_record(&mut self.reader) else {
                panic!("line {} of {} does not come", self.read, self.written);
            };
            let line = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
            assert_eq!(line.parse(), Ok(self.read), "offset {}", record.offset);
            self.read += 1;
        }
    }

    /// Reads everything that was written.
    fn read_all(&mut self) {
        self.read(self.written - self.read);
    }

    /// Reads what the worker prints, up to a certain line.
    fn follow(&mut self, worker: &Program, is_last: impl Fn(&Pipeline, &str) -> bool) {
        loop {
            let line = worker.line();
            self.take(&line);
            if is_last(self, &line) {
                return;
            }
        }
    }

    /// Takes a line that a worker printed. Those of the file may come again after a worker's end,
    /// but none is left out.
    fn take(&mut self, line: &str) {
        if line.len() == LENGTH
            && let Ok(number) = line.parse::<usize>()
        {
            assert!(number <= self.printed, "line {number} follows {} lines", self.printed);
            self.printed = self.printed.max(number + 1);
        }
    }
}

/// What an HTTP server answers.
fn put(address: SocketAddr, path: &str, body: &Value) -> String {
    let body = body.to_string();
    let mut stream = TcpStream::connect(address).expect("the worker listens");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a time-out");
    let head = format!(
        "PUT {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
        Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(format!("{head}{body}").as_bytes()).expect("the worker reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the worker answers");
    answer
}

#[test]
#[ignore = "long"]
fn kafka_connect_copies_exactly_once_whoever_dies() {
    let mut pipeline = Pipeline::prepare();
    // Who comes after the first worker has to wait for what that left open.
    let worker = pipeline.work("producer.transaction.timeout.ms=4000");
    pipeline.write();
    let source = json!({
        "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
        "exactly.once.support": "required",
        "file": pipeline.directory.join("lines"),
        "topic": "lines",
        "batch.size": BATCH,
    });
    pipeline.follow(&worker, |_, line| line.contains(STARTED));
    pipeline.connect(&worker, "source", &source);
    // Without a file, the worker prints the lines.
    let sink = json!({
        "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
        "consumer.override.isolation.level": "read_committed",
        // Who comes back under this name takes over at once.
        "consumer.override.group.instance.id": "sink",
        "topics": "lines",
    });
    pipeline.connect(&worker, "sink", &sink);
    pipeline.read(CALM);
    println!("the worker is killed");
    for line in worker.kill() {
        pipeline.take(&line);
    }
    let worker = pipeline.work("");
    pipeline.follow(&worker, |_, line| line.contains(STARTED));
    pipeline.read_all();
    pipeline.write();
    pipeline.read(CALM);
    let leader = pipeline.world.leader("lines").expect("a leader");
    println!("broker {leader} is killed: it leads the partition");
    pipeline.world.kill(leader);
    pipeline.write();
    pipeline.read_all();
    pipeline.follow(&worker, |pipeline, _| pipeline.printed == pipeline.written);
    worker.kill();
}
