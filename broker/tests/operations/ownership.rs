//! Commands that root runs on the data directory of another user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::requests::until_ok;

const USER: u32 = 4321;
const GROUP: u32 = 8765;

#[track_caller]
fn assert_content_is_owned(directory: &Path) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        let metadata = path.metadata().expect("a file");
        assert_eq!([metadata.uid(), metadata.gid()], [USER, GROUP], "{}", path.display());
        if metadata.is_dir() {
            assert_content_is_owned(&path);
        }
    }
}

#[test]
#[ignore = "root: changes the owner of files"]
fn files_that_root_creates_in_a_data_directory_belong_to_the_user_of_the_broker() {
    // Only root can enter it, like /var/lib/private.
    let parent = tempfile::tempdir().expect("a directory");
    fs::set_permissions(&parent, Permissions::from_mode(0o700)).expect("a mode");
    let data_dir = parent.path().join("data");
    fs::create_dir(&data_dir).expect("a directory");
    chown(&data_dir, Some(USER), Some(GROUP)).expect("root");
    let mut broker = Broker::start_in(&data_dir);
    let cli = Cli(broker.kafka().into());
    cli.produce("t", 0..10);
    let others =
        ["2", "3"].map(|id| Broker::start_with(&["--join", broker.peer(), "--node-id", id]));
    let voters = || json(&cli.run("cluster rebalance --dry-run --json"))["voters"].to_string();
    until_ok(|| i16::from(voters() != "[1,2,3]"));
    broker.kill();
    drop(others);
    assert_content_is_owned(&data_dir);

    // A Kubernetes volume belongs to root, and only its files to the broker.
    chown(&data_dir, Some(0), None).expect("root");
    for command in [
        "user create admin --data-dir",
        "log repair --yes",
        "cluster unsafe-recover 2,3 --yes --data-dir",
    ] {
        cli.feed(&format!("{command} {}", data_dir.display()), "password");
        assert_content_is_owned(&data_dir);
    }
}
