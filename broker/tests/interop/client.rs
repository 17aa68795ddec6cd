//! Runs a client's driver: jobs in, results out, as JSON.

use std::io::Write;
use std::process::{Child, Command, Output, Stdio};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};

use crate::interop::install;
use crate::support::process::{RUN_TIMEOUT, Running};

/// The client libraries under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    Confluent,
    KafkaPython3,
    KafkaPython2,
    Aiokafka,
    Kafkajs,
    Java,
    FranzGo,
    /// segmentio/kafka-go. Its driver only consumes, so it is not in [`Client::ALL`].
    KafkaGo,
}

impl Client {
    pub(crate) const ALL: [Client; 7] = [
        Client::Confluent,
        Client::KafkaPython3,
        Client::KafkaPython2,
        Client::Aiokafka,
        Client::Kafkajs,
        Client::Java,
        Client::FranzGo,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Client::Confluent => "confluent-kafka",
            Client::KafkaPython3 => "kafka-python-3",
            Client::KafkaPython2 => "kafka-python-2",
            Client::Aiokafka => "aiokafka",
            Client::Kafkajs => "kafkajs",
            Client::Java => "java",
            Client::FranzGo => "franz-go",
            Client::KafkaGo => "kafka-go",
        }
    }

    /// The codecs that the client can write with what is installed.
    pub(crate) fn codecs(self) -> &'static [&'static str] {
        match self {
            // Its other codecs are native modules that would have to be compiled.
            Client::Kafkajs => &["none", "gzip", "snappy"],
            _ => &["none", "gzip", "snappy", "lz4", "zstd"],
        }
    }

    pub(crate) fn can_be_idempotent(self) -> bool {
        self != Client::KafkaPython2
    }

    /// kafkajs consumers always join a group.
    pub(crate) fn can_assign(self) -> bool {
        self != Client::Kafkajs
    }

    /// Whether the client can write a header without a value.
    pub(crate) fn has_null_headers(self) -> bool {
        matches!(self, Client::Confluent | Client::Java)
    }

    /// Does jobs against the broker; all must work. Returns a result for each.
    pub(crate) fn run(self, bootstrap: &str, jobs: &[Value]) -> Vec<Value> {
        self.run_within(RUN_TIMEOUT, bootstrap, jobs)
    }

    /// As [`Client::run`], for jobs that take their time.
    pub(crate) fn run_within(
        self,
        timeout: Duration,
        bootstrap: &str,
        jobs: &[Value],
    ) -> Vec<Value> {
        let results = self.results(&self.spawn(bootstrap, jobs).wait(timeout));
        assert_eq!(results.len(), jobs.len(), "{}: results", self.name());
        results
    }

    /// Starts jobs, whose output is for [`Client::results`].
    pub(crate) fn spawn(self, bootstrap: &str, jobs: &[Value]) -> Running {
        let input = json!({ "bootstrap": bootstrap, "jobs": jobs }).to_string();
        Running::start(self.command(), input.as_bytes())
    }

    /// All jobs must have worked.
    pub(crate) fn results(self, output: &Output) -> Vec<Value> {
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {}\n{errors}", self.name(), output.status);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
            let text = String::from_utf8_lossy(&output.stdout);
            panic!("{}: {error}\n{text}\n{errors}", self.name())
        })
    }

    /// Does a job beside the caller, who waits only for the installation: whoever counts the time
    /// from here on counts the client's alone.
    pub(crate) fn begin(self, bootstrap: &str, job: Value) -> JoinHandle<Value> {
        self.install();
        let bootstrap = bootstrap.to_owned();
        thread::spawn(move || self.run(&bootstrap, &[job]).remove(0))
    }

    /// Starts jobs and leaves them to themselves; nobody reads what becomes of them.
    pub(crate) fn start(self, bootstrap: &str, jobs: &[Value]) -> Child {
        let input = json!({ "bootstrap": bootstrap, "jobs": jobs }).to_string();
        let mut command = self.command();
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::inherit());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let mut stdin = child.stdin.take().expect("a pipe to the client");
        stdin.write_all(input.as_bytes()).expect("the client reads");
        child
    }

    /// Installs the client, which may take a while the first time.
    pub(crate) fn install(self) {
        drop(self.command());
    }

    pub(crate) fn command(self) -> Command {
        let drivers = install::drivers();
        let python = |driver: &str, requirements: &str| {
            let mut command = Command::new("python3");
            command
                .arg(drivers.join("python").join(driver))
                .env("PYTHONPATH", install::python(requirements))
                .env("PYTHONDONTWRITEBYTECODE", "1");
            command
        };
        match self {
            Client::Confluent => python("confluent.py", "confluent-kafka.txt"),
            Client::KafkaPython3 => python("kafkapython.py", "kafka-python.txt"),
            Client::KafkaPython2 => python("kafkapython.py", "kafka-python-2.txt"),
            Client::Aiokafka => python("aio.py", "aiokafka.txt"),
            Client::Kafkajs => {
                let mut command = Command::new("node");
                command
                    .arg(drivers.join("node/kafkajs.js"))
                    .env("NODE_PATH", install::node().join("node_modules"))
                    .env("KAFKAJS_NO_PARTITIONER_WARNING", "1");
                command
            }
            Client::Java => {
                let mut command = java(&install::java_driver());
                command.arg("Driver");
                command
            }
            Client::FranzGo => Command::new(install::go()),
            Client::KafkaGo => {
                let mut command = Command::new(install::go());
                command.arg("kafka-go");
                command
            }
        }
    }
}

/// A Java virtual machine with these classes; what it runs is still to be said.
pub(crate) fn java(class_path: &str) -> Command {
    let mut command = Command::new("java");
    command
        .args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"])
        .arg("-Dlog4j2.level=ERROR")
        .args(["-cp", class_path]);
    command
}
