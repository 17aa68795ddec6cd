//! Kafka's configuration given to the binary: `synod config import` and the `KAFKA_*` variables.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::machines::on_machines;
use crate::interop::install;
use crate::support::broker::Broker;
use crate::support::cli::{command_at, json};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/kafka");

/// The exit code, stdout and stderr of `synod config ARGS` in a directory.
fn config(directory: &Path, args: &str) -> (i32, String, String) {
    let mut command = command_at("", &["config"]);
    let output = command.args(args.split(' ')).current_dir(directory).output().expect("it runs");
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
    (output.status.code().expect("it exits"), stdout, stderr)
}

#[test]
fn import_writes_a_valid_file_and_replaces_none_without_force() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args| config(directory.path(), args);
    let (input, output) = (directory.path().join("in"), directory.path().join("synod.toml"));
    fs::copy(format!("{FIXTURES}/server.properties"), &input).unwrap();
    let (code, report, _) = run("import in");
    assert_eq!(code, 0);
    assert!(report.contains("-> topic_defaults.retention.ms = 604800000"), "{report}");
    assert_eq!(run("check --config synod.toml").0, 0);
    assert!(run("check --config in").2.contains("synod config import in"));
    let written = fs::read_to_string(&output).unwrap();
    assert_eq!(run("import in -o -").1, written);

    let secrets = "ssl.key.password=s3cr3t\nssl.keystore.key=s3cr3t\n\
                   sasl.oauthbearer.jwks.endpoint.url=https://a:s3cr3t@idp/keys";
    fs::write(&input, secrets).unwrap();
    for (args, words) in [("import in", "--force"), ("import in -o in --force", "being imported")] {
        let (code, _, error) = run(args);
        assert!(code == 2 && error.contains(words), "{error}");
    }
    assert_eq!(fs::read_to_string(&output).unwrap(), written);
    for args in ["import in --force", "import in --force --json"] {
        let (code, report, _) = run(args);
        assert!(code == 1 && !report.contains("s3cr3t"), "{report}");
    }
    let report = json(&run("import in --force --json").1);
    assert_eq!(report["keys"][1]["status"], "unresolved");
    assert_eq!(report["keys"][1]["line"], 2);
    assert_eq!(run("check --config synod.toml").0, 2);
}

#[test]
fn a_directory_with_kafkas_data_is_rejected_untouched() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("meta.properties"), "version=1\nnode.id=1\n").unwrap();
    let refusal = Broker::try_start(directory.path(), &[]).unwrap_err();
    assert!(refusal.stderr.contains("holds Apache Kafka's data"), "{}", refusal.stderr);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
#[ignore = "interop: needs Java"]
fn every_broker_key_of_apache_kafka_is_known_and_its_default_is_accepted() {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/oracle/BrokerKeys.java");
    let keys = Command::new("java").args(["-cp", &install::java(), program]).output().unwrap();
    assert!(keys.status.success(), "{}", String::from_utf8_lossy(&keys.stderr));
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("all"), &keys.stdout).unwrap();
    let report = json(&config(directory.path(), "import all --json").1);
    let outcomes = report["keys"].as_array().unwrap();
    assert!(outcomes.len() > 300, "{report}");
    let defaults = String::from_utf8(keys.stdout).unwrap();
    let mut unresolved = Vec::new();
    for (line, outcome) in defaults.lines().zip(outcomes) {
        let note = outcome["note"].as_str().unwrap_or_default();
        assert!(!note.contains("not a broker setting") && !note.contains("unknown"), "{outcome}");
        if outcome["status"] == "unresolved" && !line.ends_with('=') {
            unresolved.push(line);
        }
    }
    assert_eq!(unresolved, ["sasl.enabled.mechanisms=GSSAPI"]);
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn testcontainers_finds_its_line_and_a_broker_that_serves() {
    on_machines(&format!(
        "serve a env SYNOD_KAFKA_ENVIRONMENT=true KAFKA_LOG_DIRS=data SYNOD_LOGGING_LEVEL=warn \
             $(cat {FIXTURES}/testcontainers.env) synod serve
         says a 'Transitioning from RECOVERY to RUNNING'
         echo apples | on a synod produce orders -b localhost:9092
         [ $(on a synod consume orders -o beginning -e -b localhost:9093) = apples ]
         [ $(grep -c KAFKA_ a/log) = 0 ]
         serve b env $(cat {FIXTURES}/testcontainers.env) synod serve
         ready b
         [ $(grep -c SYNOD_KAFKA_ENVIRONMENT b/log) = 1 ]
         [ $(grep -c Transitioning b/log) = 0 ]"
    ));
}

/// `node MACHINE ID ROLES LISTENERS`, with the variables of Kafka's compose examples.
const NODE: &str = "node() {
    local advertised=
    [ $3 = controller ] || advertised=PLAINTEXT://$1:19092,PLAINTEXT_HOST://localhost:9092
    serve $1 env SYNOD_KAFKA_ENVIRONMENT=true KAFKA_NODE_ID=$2 KAFKA_PROCESS_ROLES=$3 \
        KAFKA_LISTENERS=$4 KAFKA_ADVERTISED_LISTENERS=$advertised KAFKA_LOG_DIRS=data \
        KAFKA_CONTROLLER_QUORUM_VOTERS=$voters KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT \
        KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT CLUSTER_ID=4L6g3nShT-eMCtK--X86sw synod serve
}
clients=PLAINTEXT://:19092,PLAINTEXT_HOST://:9092 controller=CONTROLLER://:9093";

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn three_combined_nodes_form_a_cluster_that_survives_a_failure() {
    on_machines(&format!(
        "{NODE}
         voters=1@a:9093,2@b:9093,3@c:9093
         for it in a:1 b:2 c:3; do node ${{it%:*}} ${{it#*:}} broker,controller $clients,$controller; done
         ready a b c
         export SYNOD_BROKERS=b:19092
         on e synod topic create orders -p 3
         seq 30 | on e synod produce orders
         stop a
         [ $(on e synod consume orders -o beginning -e | wc -l) = 30 ]"
    ));
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn dedicated_controllers_admit_brokers_and_get_no_replicas() {
    on_machines(&format!(
        r#"{NODE}
         voters=1@a:9093,2@b:9093,3@c:9093
         for it in a:1 b:2 c:3; do node ${{it%:*}} ${{it#*:}} controller $controller; done
         node d 4 broker $clients; node e 5 broker $clients
         ready a b c d e
         export SYNOD_BROKERS=d:19092
         on e synod cluster health --wait=60
         on e synod topic create orders -p 6
         for p in $(seq 0 5); do echo $p | on e synod produce orders -p $p; done
         stop a
         [ $(on e synod consume orders -o beginning -e | wc -l) = 6 ]
         on e synod topic describe orders --json | tr -d ' \n' > described
         [ $(grep -oE '"replicas":\[(4,5|5,4)\]' described | wc -l) = 6 ]"#
    ));
}
