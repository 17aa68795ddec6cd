//! Runs the release command, with its smoke tests, on the binary that the other tests use.

use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "manual: needs root; a step of .ci/long"]
fn the_release_artifacts_install_and_serve() {
    let output = tempfile::tempdir().expect("a temporary directory");
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut release = Command::new(repository.join("deploy/release/release.py"));
    release.args(["--binary", env!("CARGO_BIN_EXE_synod"), "--output"]).arg(output.path());
    // The .rpm needs rpmbuild.
    release.args(["--only", "archive", "deb", "wheel", "image"]);
    // With this binary and fast compression, the image is larger than that of a release.
    release.args(["--max-image-size", "29"]).env("ZSTD_CLEVEL", "3");
    assert!(release.status().expect("Python 3 is installed").success());

    let mut check = Command::new("sha256sum");
    check.args(["--check", "--quiet", "SHA256SUMS"]).current_dir(&output);
    assert!(check.status().expect("sha256sum is installed").success());
}
