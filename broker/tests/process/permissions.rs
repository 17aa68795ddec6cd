//! The data directory is readable only by the broker's user.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::support::broker::Broker;
use crate::support::cli;

fn assert_private(path: &Path) {
    let mode = fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
    assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{}: {mode:o}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.expect("an entry").path());
    }
}

#[test]
fn a_new_data_directory_is_private_and_a_wider_one_gets_a_warning() {
    let mut broker = Broker::start();
    cli::feed(&broker, &["produce", "orders"], b"apples\n");
    let (_, _, stderr) = broker.terminate();
    assert!(!stderr.contains("chmod"), "{stderr}");
    assert_private(broker.data_dir());
    fs::set_permissions(broker.data_dir(), Permissions::from_mode(0o750)).expect("our directory");
    broker.restart();
    let stderr = broker.stderr();
    assert!(stderr.contains("has mode 750") && stderr.contains("chmod 700"), "{stderr}");
}

#[test]
fn user_create_makes_a_private_data_directory() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    fs::write(temporary.path().join("password"), "a-long-enough-word").expect("written");
    let line = "user create admin --data-dir new/data --new-password-file password";
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_synod"));
    let output = command.env_clear().args(line.split(' ')).current_dir(&temporary).output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
    assert_private(&temporary.path().join("new/data"));
}
