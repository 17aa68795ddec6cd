//! The wrappers of `synod dev` in `client/testing` pass their tests and examples, which the manual
//! quotes. `deploy/release/smoke/wrappers.py` runs them with the installed packages.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::{install, manual};
use crate::support::process::{self, RUN_TIMEOUT};

const PAGE: &str = include_str!("../../../docs/testing-applications.md");

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/testing").join(path)
}

/// Tools write their caches beside the sources.
fn copy_of(language: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let mut copy = Command::new("cp");
    copy.arg("-R").arg(source(language).join("."));
    run(copy, directory.path(), &["."]);
    directory
}

#[track_caller]
fn run(mut command: Command, directory: &Path, words: &[&str]) -> String {
    command.args(words).current_dir(directory).env("SYNOD_BINARY", env!("CARGO_BIN_EXE_synod"));
    command.env("SYNOD_TEST_SERVICE", source("service/service.toml"));
    let output = process::run(command, b"", RUN_TIMEOUT);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn examples_on_the_page_are_quoted_from_tested_files() {
    let lines = |text: &str| Vec::from_iter(text.lines().map(str::trim)).join("\n");
    let mut count = 0;
    for block in manual::blocks(PAGE) {
        let file = match block.language.as_str() {
            "python" => "python/tests/test_payments.py",
            "js" => "node/tests/orders.test.mjs",
            "java" => "java/src/test/java/synod/junit/OrdersTest.java",
            _ => continue,
        };
        let tested = lines(&fs::read_to_string(source(file)).expect("an example"));
        assert!(tested.contains(&lines(&block.text)), "line {} is not in {file}", block.line);
        count += 1;
    }
    assert!(count >= 3);
}

#[test]
fn service_that_the_wrappers_start_is_that_of_the_tutorial() {
    let tutorial = include_str!("../../../docs/secured-service.md");
    let read = |name| fs::read_to_string(source("service").join(name)).expect("a file");
    assert!(tutorial.contains(&format!("service.toml <<'END'\n{}END\n", read("service.toml"))));
    assert!(tutorial.contains(&format!("echo '{}'", read("order.avsc").trim())));
}

#[test]
#[ignore = "interop: needs Python"]
fn pytest_fixture_passes_its_examples() {
    let directory = copy_of("python");
    let modules = std::env::join_paths([directory.path(), &install::python("pytest.txt")]);
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", modules.expect("paths")).env("PYTEST_PLUGINS", "synod_testing.plugin");
    python.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
    run(python, directory.path(), &["-m", "pytest", "tests"]);
}

#[test]
#[ignore = "interop: needs Node.js"]
fn npm_package_passes_its_examples() {
    let directory = copy_of("node");
    let modules = install::node().join("node_modules");
    symlink(modules, directory.path().join("node_modules")).expect("a link");
    run(Command::new("node"), directory.path(), &["--test", "tests/orders.test.mjs"]);
}

#[test]
#[ignore = "interop: needs Java and Maven"]
fn junit_extension_passes_its_linter_and_its_examples() {
    let directory = copy_of("java");
    let output = run(Command::new("mvn"), directory.path(), &["-B", "checkstyle:check", "package"]);
    assert!(output.contains("Tests run: 5, Failures: 0"), "{output}");
}

#[test]
#[ignore = "interop: needs Go"]
fn go_example_passes() {
    run(Command::new("go"), &source("go"), &["test", "-mod=readonly", "-count=1"]);
}
