//! SIGTERM: waiting requests get responses, acked records are synced, and the exit status is 0.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use kafka_protocol::messages::fetch_request::FetchRequest;
use kafka_protocol::messages::metadata_request::MetadataRequest;
use rustix::process::{Pid, Signal, kill_process};

use crate::load::Load;
use crate::support::broker::Broker;
use crate::support::random::seeded_random;
use crate::support::wire::{Connection, create_topic, fetch_request, frame};

/// The promise to operators.
const STOP_PROMISE: Duration = Duration::from_secs(5);

#[test]
fn sigterm_answers_parked_fetches_and_exits_with_0() {
    let mut broker = Broker::start();
    create_topic(&mut Connection::open(broker.kafka()), "quiet", 1, &[]);
    let mut parked: Vec<_> = (0..20)
        .map(|_| {
            let mut connection = Connection::open(broker.kafka());
            let fetch = fetch_request("quiet", 0, 0, 1_000_000);
            connection.send(11, &fetch).expect("a request can be sent");
            connection
        })
        .collect();
    // A second request on each connection shows that the fetch before it has been taken.
    assert!(parked.iter_mut().all(|connection| connection.stays_silent(Duration::from_millis(5))));
    let idle = Connection::open(broker.kafka());
    let (status, time, stderr) = broker.terminate();
    assert_eq!(status.code(), Some(0), "{stderr}");
    assert!(time < STOP_PROMISE, "{time:?}");
    for mut connection in parked {
        let (id, response) = connection.receive::<FetchRequest>(11).expect("a parked answer");
        assert_eq!((id, response.responses[0].partitions[0].error_code), (1, 0));
        assert!(connection.is_closed_silently());
    }
    drop(idle);
}

/// Clients that never read their answers, or never finish a request, cannot hold the broker up.
#[test]
fn sigterm_with_clients_that_hang() {
    let mut broker = Broker::start();
    let metadata = frame(1, 1, &MetadataRequest::default().with_topics(None));
    let mut deaf = Connection::open(broker.kafka());
    deaf.limit_writes(Duration::from_millis(200));
    // Until neither side takes more.
    while deaf.send_bytes(&metadata.repeat(1000)).is_ok() {}
    let mut halting = Connection::open(broker.kafka());
    halting.send_bytes(&metadata[..metadata.len() / 2]).expect("bytes can be sent");
    let (status, time, stderr) = broker.terminate();
    assert_eq!(status.code(), Some(0), "{stderr}");
    assert!(time < STOP_PROMISE, "{time:?}");
}

#[test]
fn sigint_stops_too() {
    let broker = Broker::start();
    broker.signal(Signal::INT);
    let mut broker = broker;
    let (status, time, stderr) = broker.wait();
    assert_eq!(status.code(), Some(0), "{stderr}");
    assert!(time < STOP_PROMISE, "{time:?}");
}

#[test]
fn sighup_stops_in_order_unless_it_is_inherited_as_ignored() {
    for (inherited, signals, cause) in [
        ("--default-signal=HUP", &[Signal::HUP][..], "SIGHUP: stopping"),
        ("--ignore-signal=HUP", &[Signal::HUP, Signal::TERM], "SIGTERM: stopping"),
    ] {
        let data_dir = tempfile::tempdir().expect("a temporary directory");
        let mut command = Command::new("env");
        command.args(["-i", inherited, env!("CARGO_BIN_EXE_synod"), "serve"]);
        command
            .args(["listen", "peer-listen", "http-listen"].map(|it| format!("--{it}=127.0.0.1:0")));
        command.arg("--data-dir").arg(data_dir.path());
        let mut broker =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
        let _ready = BufReader::new(broker.stdout.take().expect("a pipe")).lines().next();
        let status = std::fs::read_to_string(format!("/proc/{}/status", broker.id()));
        for signal in signals {
            kill_process(Pid::from_child(&broker), *signal).expect("it runs");
        }
        let output = broker.wait_with_output().expect("it ends");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && stderr.contains(cause), "{output:?}");
        let status = status.expect("the process status");
        let mask = status.lines().find_map(|it| it.strip_prefix("SigIgn:")).expect("a mask");
        let is_ignored = u64::from_str_radix(mask.trim(), 16).expect("hexadecimal") & 1 == 1;
        assert_eq!(is_ignored, inherited.contains("ignore"));
    }
}

/// What was answered before the end is there after it, although requests were in flight.
#[test]
fn sigterm_under_load_loses_nothing_acked() {
    let mut random = seeded_random();
    let mut broker = Broker::start();
    create_topic(&mut Connection::open(broker.kafka()), "loaded", 1, &[]);
    let mut connection = Connection::open(broker.kafka());
    let mut load = Load::idempotent("loaded", &mut connection);
    for _ in 0..3 {
        let mut connection = Connection::open(broker.kafka());
        load.run(&mut connection, 50, &mut random);
        let (status, _, stderr) = broker.terminate();
        assert_eq!(status.code(), Some(0), "{stderr}");
        broker.restart();
        let mut connection = Connection::open(broker.kafka());
        load.check(&mut connection);
        load.recover(&mut connection);
        load.check(&mut connection);
    }
}

/// A directory whose WAL may hold appends is of a format that builds without a WAL refuse; an
/// orderly stop leaves none, and a directory that they take.
#[test]
fn an_orderly_stop_leaves_no_wal_and_the_plain_format() {
    let mut random = seeded_random();
    let mut broker = Broker::start_with(&["--set", "storage.wal_size=1MiB"]);
    let format = |broker: &Broker| {
        let meta = std::fs::read_to_string(broker.data_dir().join("meta")).expect("it is there");
        meta.lines().nth(1).expect("a format").to_owned()
    };
    let wal_file_count = |broker: &Broker| {
        std::fs::read_dir(broker.data_dir().join("carrier")).map_or(0, Iterator::count)
    };
    create_topic(&mut Connection::open(broker.kafka()), "small", 1, &[]);
    let mut connection = Connection::open(broker.kafka());
    let mut load = Load::idempotent("small", &mut connection);
    for is_orderly in [false, true, false] {
        let mut connection = Connection::open(broker.kafka());
        for tries in 0.. {
            load.run(&mut connection, 50, &mut random);
            if wal_file_count(&broker) > 0 {
                break;
            }
            assert!(tries < 1000, "the WAL is not used");
        }
        assert_eq!(format(&broker), "format 3");
        if is_orderly {
            let (status, _, stderr) = broker.terminate();
            assert_eq!(status.code(), Some(0), "{stderr}");
            assert_eq!((format(&broker).as_str(), wal_file_count(&broker)), ("format 2", 0));
        } else {
            broker.kill();
            assert_eq!(format(&broker), "format 3");
        }
        broker.restart();
        let mut connection = Connection::open(broker.kafka());
        load.check(&mut connection);
        load.recover(&mut connection);
        load.check(&mut connection);
    }
}
