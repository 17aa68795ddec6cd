//! Azurite, the emulator of Azure Blob Storage, on loopback with a dummy key.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use super::minio::Process;
use super::{Store, TIMEOUT};
use crate::interop::install;
use crate::support::process;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/backup/azurite");

/// "dummy-key" in Base64.
const KEY: &str = "ZHVtbXkta2V5";

fn start() -> (Store, Process) {
    let mut store = Store::new();
    let mut node = Command::new("node");
    node.arg(install::npm("azurite", Path::new(SOURCES)).join("node_modules/.bin/azurite-blob"));
    node.args(["--blobHost=127.0.0.1", "--blobPort=0", "--silent", "--disableTelemetry"]);
    node.env("AZURITE_ACCOUNTS", format!("account:{KEY}")).current_dir(&store.directory);
    let mut azurite = Process(node.stdout(Stdio::piped()).spawn().expect("Node.js starts"));
    let stdout = BufReader::new(azurite.0.stdout.as_mut().expect("a pipe"));
    let mut lines = stdout.lines().map_while(Result::ok);
    let url = lines.find_map(|it| Some(it.split_once("listens on ")?.1.to_owned()));
    let url = url.expect("Azurite starts");

    let mut python = Command::new("python3");
    python.arg(Path::new(SOURCES).join("create_container.py")).args([&url, KEY]);
    let output = process::run(python, b"", TIMEOUT);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let credentials = store.directory.path().join("credentials");
    fs::write(&credentials, format!("AZURE_STORAGE_ACCOUNT_KEY={KEY}")).expect("a file");
    store.args = vec![
        "--set=object_store.url=az://account/container/a/prefix".into(),
        format!("--set=object_store.endpoint_url={url}/account"),
        format!("--set=object_store.credentials_file={}", credentials.display()),
    ];
    (store, azurite)
}

#[test]
#[ignore = "manual: installs Azurite; a step of .ci/long"]
fn backups_restores_and_tiering_work_on_azure_blob_storage() {
    let (store, _azurite) = start();
    let (_broker, cli) = store.start(&[]);
    cli.assert_store_is_healthy();
    cli.back_up_two_topics();
    let (_restored, restored) = store.start(&["--restore=first"]);
    restored.assert_has_topics_of(&cli);
    cli.run("backup restore first --topic ordinary --as copy");
    assert_eq!(cli.records("copy"), cli.records("ordinary"));
    cli.run("backup create second --wait");
    assert!(restored.run("backup list").contains("second"));
    cli.run("backup delete second");
    assert!(!restored.run("backup list").contains("second"));
}
