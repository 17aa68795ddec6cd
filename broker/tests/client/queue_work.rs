//! `synod queue work` against a live broker.

use std::fs;
use std::io::{BufRead, BufReader, Lines};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, ChildStderr, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::share::{broker, short_lock_ms};
use crate::support::broker::Broker;
use crate::support::cli::{command, feed, json, printed, refused, run, topic, unique};
use crate::support::namespaces;

/// Makes a queue of a topic. Apache Kafka has no backoff, and no dead-letter topics.
fn create(broker: &Broker, topic: &str, flags: &[&str]) {
    let is_synod = std::env::var_os("TEST_INTEROP_BROKERS").is_none();
    let backoff: &[_] = if is_synod { &["--backoff=0"] } else { &[] };
    printed(broker, &[&["queue", "create", topic, "--no-dead-letters"], backoff, flags].concat());
}

/// A queue with one partition and these lines.
fn queue(broker: &Broker, lines: &str) -> String {
    let topic = topic(broker, "jobs", "1");
    create(broker, &topic, &[]);
    feed(broker, &["produce", &topic], lines.as_bytes());
    topic
}

fn work<'a>(queue: &'a str, flags: &[&'a str], script: &'a str) -> Vec<&'a str> {
    [&["queue", "work", queue], flags, &["--", "sh", "-c", script]].concat()
}

/// Offset, delivery count and outcome of each job, sorted.
fn outcomes(output: &[u8]) -> Vec<String> {
    let line = |line| {
        let job = json(line);
        assert_eq!(job["error"], Value::Null, "{job}");
        format!("{} {} {}", job["offset"], job["delivery_count"], job["outcome"]).replace('"', "")
    };
    let mut lines: Vec<_> = str::from_utf8(output).expect("text").lines().map(line).collect();
    lines.sort();
    lines
}

