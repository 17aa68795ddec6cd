//! AWS SDKs and job frameworks on the SQS API. Their programs are in `clients/sqs/`.

mod balancer;
mod rolling_restart;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::interop::install;
use crate::interop::world::World;
use crate::support::issuer::Issuer;
use crate::support::{guarded, metrics, namespaces, process};

const BROKERS: [&str; 3] = [
    "--sqs-listen=127.0.0.1:0",
    "--set=groups.offsets_partitions=2",
    "--set=transactions.state_partitions=1",
];

/// The requirements of a current boto3, and of the one in Debian 12, which has the query protocol.
const JSON: &str = "sqs.txt";
const QUERY: &str = "sqs-query.txt";

fn sources() -> PathBuf {
    install::drivers().join("sqs")
}

fn modules(requirements: &str) -> OsString {
    std::env::join_paths([install::python(requirements), sources()]).expect("paths")
}

/// A program that knows only dummy keys and these addresses.
fn client(program: impl AsRef<OsStr>, endpoints: &[String], brokers: &str) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", namespaces::path_with(&[]))
        .env("PYTHONPATH", modules(JSON))
        .envs([
            ("PYTHONDONTWRITEBYTECODE", "1"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("AWS_ACCESS_KEY_ID", "dummy"),
            ("AWS_SECRET_ACCESS_KEY", "dummy"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_DEFAULT_REGION", "us-east-1"),
            ("AWS_ENDPOINT_URL", &endpoints[0]),
            ("SQS_ENDPOINTS", &endpoints.join(",")),
            ("SYNOD_BROKERS", brokers),
        ]);
    command
}

fn run_script(mut python: Command, name: &str, input: &str) {
    python.arg(sources().join(name));
    let output = process::run(python, input.as_bytes(), Duration::from_secs(300));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "interop"]
fn boto3_gets_the_behaviour_of_sqs_from_any_broker() {
    check_conformance(JSON);
}

#[test]
#[ignore = "interop"]
fn query_protocol_has_the_same_behaviour() {
    check_conformance(QUERY);
}

fn check_conformance(requirements: &str) {
    let world = World::start_with(&BROKERS);
    let endpoints = [1, 2, 3].map(|it| format!("http://{}", world.brokers.sqs(it).expect("ready")));
    let mut python = client("python3", &endpoints, &world.bootstrap());
    python.env("PYTHONPATH", modules(requirements));
    run_script(python, "conformance.py", "");
}

#[test]
#[ignore = "interop"]
fn signatures_acls_and_quotas_apply_over_tls() {
    [JSON, QUERY].into_iter().for_each(check_security);
}

fn check_security(requirements: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    guarded::prepare(directory.path(), "cert . --nodes 1");
    let at = directory.path().display();
    let settings = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sqs_listen=127.0.0.1:0",
        "sqs.tls=true",
        "sqs.encrypted_disks=true",
        &format!("tls.certificate={at}/node-1.pem"),
        &format!("tls.key={at}/node-1.key"),
    ];
    let broker = guarded::start(directory.path(), &Issuer::new(), &settings);
    let endpoints = [format!("https://{}", broker.sqs())];
    let mut python = client("python3", &endpoints, broker.listener("SASL_PLAINTEXT"));
    python.env("AWS_CA_BUNDLE", format!("{at}/ca.pem")).env("SYNOD_CLIENT_USER", "admin");
    python.env("SYNOD_CLIENT_PASSWORD", guarded::password("admin"));
    python.env("PYTHONPATH", modules(requirements));
    run_script(python, "secured.py", "");
    let text = metrics::scrape(&broker);
    let denied = r#"synod_sqs_errors_total{operation="PurgeQueue",error="AccessDenied"}"#;
    let sends = r#"synod_sqs_request_duration_seconds_count{operation="SendMessage"}"#;
    assert_eq!([denied, sends].map(|it| metrics::sample(&text, it)), [Some(1.0), Some(5.0)]);
}
