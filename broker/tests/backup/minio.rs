//! MinIO as the store, on loopback with dummy keys, and librdkafka as the client.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use super::{Store, TIERED, TIMEOUT, until};
use crate::interop::install;
use crate::mirror::Cli;
use crate::support::{guarded, process};

const KEYS: [&str; 2] = ["dummy-key", "dummy-secret"];

pub(super) struct Process(pub(super) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Starts MinIO with TLS and an empty bucket.
pub(super) fn start() -> (Store, Process) {
    let (store, minio) = start_without_bucket();
    mc(&store, "mb minio/bucket");
    (store, minio)
}

pub(super) fn start_without_bucket() -> (Store, Process) {
    let mut store = Store::new();
    let (path, address) = (
        store.directory.path(),
        TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).expect("a port"),
    );
    guarded::prepare(path, "cert certs --nodes 1 --hosts bucket.localhost");
    for (from, to) in [("node-1.pem", "public.crt"), ("node-1.key", "private.key")] {
        fs::rename(path.join("certs").join(from), path.join("certs").join(to)).expect("a file");
    }
    fs::create_dir_all(path.join("data")).expect("a directory");
    let mut minio = Command::new(install::minio());
    minio
        .args([
            "server",
            "--quiet",
            "--address",
            &address.to_string(),
            "--certs-dir",
            "certs",
            "data",
        ])
        .current_dir(path);
    minio
        .env_clear()
        .env("HOME", path)
        .envs(["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"].into_iter().zip(KEYS));
    minio.envs(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"].map(|it| (it, "off")));
    minio.env("MINIO_DOMAIN", "localhost");
    minio.env("MINIO_KMS_SECRET_KEY", format!("test-key:{}=", "A".repeat(43)));
    let minio = Process(minio.spawn().expect("MinIO starts"));
    store.args = Vec::from(
        [
            "url=s3://bucket/a/prefix".into(),
            format!("endpoint_url=https://{address}"),
            format!("ca_file={}/certs/ca.pem", path.display()),
            format!("credentials_file={}/credentials", path.display()),
        ]
        .map(|it| format!("--set=object_store.{it}")),
    );
    set_credentials(&store, KEYS);
    until(|| TcpStream::connect(address).is_ok());
    mc(&store, "ls minio");
    (store, minio)
}

pub(super) fn address(store: &Store) -> &str {
    store.args.iter().find_map(|it| it.split_once("https://")).expect("an endpoint").1
}

/// Runs MinIO's client as the administrator of the server `minio`. It retries during the startup.
#[track_caller]
pub(super) fn mc(store: &Store, line: &str) -> String {
    let mut mc = Command::new(install::mc());
    mc.args(line.split(' ')).current_dir(&store.directory).env_clear();
    mc.env("HOME", store.directory.path()).env("SSL_CERT_FILE", "certs/ca.pem");
    mc.env("MC_HOST_minio", format!("https://{}@{}", KEYS.join(":"), address(store)));
    let output = process::run(mc, b"", TIMEOUT);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn set_credentials(store: &Store, [id, secret]: [&str; 2]) {
    let text = format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}\n");
    fs::write(store.directory.path().join("credentials"), text).expect("a file");
}

#[test]
#[ignore = "interop"]
fn invalid_credentials_are_reported_without_their_values_and_replaced_without_a_restart() {
    let (store, minio) = start();
    let (broker, cli) = store.start(&[]);
    cli.until("doctor", "can write, list, read and delete in s3://bucket/a/prefix");
    set_credentials(&store, [KEYS[0], "dummy-expired"]);
    cli.run(&format!("topic create t {TIERED}"));
    cli.produce("t", 0..10);
    let output =
        cli.fails("doctor", "SignatureDoesNotMatch") + &cli.fails("backup create first", "403");
    until(|| broker.stderr().contains("cannot upload a tiered partition"));
    assert!(!(output + &broker.stderr()).contains("dummy-"));
    set_credentials(&store, KEYS);
    cli.wait_until_remote("t");
    assert_eq!(cli.records("t").len(), 10);
    drop(minio);
    cli.fails("backup list", "Connection refused");
}

fn drill(cli: &Cli, args: &[&str]) -> Command {
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", install::python("confluent-kafka.txt"));
    python.arg(install::drivers().join("python/drill.py")).arg(&cli.0).args(args);
    python
}

#[test]
#[ignore = "interop"]
fn pipeline_queue_and_schedules_continue_exactly_after_the_loss_of_all_disks() {
    let (store, _minio) = start();
    let (mut brokers, cli, disks) = store.start_three(&[]);
    cli.until("backup list", "NAME");
    cli.run(&format!("topic create input left due -p 2 {TIERED}"));
    cli.run("topic create right done -p 2");
    cli.run("topic create later -c schedule.target=due");
    cli.run("queue create jobs --lock-duration 15s");
    let mut load =
        Process(drill(&cli, &["load"]).stdout(Stdio::piped()).spawn().expect("Python starts"));
    let mut rounds = BufReader::new(load.0.stdout.take().expect("a pipe")).lines();
    let mut acknowledged = Vec::new();
    for node in 1..=3 {
        rounds.next().expect("the load runs").expect("a line");
        acknowledged.push(cli.records("right").len().to_string());
        cli.run(&format!("backup create b{node}"));
        brokers.kill(node);
        cli.until("backup list", &format!("\nb{node} "));
        brokers.start(node).and_then(|()| brokers.wait_ready(node, TIMEOUT)).expect("a restart");
        until(|| !cli.run("backup status").contains("running"));
    }
    brokers.kill_all();
    drop((load, disks));
    let check = |cli: &Cli, least: &str| {
        let output = process::run(drill(cli, &["check", least]), b"", 3 * TIMEOUT);
        println!("{}", String::from_utf8_lossy(&output.stdout));
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    let ((_one, second), (_three, third, _disks)) =
        (store.start(&["--restore=b2"]), store.start_three(&["--restore=b3"]));
    std::thread::scope(|scope| {
        scope.spawn(|| check(&second, &acknowledged[1]));
        check(&third, &acknowledged[2]);
    });
}
