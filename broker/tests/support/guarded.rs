//! A broker with an authorizer and every mechanism of SASL, whose first user is `admin`.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::broker::Broker;
use super::issuer::Issuer;

/// Every user's password follows from the name.
pub(crate) fn password(user: &str) -> String {
    format!("{user}-secret")
}

/// Runs a command that needs no broker, its arguments split at spaces, in this directory.
pub(crate) fn prepare(directory: &Path, args: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    command.env_clear().current_dir(directory).args(args.split(' '));
    let output = command.output().expect("the binary runs");
    assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Starts one with further settings, which name its listeners beside the plain one.
pub(crate) fn start(directory: &Path, issuer: &Issuer, settings: &[&str]) -> Broker {
    fs::write(directory.join("password"), password("admin")).expect("a file");
    prepare(directory, "user create admin --data-dir data --new-password-file password");
    let oauth = issuer.publish(directory);
    let own = [
        "acl.enabled=true",
        "acl.super_users=User:admin",
        "sasl.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "groups.initial_rebalance_delay=0ms",
    ];
    let settings = own.iter().chain(settings).copied().chain(oauth.iter().map(String::as_str));
    let args: Vec<&str> = settings.flat_map(|setting| ["--set", setting]).collect();
    Broker::start_in_with(&directory.join("data"), &args)
}
