//! Differential tests with an authorizer and SASL on both brokers. The permission matrix has a row
//! for every advertised API, which is called with and without the permissions that it needs.

mod cluster;
mod digest;
mod groups;
mod quotas;
mod records;
mod rules;
mod sasl;
mod share_fetch;
mod share_offsets;
mod topics;
mod transactions;
mod trial;
mod users;

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};

use kafka_protocol::messages::ApiVersionsRequest;
use tempfile::TempDir;

use self::trial::Trial;
use super::recorded::Recorded;
use crate::support::guarded;
use crate::support::issuer::Issuer;

#[test]
fn every_api_asks_for_the_rights_that_the_oracle_does() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let settings = ["listeners=SASL_PLAINTEXT://127.0.0.1:0", "connections.max.reauth.ms=3600000"];
    let broker = guarded::start(directory.path(), &Issuer::new(), &settings);
    let mut trial = run_all(broker.kafka(), broker.listener("SASL_PLAINTEXT"));
    for api in trial.admin.call(2, &ApiVersionsRequest::default()).api_keys {
        assert!(trial.has_row(api.api_key), "API {} has no row in the matrix", api.api_key);
    }
    share_offsets::check_dead_letter_topic_needs_write(&mut trial);
    Recorded::of("differential/secured").check_all(trial.answers());
}

/// The cases list all that there is, so they need an oracle that has seen nothing else.
#[test]
#[ignore = "manual: starts Apache Kafka"]
fn the_oracle_answers_as_recorded() {
    let node = Oracle(tempfile::tempdir().expect("a temporary directory"));
    let addresses = node.run("secured");
    let (plain, sasl) = addresses.trim().split_once('\n').expect("the oracle starts");
    Recorded::of("differential/secured").check_oracle(run_all(plain, sasl).answers());
}

fn run_all(plain: &str, sasl: &str) -> Trial {
    let mut trial = Trial::against(plain, sasl);
    records::run(&mut trial);
    groups::run(&mut trial);
    transactions::run(&mut trial);
    topics::run(&mut trial);
    cluster::run(&mut trial);
    rules::run(&mut trial);
    users::run(&mut trial);
    sasl::run(&mut trial);
    share_fetch::run(&mut trial);
    share_offsets::run(&mut trial);
    quotas::run(&mut trial);
    trial
}

/// The directory of a node that does not outlive the test.
struct Oracle(TempDir);

impl Oracle {
    fn run(&self, verb: &str) -> String {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracle/oracle");
        let args = [OsStr::new(verb), self.0.path().as_os_str()];
        let output = Command::new(script).args(args).stderr(Stdio::inherit()).output();
        String::from_utf8_lossy(&output.expect("the script runs").stdout).into_owned()
    }
}

impl Drop for Oracle {
    fn drop(&mut self) {
        self.run("stop");
    }
}
