//! Runs operator commands on a test cluster, and prints them with their output.

use std::fs;
use std::process::Stdio;

use serde_json::Value;

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::support::cli::{command_at, json};

impl TestCluster {
    /// Whether a command succeeds, and what it prints. Its words are split at spaces.
    pub(crate) fn attempt(&self, line: &str) -> (bool, String, String) {
        let mut command =
            command_at(&self.bootstrap().join(","), &line.split(' ').collect::<Vec<_>>());
        let output = command.stdin(Stdio::null()).output().expect("the binary runs");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        (output.status.success(), out, err)
    }

    fn expect(&self, line: &str, succeeds: bool) -> String {
        let (success, out, err) = self.attempt(line);
        print!("$ synod {line}\n{err}{out}");
        assert_eq!(success, succeeds, "{line}");
        out + &err
    }

    pub(crate) fn run(&self, line: &str) -> String {
        self.expect(line, true)
    }

    pub(crate) fn refused(&self, line: &str, reason: &str) {
        assert!(self.expect(line, false).contains(reason), "{reason}");
    }

    pub(crate) fn ask(&self, line: &str) -> Value {
        let (success, out, err) = self.attempt(&format!("{line} --json"));
        assert!(success, "{line}: {err}");
        json(&out)
    }

    /// Looks again and again until something is so.
    pub(crate) fn until(&mut self, what: &str, mut is_so: impl FnMut(&mut TestCluster) -> bool) {
        let started = std::time::Instant::now();
        while !is_so(self) {
            assert!(started.elapsed() < WAIT_TIMEOUT, "never: {what}");
            std::thread::sleep(5 * super::cluster::LOOK_PAUSE);
        }
    }

    pub(crate) fn voters(&self) -> Vec<u64> {
        let voters = self.ask("cluster rebalance --dry-run")["voters"].clone();
        serde_json::from_value(voters).expect("ids")
    }

    /// One more broker.
    pub(crate) fn join(&mut self) -> u32 {
        let node = self.add().expect("free ports");
        self.restart(node);
        println!("# broker {node} has joined");
        node
    }

    /// A broker dies, and its disk with it.
    pub(crate) fn lose_disk(&mut self, node: u32) {
        self.kill(node);
        fs::remove_dir_all(self.data_dir(node)).expect("a directory");
        println!("# broker {node} has lost its disk");
    }

    /// Waits until the controller knows that these are lost.
    pub(crate) fn wait_lost(&mut self, ids: &str) {
        self.until("they are lost", |it| {
            it.attempt(&format!("cluster unsafe-recover {ids} --dry-run")).0
        });
    }

    /// Stops and starts one broker after the other, as the manual says.
    pub(crate) fn roll(&mut self) {
        for node in self.nodes() {
            assert!(self.stop(node, WAIT_TIMEOUT).is_some_and(|status| status.success()));
            self.restart(node);
            let (is_well, out, err) = self.attempt("cluster health --wait=60");
            assert!(is_well, "{out}{err}");
        }
    }
}
