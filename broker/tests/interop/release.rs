//! Runs the release command, with its smoke tests, on the binary in `TEST_CHAOS_BINARY`.

use std::path::Path;
use std::process::Command;

use crate::chaos::cluster::broker_binary;

#[test]
#[ignore = "manual: needs root and a release build; a step of .ci/long"]
fn the_release_artifacts_install_and_serve() {
    let output = tempfile::tempdir().expect("a temporary directory");
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut release = Command::new(repository.join("deploy/release/release.py"));
    release.arg("--binary").arg(broker_binary()).arg("--output").arg(output.path());
    // The .rpm needs rpmbuild.
    release.args(["--only", "archive", "deb", "wheel", "npm", "image"]);
    assert!(release.status().expect("Python 3 is installed").success());

    let mut check = Command::new("sha256sum");
    check.args(["--check", "--quiet", "SHA256SUMS"]).current_dir(&output);
    assert!(check.status().expect("sha256sum is installed").success());
}
