//! A broker that cannot create more threads or allocate more memory.

use std::io::{ErrorKind, Write as _};
use std::net::TcpStream;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use seccompiler::{TargetArch, apply_filter, compile_from_json};
use serde_json::{Value, json};
use synod_broker::config::HostPort;
use synod_server::http::{Health, HttpServer};
use synod_server::metrics::Metrics;

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::wire::{Connection, READ_TIMEOUT, create_topic, produce_request};

/// Has a call fail for this thread and whatever it starts.
fn refuse(call: &Value, errno: i32) {
    let arch: TargetArch = std::env::consts::ARCH.try_into().expect("an architecture with a table");
    let text = json!({ "calls": {
        "mismatch_action": "allow", "match_action": { "errno": errno }, "filter": [call],
    }});
    let programs = compile_from_json(text.to_string().as_bytes(), arch).expect("a filter");
    apply_filter(&programs["calls"]).expect("a filter for this thread");
}

/// From now on this thread can start processes, but no threads, and so can whatever it starts.
fn refuse_threads() {
    const CLONE_THREAD: u64 = 0x1_0000;
    const NOT_THERE: i32 = 38;
    const AGAIN: i32 = 11;
    let thread = json!({ "index": 0, "type": "qword", "op": { "masked_eq": CLONE_THREAD },
        "val": CLONE_THREAD });
    refuse(&json!({ "syscall": "clone", "args": [thread] }), AGAIN);
    // Its arguments cannot be looked at; without it the other one is called.
    refuse(&json!({ "syscall": "clone3" }), NOT_THERE);
}

fn serve_without_threads(data_dir: &str) -> Output {
    refuse_threads();
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    command.env_clear().args(["serve", "--data-dir", data_dir]).stdin(Stdio::null());
    for listener in ["--listen", "--peer-listen", "--http-listen"] {
        command.args([listener, "127.0.0.1:0"]);
    }
    command.output().expect("it runs")
}

#[test]
fn a_broker_that_gets_no_thread_says_so() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data_dir = directory.path().join("data").display().to_string();
    let output = thread::spawn(move || serve_without_threads(&data_dir)).join().expect("it ends");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("synod: ") && !stderr.contains("panicked"), "{stderr}");
    assert!(stderr.contains("cannot start a thread: "), "{stderr}");
}

/// The first threads may be the last that there are; by then tasks are running.
#[test]
fn a_server_that_gets_no_thread_is_an_error_to_the_task_that_starts_it() {
    let start = async {
        HttpServer::start(&HostPort::loopback(0), Arc::new(Metrics::new()), Health::new()).err()
    };
    let refused = thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        refuse_threads();
        runtime.expect("a runtime").block_on(start)
    });
    let error = refused.join().expect("no panic").expect("no thread");
    assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}");
}

#[test]
fn a_request_for_which_there_is_no_memory_is_refused() {
    const REQUEST_SIZE: i32 = 100 << 20;
    let mut broker = Broker::start_without_reserved_memory(&[]);
    let connection = &mut Connection::open(broker.kafka());
    create_topic(connection, "small", 1, &[]);
    let status = format!("/proc/{}/status", broker.id());
    let status = std::fs::read_to_string(status).expect("the process's status");
    let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")).expect("its size");
    let size: u64 = size.trim().trim_end_matches(" kB").parse().expect("a number");
    let limit = Some((size << 10) + (REQUEST_SIZE as u64) * 3 / 4);
    let pid = Pid::from_raw(broker.id().cast_signed());
    prlimit(pid, Resource::As, Rlimit { current: limit, maximum: limit }).expect("a limit");

    let mut large = TcpStream::connect(broker.kafka()).expect("a connection");
    large.write_all(&REQUEST_SIZE.to_be_bytes()).expect("sent");
    // The broker closes the connection in the middle of it.
    while large.write_all(&[0; 16 << 10]).is_ok() {}
    let deadline = Instant::now() + READ_TIMEOUT;
    while !broker.stderr().contains("not enough memory for a request") {
        assert!(broker.is_running() && Instant::now() < deadline, "{}", broker.stderr());
    }
    let records = Batch::of(&["0"]).encode();
    let response = connection.call(9, &produce_request("small", 0, -1, records));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}
