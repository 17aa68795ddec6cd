//! Runs the manual's steps under a real systemd, in a virtual machine without a network card.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::chaos::cluster::broker_binary;
use crate::interop::install;
use crate::interop::manual::{Block, blocks};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const TEST: &str = "the_steps_of_the_manual_work_under_systemd";

/// Replaces a line `manual PAGE TEXT` by the first block of that page that contains the text.
fn expand(line: &str) -> String {
    let Some((page, text)) = line.strip_prefix("manual ").and_then(|it| it.split_once(' ')) else {
        return format!("{line}\n");
    };
    let block = blocks_of(page).into_iter().find(|it| it.text.contains(text)).expect(line);
    // The unit runs the broker.
    let lines = block.text.lines().filter(|it| !it.starts_with("synod serve"));
    // `set -e` alone ignores a failure before `&&`.
    lines.chain(["(exit $?)"]).flat_map(|it| [it, "\n"]).collect()
}

fn blocks_of(page: &str) -> Vec<Block> {
    blocks(&fs::read_to_string(Path::new(ROOT).join("docs").join(page)).expect(page))
}

fn source(name: &str) -> String {
    format!("{ROOT}/broker/tests/interop/systemd/{name}")
}

fn steps() -> String {
    fs::read_to_string(source("steps")).expect("a script").lines().map(expand).collect()
}

#[test]
fn steps_include_every_block_that_names_the_test() {
    let steps = steps();
    for block in ["deployment.md", "security.md"].into_iter().flat_map(blocks_of) {
        assert!(
            block.test.as_deref() != Some(TEST) || steps.contains(&block.text),
            "{}",
            block.text
        );
    }
}

#[test]
#[ignore = "manual: needs root, x86-64, QEMU and mmdebstrap; a step of .ci/long"]
fn the_steps_of_the_manual_work_under_systemd() {
    let run = |script: &str, args: &[&Path]| {
        let status = Command::new(source(script)).args(args).status().expect("bash is installed");
        assert!(status.success(), "{script}: {status}");
    };
    let recipe = fs::read_to_string(source("image")).expect("a script");
    let image = install::once("systemd", &recipe, |directory| run("image", &[directory]));
    let work = tempfile::tempdir().expect("a directory");
    let steps = Block { line: 0, language: "sh".into(), test: None, text: steps() };
    fs::write(work.path().join("steps"), &steps.text).expect("a file");
    run("boot", &[&image, &broker_binary(), work.path()]);
    let output = fs::read(work.path().join("output")).expect("the output");
    assert_eq!(steps.missing_from(&String::from_utf8_lossy(&output)), None);
}
