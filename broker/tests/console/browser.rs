//! The console in real Chromium. The scripts in `browser/` have the steps.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use serde_json::{Value, json};

use crate::interop::install;
use crate::support::cluster::start_three;

const PASSWORD: &str = "a <secret> & more";

#[test]
#[ignore = "interop: needs Chromium and Node.js"]
fn a_user_manages_a_cluster_and_watches_it_fail_in_chromium() {
    let args = [
        "--shards=1",
        "--kv-listen=127.0.0.1:0",
        "--set=kv.protocol=SASL_PLAINTEXT",
        "--set=listener.login.address=127.0.0.1:0",
        "--set=listener.login.protocol=SASL_PLAINTEXT",
        "--set=acl.enabled=true",
        "--set=acl.super_users=User:ANONYMOUS;User:admin",
        "--set=groups.offsets_partitions=1",
    ];
    let (brokers, directory) = start_three(&args, Duration::from_secs(60));
    let password_file = directory.path().join("password");
    fs::write(&password_file, PASSWORD).expect("a file");
    let setup = json!({
        "kafka": brokers.kafka(1).to_string(),
        "http": brokers.http(1),
        "processIds": brokers.process_ids(),
        "password": PASSWORD,
        "passwordFile": password_file,
    });
    run("tour.mjs", setup);
}

#[test]
#[ignore = "interop: needs Chromium and Node.js"]
fn users_log_in_at_an_oidc_provider_and_get_the_rights_of_their_groups() {
    let directory = tempfile::tempdir().expect("a directory");
    run("sso.mjs", json!({"directory": directory.path()}));
}

fn run(name: &str, setup: Value) {
    let output = script(name, setup).output().expect("node runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

pub(super) fn script(name: &str, mut setup: Value) -> Command {
    let path = env::var_os("PATH").unwrap_or_default();
    let chromium = env::split_paths(&path).map(|it| it.join("chromium")).find(|it| it.is_file());
    let chromium = chromium.expect("chromium is missing: install it (Debian: chromium)");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/console/browser");
    let modules = install::npm("playwright", &source).join("node_modules");
    (setup["synod"], setup["chromium"]) = (json!(env!("CARGO_BIN_EXE_synod")), json!(chromium));
    let mut node = Command::new("node");
    node.arg(source.join(name)).arg(setup.to_string()).env("NODE_PATH", modules);
    node
}
