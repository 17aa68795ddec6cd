//! The start and the end of a cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};

use super::{Dev, dev, until};
use crate::support::cli::json;
use crate::support::process::{RUN_TIMEOUT, run};

/// The supervisor and its children.
fn processes_of(cluster: &Dev) -> Vec<i32> {
    let supervisor = cluster.about["pid"].as_i64().expect("an id") as i32;
    let all = synod_system::parents().expect("the processes").into_iter();
    all.filter(|(id, parent)| [id, parent].contains(&&supervisor)).map(|(id, _)| id).collect()
}

fn any_runs(processes: &[i32]) -> bool {
    let all = synod_system::parents().expect("the processes");
    processes.iter().any(|id| all.contains_key(id))
}

fn signal(process: u32, signal: Signal) {
    kill_process(Pid::from_raw(process.cast_signed()).expect("an id"), signal).expect("a process");
}

#[test]
fn nothing_remains_when_the_supervisor_or_its_parent_ends_while_a_broker_is_paused() {
    for (has_shell, end) in [(false, Signal::TERM), (false, Signal::KILL), (true, Signal::KILL)] {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#""$0" dev --json & read line"#, env!("CARGO_BIN_EXE_synod")]);
        let mut cluster = if has_shell { Dev::start_with(&mut shell) } else { Dev::start(&[]) };
        cluster.act("pause 1");
        let processes = processes_of(&cluster);
        assert_eq!(processes.len(), 3, "a supervisor, a guard and a broker");
        let directory = Path::new(cluster.text("directory")).to_owned();
        let remains = || directory.exists() || any_runs(&processes);
        assert!(directory.join("broker-1").exists());
        signal(cluster.process.id(), end);
        let status = cluster.process.wait().expect("its end");
        assert!(end == Signal::KILL || status.success() && !remains(), "{status}");
        until(|| !remains());
    }
}

#[test]
fn end_of_the_parent_is_logged_and_a_flag_outlives_it() {
    for flag in ["", "--outlive-parent"] {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#""$0" dev --json $1 & read line"#, env!("CARGO_BIN_EXE_synod"), flag]);
        let mut cluster = Dev::start_with(&mut shell);
        cluster.process.wait().expect("the shell's end");
        if !flag.is_empty() {
            cluster.act("restart 1");
            cluster.cli.produce("t", 0..1);
            signal(cluster.about["pid"].as_u64().expect("an id") as u32, Signal::TERM);
        }
        let log = io::read_to_string(cluster.process.stderr.take().expect("a pipe")).expect("text");
        assert_eq!(log.contains("--outlive-parent"), flag.is_empty(), "{log}");
    }
}

#[test]
fn restart_logs_no_warning() {
    let script = r#"seq 100 | "$0" produce t && "$0" dev restart 1 && "$0" consume t -e | wc -l"#;
    let output =
        run(dev(&["--", "sh", "-c", script, env!("CARGO_BIN_EXE_synod")]), b"", RUN_TIMEOUT);
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "100");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("WARN"), "{output:?}");
}

#[test]
fn command_gets_the_addresses_and_its_end_is_reported() {
    let script = r#"echo hello | "$0" produce t && "$0" consume t -g g -c 1 && "$0" dev status >/dev/null
        echo "$AWS_ACCESS_KEY_ID ${SYNOD_CLIENT_USER-none}"; exit 7"#;
    for (words, code, expected) in [
        (&["sh", "-c", script, env!("CARGO_BIN_EXE_synod")][..], 7, "hello\nown none\n"),
        (&["sh", "-c", "kill -9 $$"], 137, ""),
        (
            &["/absent"],
            127,
            "synod: cannot run \"/absent\": No such file or directory (os error 2)\n",
        ),
    ] {
        let mut command = dev(&["--"]);
        command.args(words).env("AWS_ACCESS_KEY_ID", "own").env("SYNOD_CLIENT_USER", "production");
        let output = run(command, b"", RUN_TIMEOUT);
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        // A broker may warn about the test machine.
        let lines = printed.split_inclusive('\n').filter(|line| !line.starts_with("broker 1: "));
        assert_eq!((output.status.code(), &*lines.collect::<String>()), (Some(code), expected));
    }
}

#[test]
fn sigterm_reaches_the_command() {
    let mut cluster = Dev::start_with(&mut dev(&["--json", "--", "cat"]));
    let _input = cluster.process.stdin.take();
    signal(cluster.process.id(), Signal::TERM);
    assert_eq!(cluster.process.wait().expect("its end").code(), Some(143));
}

