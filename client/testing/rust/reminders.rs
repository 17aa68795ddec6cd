//! An example of a test with a throwaway Synod cluster. It needs `synod-client`, `serde_json` and
//! `tokio`.

use std::error::Error;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use synod_client::admin::{Admin, NewTopic};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::{ClientConfig, Cluster};

/// Cargo sets the variable only within Synod's own repository.
const BINARY: &str = match option_env!("CARGO_BIN_EXE_synod") {
    Some(path) => path,
    None => "synod",
};

/// A cluster that ends when it is dropped.
struct Synod {
    process: Child,
    addresses: Value,
}

impl Synod {
    fn start() -> Result<Synod, Box<dyn Error>> {
        let mut command = Command::new(BINARY);
        command.args(["dev", "--json"]).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut synod = Synod { process: command.spawn()?, addresses: Value::Null };
        let log = BufReader::new(synod.process.stderr.take().ok_or("no log")?);
        // The test harness shows this output if the test fails.
        std::thread::spawn(|| {
            log.lines().map_while(Result::ok).for_each(|line| eprintln!("{line}"))
        });
        let mut line = String::new();
        BufReader::new(synod.process.stdout.take().ok_or("no output")?).read_line(&mut line)?;
        synod.addresses = serde_json::from_str(&line)?;
        Ok(synod)
    }

    fn address(&self, key: &str) -> &str {
        self.addresses[key].as_str().unwrap_or_default()
    }

    /// Carries out a subcommand of `synod dev`.
    fn run(&self, words: &[&str]) {
        let mut command = Command::new(BINARY);
        command.arg("dev").args(words).env("SYNOD_DEV_URL", self.address("control"));
        let output = command.output().expect("synod runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Drop for Synod {
    fn drop(&mut self) {
        // The brokers and their data go with it.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[tokio::test]
async fn reminder_for_next_week_arrives_without_waiting() -> Result<(), Box<dyn Error>> {
    let synod = Synod::start()?;
    let cluster = Cluster::connect(ClientConfig::new([synod.address("brokers")])).await?;
    let admin = Admin::new(cluster.clone());
    admin.create_topic(NewTopic::new("reminders")).await?;
    admin.create_topic(NewTopic::new("later").config("schedule.target", "reminders")).await?;
    let producer = Producer::new(cluster, ProducerConfig::default())?;
    let reminder =
        ProducerRecord::new("later").header("synod-delay", Some("7d".into())).value("renew");
    producer.send(reminder).await?.await?;

    synod.run(&["make-due"]);

    let next = producer.send(ProducerRecord::new("reminders").value("next")).await?.await?;
    assert_eq!(next.offset, Some(1));
    Ok(())
}
