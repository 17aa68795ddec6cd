//! How long clients with default settings wait when the broker that they write to dies or stops.
//!
//! Durations are printed, and only the guarantees are asserted. See `docs/client-timeouts.md`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::iter;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::interop::client::Client;
use crate::interop::world::{WAIT_TIMEOUT, World, id};
use crate::support::figures::Figures;

const CLIENTS: [Client; 4] = [Client::Confluent, Client::Java, Client::FranzGo, Client::Kafkajs];

/// Time from one record of a client to the next.
const PACE: Duration = Duration::from_millis(20);

/// Time for what was done to a broker to show.
const SETTLE: Duration = Duration::from_millis(2500);

/// Time that clients have before an incident. franz-go asks for leaders once in five seconds at
/// most; an incident that follows its start sooner would show that, and no broker.
const CALM: Duration = Duration::from_secs(6);

/// Orderly stops; they take as long as kills, and vary less.
const MOST_STOPS: usize = 10;

/// What the README promises of a leader that dies.
const LIMIT: Duration = Duration::from_secs(2);

/// What clients should wait at most; a wait that is longer is told with its time, for whoever looks
/// into the logs of client and brokers.
const AIM: Duration = Duration::from_millis(700);

/// The end of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Killed,
    Stopped,
    /// Killed after others lead and coordinate in its place: nobody waits for the cluster then, and
    /// what remains is a client's own time.
    Replaced,
}

/// When a broker came to its end, and until when that showed.
#[derive(Debug, Clone, Copy)]
struct Incident {
    from: i64,
    to: i64,
}

impl Incident {
    /// The longest time without an answer.
    fn silence(&self, answers: &[i64]) -> Duration {
        let inside = answers.iter().copied().filter(|at| (self.from..self.to).contains(at));
        let mut before = self.from;
        let gaps = inside.chain([self.to]).map(|at| at - std::mem::replace(&mut before, at));
        Duration::from_millis(gaps.max().unwrap_or_default().unsigned_abs())
    }
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970");
    now.as_millis() as i64
}

/// Has a client write, read and commit as long as the cluster's directory has the file `running`.
fn watch(client: Client, world: &World, round: usize) -> JoinHandle<Value> {
    let place = |name: &str| world.directory.path().join(name);
    let job = json!({
        "do": "watch",
        "topic": "watched",
        "group": format!("{}-{round}", client.name()),
        "pace_ms": PACE.as_millis() as u64,
        "ready": place(client.name()),
        "running": place("running"),
    });
    client.begin(&world.bootstrap(), job)
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_so() {
        assert!(started.elapsed() < WAIT_TIMEOUT, "never: {what}");
        thread::sleep(PACE);
    }
}

/// Ends the broker that leads under clients that have just started, and brings it back. Clients
/// that went through an incident before would show for how long they avoid the last one's broker.
fn incident(world: &mut World, end: End, round: usize) -> (Incident, [Value; 4]) {
    let running_file = world.directory.path().join("running");
    File::create(&running_file).expect("a file");
    let running = CLIENTS.map(|client| watch(client, world, round));
    for client in CLIENTS {
        let ready = world.directory.path().join(client.name());
        wait_until(client.name(), || ready.exists());
        fs::remove_file(ready).expect("the file is there");
    }
    thread::sleep(CALM);
    let partition = |world: &World| {
        let topic = world.runtime.block_on(world.admin.cluster().refresh_topic("watched"));
        topic.ok().map(|topic| topic.partitions[0].clone())
    };
    let leader = partition(world).and_then(|it| it.leader).expect("a leader");
    if end == End::Replaced {
        world.brokers.pause(id(leader));
        wait_until("another leader", || {
            partition(world).is_some_and(|it| it.leader.is_some_and(|now| now != leader))
        });
        for client in CLIENTS {
            let group = format!("{}-{round}", client.name());
            let described = world.runtime.block_on(world.admin.group(&group));
            described.expect("the next coordinator answers");
        }
    }
    let from = now_ms();
    match end {
        End::Killed | End::Replaced => world.kill(leader),
        End::Stopped => {
            let status = world.brokers.stop(id(leader), WAIT_TIMEOUT);
            assert!(status.is_some_and(|status| status.success()), "{status:?}");
        }
    }
    thread::sleep(SETTLE);
    let to = now_ms();
    fs::remove_file(running_file).expect("the clients are told to end");
    world.restart(leader);
    let seen = running.map(|running| running.join().expect("the client ends well"));
    let is_whole = || partition(world).is_some_and(|it| it.in_sync.len() == it.replicas.len());
    wait_until("all replicas in sync", is_whole);
    // Else leaderships move back by themselves some seconds later: a second incident, after which
    // some clients do not ask for leaders for a while.
    let moved = world.runtime.block_on(world.admin.elect_leaders(None));
    drop(moved.expect("the controller answers"));
    (Incident { from, to }, seen)
}

fn kill_count() -> usize {
    let count = std::env::var("TEST_FAILOVER_KILLS");
    count.map_or(5, |count| count.parse().expect("a number"))
}

#[test]
#[ignore = "manual: takes minutes; a measurement"]
fn clients_wait_no_longer_than_promised_for_the_next_leader() {
    let count = kill_count();
    let stops = iter::repeat_n(End::Stopped, count.min(MOST_STOPS));
    measure(iter::repeat_n(End::Killed, count).chain(stops));
}

#[test]
#[ignore = "manual: takes minutes; a measurement"]
fn what_clients_wait_by_themselves() {
    measure(iter::repeat_n(End::Replaced, kill_count()));
}

/// Prints for how long each client waits at each end, and demands what is promised.
fn measure(ends: impl Iterator<Item = End>) {
    CLIENTS.iter().for_each(|client| client.install());
    let mut world = World::start();
    world.create("watched", 1);
    let mut waits: BTreeMap<_, Figures> = BTreeMap::new();
    for (round, end) in ends.enumerate() {
        let (incident, seen) = incident(&mut world, end, round);
        for (client, seen) in CLIENTS.into_iter().zip(seen) {
            for what in ["written", "committed"] {
                let answers: Vec<i64> = serde_json::from_value(seen[what].clone()).expect("times");
                let waits = waits.entry((end, what, client.name())).or_default();
                let silence = incident.silence(&answers);
                waits.add(silence);
                if silence > AIM {
                    println!(
                        "{end:?} at {}: {client:?}, nothing {what}: {silence:?}",
                        incident.from
                    );
                }
            }
        }
    }
    let mut late = Vec::new();
    for ((end, what, client), waits) in waits {
        println!("FIGURE leader {end:?}, {client}: nothing {what} for {waits}");
        // Commits depend on how long a client itself waits before it looks for its coordinator.
        if what == "written" && waits.percentile(100) > LIMIT {
            late.push(format!("{client}, {end:?}: {waits}"));
        }
    }
    assert!(late.is_empty(), "{late:#?}");
}
