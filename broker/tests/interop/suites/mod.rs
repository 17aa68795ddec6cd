//! Runs the test suites of third-party clients against three Synod brokers.
//!
//! `expected.toml` names each of their tests that does not pass, with the reason. The list may only
//! shrink: an entry whose test passes by now fails the run, as does a test that fails without one.

mod franz_go;
mod librdkafka;

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::interop::install;
use crate::support::cluster::start_three;
use crate::support::differences::Differences;

/// How long three brokers may take until they serve.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How long one test may take before it counts as failed.
const TEST_TIMEOUT: Duration = Duration::from_secs(900);

/// Tests that run at once. Most of them wait most of the time.
const AT_ONCE: usize = 3;

/// A client's tests, and the brokers that they are made for.
struct Suite {
    name: &'static str,
    /// More arguments for every broker.
    brokers: &'static [&'static str],
    tests: Vec<String>,
    command: Box<CommandOf>,
    /// What became of the test, by what it printed.
    judge: fn(&str, &str) -> End,
}

/// The command that runs one test, given where the brokers are.
type CommandOf = dyn Fn(&str, &str) -> Command + Sync;

/// What became of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Passed,
    Failed,
    /// The test itself found that these brokers are not for it.
    Skipped,
}

impl End {
    fn name(self) -> &'static str {
        match self {
            End::Passed => "passed",
            End::Failed => "failed",
            End::Skipped => "skipped",
        }
    }
}

/// Minutes of work, and of interest only to who changes what clients see.
#[test]
#[ignore = "manual: the suites of other clients take half an hour"]
fn suites_of_the_clients() {
    let only = env::var("TEST_SUITE_TESTS").ok();
    let mut expected = Differences::load(&folder().join("expected.toml"));
    let known: Vec<String> = expected.unmet().into_iter().map(str::to_owned).collect();
    let mut wrong = Vec::new();
    let suites = [
        franz_go::suite(),
        librdkafka::suite(),
        librdkafka::consumer_protocol_suite(),
        librdkafka::suite_without_creation(),
        librdkafka::share_suite(),
    ];
    for mut suite in suites {
        let name = suite.name;
        suite.tests.retain(|test| {
            only.as_ref().is_none_or(|only| format!("{name}: {test}").contains(only))
        });
        for (test, end, log) in run(&suite, &known) {
            let case = suite.case(test);
            let known = if end == End::Passed { None } else { expected.expected(&case) };
            if end != End::Passed && known.is_none_or(|known| known.synod != end.name()) {
                wrong.push(format!("{case} {}: see {}", end.name(), log.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "not in expected.toml:\n{}", wrong.join("\n"));
    let unmet = expected.unmet();
    let is_whole = only.is_none();
    assert!(!is_whole || unmet.is_empty(), "they pass, drop them from expected.toml: {unmet:#?}");
}

/// This folder.
fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop/suites")
}

impl Suite {
    /// A test's name in `expected.toml`.
    fn case(&self, test: &str) -> String {
        format!("{}: {test}", self.name)
    }
}

/// Runs the tests of a suite, some at a time. Those that fail so, and are not known to, have a
/// second try alone: on a busy machine they may miss their own time limits.
fn run<'a>(suite: &'a Suite, known: &[String]) -> Vec<(&'a str, End, PathBuf)> {
    if suite.tests.is_empty() {
        return Vec::new();
    }
    let (mut brokers, _directory) = start_three(suite.brokers, START_TIMEOUT);
    let bootstrap = brokers.bootstrap().join(",");
    let run = |test: &str| run_test(suite, test, &bootstrap);
    let (tests, ends) = (Mutex::new(suite.tests.iter()), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(test) = next(&tests) {
                    let (end, log) = run(test);
                    ends.lock().expect("no other test panicked").push((test.as_str(), end, log));
                }
            });
        }
    });
    let mut ends = ends.into_inner().expect("no test panicked");
    for (test, end, log) in &mut ends {
        if *end == End::Failed && !known.contains(&suite.case(test)) {
            (*end, *log) = run(test);
        }
    }
    for node in brokers.nodes() {
        assert!(brokers.is_running(node), "broker {node} ended:\n{}", brokers.log_tail(node));
    }
    ends
}

fn next<'a>(tests: &Mutex<std::slice::Iter<'a, String>>) -> Option<&'a String> {
    tests.lock().expect("no other test panicked").next()
}

/// Runs one test. Everything that it printed is in the returned file.
fn run_test(suite: &Suite, test: &str, bootstrap: &str) -> (End, PathBuf) {
    let directory = install::root().join("suites").join(suite.name);
    fs::create_dir_all(&directory).expect("a folder for logs");
    let path = directory.join(format!("{test}.log"));
    let log = File::create(&path).expect("a log");
    let mut command = (suite.command)(test, bootstrap);
    command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
    let begun = Instant::now();
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let (pid, (ended, end)) = (Pid::from_child(&child), mpsc::channel::<()>());
    thread::scope(|scope| {
        scope.spawn(move || {
            if end.recv_timeout(TEST_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                // It can only fail for a process that has ended.
                let _ = kill_process(pid, Signal::KILL);
            }
        });
        child.wait().expect("a child");
        drop(ended);
    });
    let printed = String::from_utf8_lossy(&fs::read(&path).expect("the log")).into_owned();
    let end = (suite.judge)(test, &printed);
    println!("{}: {test} {} after {} s", suite.name, end.name(), begun.elapsed().as_secs());
    (end, path)
}