#[test]
fn command_ends_when_the_supervisor_is_killed() {
    let mut cluster = Dev::start_with(&mut dev(&["--json", "--", "sleep", "600"]));
    // The command has started, and its guard knows it, before the first action is served.
    cluster.act("status");
    let processes = processes_of(&cluster);
    assert_eq!(processes.len(), 5, "a supervisor, two guards, a broker and the command");
    signal(cluster.process.id(), Signal::KILL);
    cluster.process.wait().expect("its end");
    until(|| !any_runs(&processes));
}

#[test]
fn failed_startup_names_its_cause_and_leaves_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    for (flag, code, reason) in [
        ("--set=shard=2", 2, "unknown key \"shard\""),
        ("--set=data_dir=/kept", 2, "synod dev chooses data_dir itself"),
        ("--brokers=0", 2, "0 is not in 1..=5"),
        ("--apply=absent.toml", 1, "--apply: cannot read absent.toml"),
    ] {
        let mut command = dev(&[flag, "--", "echo", "started"]);
        command.env("TMPDIR", directory.path());
        let output = run(command, b"", RUN_TIMEOUT);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!((output.status.code(), errors.lines().count()), (Some(code), 1), "{errors}");
        assert!(errors.contains(reason) && output.stdout.is_empty(), "{errors}");
        assert_eq!(fs::read_dir(&directory).expect("a directory").count(), 0);
    }
    let mut command = dev(&["--json"]);
    command.env("TMPDIR", directory.path().join("absent"));
    let output = run(command, b"", RUN_TIMEOUT);
    assert!(String::from_utf8_lossy(&output.stderr).contains("set TMPDIR"), "{output:?}");
}

#[test]
fn only_the_flags_of_an_action_may_precede_it() {
    let cluster = Dev::start(&[]);
    let url = cluster.text("control");
    for flag in ["--brokers=3", "--apply=topics.toml", "--set=shards=1"] {
        cluster.cli.fails(&format!("dev {flag} --url {url} kill 1"), "start a new cluster");
    }
    let status = json(&cluster.cli.run(&format!("dev --json --url {url} status")));
    assert_eq!(status["brokers"][0]["state"], "running");
}

#[test]
fn broker_starts_with_a_file_of_the_macos_finder_in_every_directory() {
    fn litter(directory: &Path) {
        let entries = fs::read_dir(directory).expect("a directory").flatten();
        entries.filter(|entry| entry.path().is_dir()).for_each(|entry| litter(&entry.path()));
        fs::write(directory.join(".DS_Store"), b"\0\0\0\x01Bud1").expect("a file");
    }
    let cluster = Dev::start(&[]);
    cluster.cli.produce("t", 0..10);
    cluster.cli.run("kv put key value");
    cluster.act("kill 1");
    litter(Path::new(cluster.text("directory")));
    cluster.act("restart 1");
    assert_eq!(cluster.cli.records("t").len(), 10);
    cluster.cli.run("topic delete t --purge --yes");
    cluster.act("restart 1");
    assert!(cluster.cli.run("kv get key").contains("value"));
}

/// Every tenth cluster has three brokers, and every second one ends by `kill -9`.
#[test]
#[ignore = "long"]
fn two_hundred_clusters_eight_at_a_time_share_no_port_and_leave_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let ports_in_use = Mutex::new(BTreeSet::new());
    let one = |number: usize| {
        let brokers = if number.is_multiple_of(10) { "--brokers=3" } else { "--brokers=1" };
        let mut cluster =
            Dev::start_with(dev(&["--json", brokers]).env("TMPDIR", directory.path()));
        let keys = ["brokers", "registry", "sqs", "kv", "http", "control"];
        let addresses = keys.iter().flat_map(|key| cluster.text(key).split(','));
        let ports =
            Vec::from_iter(addresses.flat_map(|text| text.rsplit(':').next()).map(String::from));
        assert!(ports.iter().all(|port| ports_in_use.lock().expect("a lock").insert(port.clone())));
        cluster.cli.feed("produce t", &number.to_string());
        cluster.act("restart 1");
        assert_eq!(cluster.cli.run("consume t --exit"), format!("{number}\n"));
        let processes = processes_of(&cluster);
        ports_in_use.lock().expect("a lock").retain(|port| !ports.contains(port));
        signal(cluster.process.id(), [Signal::TERM, Signal::KILL][number / 8 % 2]);
        cluster.process.wait().expect("its end");
        until(|| !any_runs(&processes));
    };
    thread::scope(|scope| {
        for first in 0..8 {
            scope.spawn(move || (first..200).step_by(8).for_each(one));
        }
    });
    assert_eq!(fs::read_dir(&directory).expect("a directory").count(), 0);
}