#[test]
fn exit_code_decides_the_outcome() {
    let broker = broker();
    let topic = queue(&broker, "ok\nbad\nflaky\ncrash\n");
    let script = r#"echo noise; case $(cat)-$SYNOD_JOB_DELIVERY_COUNT in
        bad-*) exit 65;; flaky-1) exit 1;; crash-*) kill -9 $$;; esac"#;
    let output = run(&broker, &work(&topic, &["-j", "3", "-e", "-J"], script));
    assert!(output.status.success(), "{output:?}");
    let mut expected = vec!["0 1 accepted", "1 1 rejected", "2 1 released", "2 2 accepted"];
    expected.extend([
        "3 1 released",
        "3 2 released",
        "3 3 released",
        "3 4 released",
        "3 5 released",
    ]);
    assert_eq!(outcomes(&output.stdout), expected);
    assert_eq!(String::from_utf8_lossy(&output.stdout).matches(r#""next":"dropped""#).count(), 2);
    assert_eq!(String::from_utf8_lossy(&output.stderr), "noise\n".repeat(9));
    assert_eq!(printed(&broker, &work(&topic, &["-e"], "cat")), "");
}

#[test]
fn a_job_gets_any_key_and_headers_without_a_shell() {
    let broker = broker();
    let topic = topic(&broker, "jobs", "2");
    create(&broker, &topic, &[]);
    let large = "k".repeat(200_000);
    let now = std::time::UNIX_EPOCH.elapsed().expect("a clock").as_millis();
    let records = [
        r#""key":"$(id) *","headers":[{"name":"trace-id","value":"a=b"},{"name":"x","value":null}]"#,
        r#""key":{"base64":"AP8="},"headers":[{"name":"=\u0000","value":"\u0000"}]"#,
        &format!(r#""key":"{large}""#),
    ];
    let line =
        |fields| format!(r#"{{"partition":1,"timestamp":{now},"value":"{large}",{fields}}}"#);
    feed(&broker, &["produce", &topic, "--json"], records.map(line).join("\n").as_bytes());
    let args = ["queue", "work", &topic, "-g", &topic, "-e", "--", "env"];
    let output = command(&broker, &args).env("SYNOD_JOB_KEY", "inherited").output();
    let output = output.expect("the binary runs");
    assert!(output.status.success(), "{output:?}");
    let output = String::from_utf8_lossy(&output.stdout);
    let variables: Vec<_> = output.lines().filter_map(|it| it.strip_prefix("SYNOD_JOB_")).collect();
    let expected = format!(
        r#"DELIVERY_COUNT=1
HEADERS=[{{"name":"trace-id","value":"a=b"}},{{"name":"x","value":null}}]
HEADER_TRACE_ID=a=b
KEY=$(id) *
KEY_BASE64=JChpZCkgKg==
OFFSET=0
PARTITION=1
TIMESTAMP={now}
TOPIC={topic}
DELIVERY_COUNT=1
HEADERS=[{{"name":"=\u0000","value":"\u0000"}}]
KEY_BASE64=AP8=
OFFSET=1
PARTITION=1
TIMESTAMP={now}
TOPIC={topic}
DELIVERY_COUNT=1
HEADERS=[]
OFFSET=2
PARTITION=1
TIMESTAMP={now}
TOPIC={topic}
TRUNCATED=1"#
    );
    assert_eq!(variables.join("\n"), expected);
}

#[test]
fn jobs_run_concurrently_and_a_count_leaves_the_rest_untouched() {
    let broker = broker();
    let topic = queue(&broker, &"job\n".repeat(6));
    let directory = tempfile::tempdir().expect("a directory");
    // No job ends before three have started.
    let script = format!(
        "cd {}; touch $SYNOD_JOB_OFFSET; until [ $(ls | wc -l) -ge 3 ]; do sleep 0.05; done",
        directory.path().display()
    );
    let flags = ["-j", "3", "-c", "4", "--job-timeout", "30s", "-J"];
    let first = printed(&broker, &work(&topic, &flags, &script));
    assert_eq!(outcomes(first.as_bytes()), [0, 1, 2, 3].map(|it| format!("{it} 1 accepted")));
    let rest = printed(&broker, &work(&topic, &["-j", "3", "-e", "-J"], "true"));
    assert_eq!(outcomes(rest.as_bytes()), ["4 1 accepted", "5 1 accepted"]);
}

#[test]
fn a_job_keeps_its_lock_until_it_ends_or_times_out() {
    let broker = broker();
    let topic = queue(&broker, "slow\n");
    create(&broker, &topic, &["--lock-duration", &format!("{}ms", short_lock_ms())]);
    let output = run(&broker, &work(&topic, &["-c", "1", "--job-timeout", "100ms"], "sleep 600"));
    let result = "killed at the job timeout; released for another delivery";
    assert_eq!(
        String::from_utf8_lossy(&output.stderr),
        format!("synod: {topic}-0, offset 0, delivery 1: {result}\n")
    );
    let script = format!("sleep $(({} * 3 / 2000))", short_lock_ms());
    let output = printed(&broker, &work(&topic, &["-j", "2", "-e", "-J"], &script));
    assert_eq!(outcomes(output.as_bytes()), ["0 2 accepted"]);
}

#[test]
fn a_command_that_cannot_start_costs_no_delivery() {
    let broker = broker();
    let topic = queue(&broker, "a\nb\nc\n");
    let directory = tempfile::tempdir().expect("a directory");
    let script = directory.path().join("job");
    let path = script.to_str().expect("text");
    let fails = |program| {
        let args = ["queue", "work", &topic, "-g", &topic, "-j", "3", "--", program];
        let (code, error) = refused(&broker, &args);
        assert!(code == 1 && error.contains(&format!("cannot run {program}")), "{error}");
    };
    fails("no-such-program");
    fs::write(&script, "#!/no/such/interpreter\n").expect("written");
    fails(path);
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("executable");
    fails(path);
    let output = printed(&broker, &work(&topic, &["-e", "-J"], "true"));
    assert_eq!(outcomes(output.as_bytes()), ["0 1 accepted", "1 1 accepted", "2 1 accepted"]);
}

#[test]
fn worker_takes_only_an_existing_queue_and_its_own_topics() {
    let broker = broker();
    let jobs = queue(&broker, "a\n");
    let plain = topic(&broker, "plain", "1");
    feed(&broker, &["produce", &plain], b"b\n");
    let readers = unique("readers");
    let mistyped = unique("jbos");
    printed(&broker, &["consume", &jobs, "-g", &readers, "-e"]);
    for (first, flags, reason) in [
        (&plain, &["-e"][..], format!("`synod queue create {plain}`")),
        (&jobs, &["-e", "-g", &mistyped], format!("queue {mistyped} does not exist")),
        (&jobs, &["-e", "-g", &readers], readers.clone()),
        (&plain, &["-e", "-g", &jobs], format!("does not read {plain}")),
    ] {
        let (code, error) = refused(&broker, &work(first, flags, "cat"));
        assert!(code == 1 && error.contains(&reason), "{error}");
    }
    assert_eq!(printed(&broker, &work(&jobs, &["-e", "-g", &jobs], "cat")), "a");
}

type Running = (Child, Lines<BufReader<ChildStderr>>);

/// A worker whose job has printed `started`.
fn running(broker: &Broker, topic: &str, slots: &str, script: &str) -> Running {
    let mut command = command(broker, &work(topic, &["-J", "-j", slots], script));
    let mut worker =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    let mut lines = BufReader::new(worker.stderr.take().expect("a pipe")).lines();
    assert_eq!(lines.next().expect("a line").expect("text"), "started");
    (worker, lines)
}

/// A worker whose job runs, and that has taken note of a first signal.
fn stopping(broker: &Broker, topic: &str, slots: &str, script: &str) -> Running {
    let (worker, mut lines) = running(broker, topic, slots, script);
    kill_process(Pid::from_child(&worker), Signal::TERM).expect("signalled");
    let line = lines.next().expect("a line").expect("text");
    assert!(line.contains("a second signal kills"), "{line}");
    (worker, lines)
}

#[test]
fn one_signal_lets_jobs_finish_and_a_second_kills_and_releases_them() {
    let broker = broker();
    let topic = queue(&broker, "a\nb\n");
    let (worker, lines) = stopping(&broker, &topic, "1", "sleep 600 & echo started; wait");
    // The worker takes two signals within 250 ms for one.
    std::thread::sleep(std::time::Duration::from_millis(250));
    kill_process(Pid::from_child(&worker), Signal::INT).expect("signalled");
    // The pipe closes only when the job's own child is gone too.
    assert_eq!(lines.count(), 1);
    let output = worker.wait_with_output().expect("it ends");
    assert_eq!(
        (output.status.code(), outcomes(&output.stdout)),
        (Some(1), vec!["0 1 released".into()])
    );

    let directory = tempfile::tempdir().expect("a directory");
    let gate = directory.path().join("gate");
    let script = format!("echo started; until [ -e {} ]; do sleep 0.05; done", gate.display());
    let (worker, _lines) = stopping(&broker, &topic, "1", &script);
    // Meanwhile the partition's other job goes to another worker.
    let rest = printed(&broker, &work(&topic, &["-c", "1", "-J"], "true"));
    assert_eq!(outcomes(rest.as_bytes()), ["1 1 accepted"]);
    fs::write(gate, "").expect("written");
    let output = worker.wait_with_output().expect("it ends");
    assert_eq!(
        (output.status.code(), outcomes(&output.stdout)),
        (Some(0), vec!["0 2 accepted".into()])
    );
}

#[test]
fn job_ends_with_its_killed_worker_and_goes_to_the_next_one() {
    let broker = broker();
    let topic = queue(&broker, &"x".repeat(900_000));
    let directory = tempfile::tempdir().expect("a directory");
    let pipe = directory.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());
    let script = format!("echo started >&2; sleep 3600 > {} & wait", pipe.display());
    let (mut worker, _lines) = running(&broker, &topic, "1", &script);
    let pipe = fs::File::open(pipe).expect("the job's child opens it");
    worker.kill().expect("killed");
    worker.wait().expect("it ends");
    assert_eq!(std::io::read_to_string(pipe).expect("the job's child ends"), "");
    assert_eq!(printed(&broker, &["queue", "work", &topic, "-e", "--", "wc", "-c"]), "900000\n");
}

#[test]
fn stopping_workers_use_up_no_delivery() {
    let broker = broker();
    let topic = queue(&broker, "");
    printed(&broker, &["queue", "alter", &topic, "--max-deliveries", "2"]);
    feed(&broker, &["produce", &topic], b"slow\n");
    let directory = tempfile::tempdir().expect("a directory");
    let gate = directory.path().join("gate");
    let script = format!("echo started; until [ -e {} ]; do sleep 0.05; done", gate.display());
    // Its free slots have a fetch waiting when the signal arrives.
    let (mut worker, _lines) = stopping(&broker, &topic, "4", &script);
    feed(&broker, &["produce", &topic], b"a\nb\n");
    let rest = printed(&broker, &work(&topic, &["-c", "2", "-J"], "true"));
    fs::write(gate, "").expect("written");
    assert!(worker.wait().expect("it ends").success());
    assert_eq!(outcomes(rest.as_bytes()), ["1 1 accepted", "2 1 accepted"]);
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn worker_reaps_orphans_as_process_1_and_lets_a_job_finish_under_timeout() {
    const SCRIPT: &str = r#"
        set -e
        PATH=$PATH:/usr/sbin:/sbin ip link set lo up
        synod serve > broker.log 2>&1 &
        synod cluster health --wait > health.log
        synod queue create jobs > create.log
        seq 4 | synod produce jobs
        unshare --pid --fork --mount-proc synod queue work jobs --count 1 -- sh -c '
            orphan=$(sleep 0.1 & echo $!)
            while [ -e /proc/$orphan ]; do sleep 0.05; done; echo reaped'
        # With the /proc of the outer namespace. A zombie still accepts signals.
        unshare --pid --fork synod queue work jobs --count 2 --json -- sh -c '
            orphan=$(seq 30 | xargs -n 1 true; sleep 0.1 & echo $!)
            while kill -0 $orphan 2> /dev/null; do sleep 0.05; done; exit 65' |
            grep --count '"exit_code":65'
        timeout 600 synod queue work jobs -- sh -c '
            read -r _ _ _ timeout _ < /proc/$PPID/stat; kill $timeout; sleep 1; echo finished'
    "#;
    let directory = tempfile::tempdir().expect("a directory");
    let output = namespaces::bash(SCRIPT).current_dir(&directory).output().expect("it runs");
    assert_eq!(output.stdout, b"reaped\n2\nfinished\n", "{output:?}");
}
