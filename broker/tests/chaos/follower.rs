//! The effect of a slow or disconnected follower on produce latency, with a healthy majority.
//!
//! Machine speed varies over time, so one run alternates between healthy and faulty periods. The
//! test asserts that no producer stalls, and only prints the added latency.

use std::time::Duration;

use synod_broker::local_cluster::proxy::Link;
use synod_wire::messages::metadata::MetadataResponsePartition;
use tokio::time::{Instant, sleep};

use crate::chaos::cluster::{LOOK_PAUSE, TestCluster, WAIT_TIMEOUT};
use crate::chaos::look::Watcher;
use crate::chaos::probe::{Probes, latencies};
use crate::chaos::window::OpenWindow;
use crate::chaos::{promised, variable};

/// How long the follower is well, or harmed, at a time.
const WINDOW: Duration = Duration::from_secs(2);

/// Time for the follower to catch up before the next healthy window.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Longest time without an acknowledgement.
const STALL_LIMIT: Duration = Duration::from_secs(1);

/// A hundredth of the time that a starved process gets.
const SLICE: Duration = Duration::from_millis(5);

/// What the follower suffers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Harm {
    Nothing,
    /// Its links take 100 times as long as a busy loopback.
    SlowLinks,
    /// Its process gets a hundredth of the time.
    Starved,
    /// Its connections are reset.
    Cut,
    /// Nothing passes, and nobody is told so.
    Blackholed,
}

const TURNS: [Harm; 8] = [
    Harm::Nothing,
    Harm::SlowLinks,
    Harm::Nothing,
    Harm::Starved,
    Harm::Nothing,
    Harm::Cut,
    Harm::Nothing,
    Harm::Blackholed,
];

impl Harm {
    /// Lets the follower suffer for a window, and heals it.
    async fn strike(self, cluster: &TestCluster, follower: u32) {
        let slow = Link::Slow(Duration::from_millis(10));
        match self {
            Harm::SlowLinks => cluster.links().set_around(follower, slow),
            Harm::Cut => cluster.links().set_around(follower, Link::Cut),
            Harm::Blackholed => cluster.links().set_around(follower, Link::Silent),
            Harm::Nothing | Harm::Starved => {}
        }
        let end = Instant::now() + WINDOW;
        while self == Harm::Starved && Instant::now() < end {
            cluster.pause(follower);
            sleep(99 * SLICE).await;
            cluster.resume(follower);
            sleep(SLICE).await;
        }
        sleep(end.saturating_duration_since(Instant::now())).await;
        cluster.links().heal();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_slow_or_cut_follower_slows_nobody() {
    let cluster = TestCluster::start(3).await;
    let admin = cluster.admin().await;
    let controller = cluster.wait_all_there(admin.cluster()).await;
    let others: Vec<u32> = cluster.nodes().filter(|node| *node != controller).collect();
    let (leader, follower) = (others[0], others[1]);
    let partitions = cluster.create_on("probed", &[leader, controller, follower]).await;
    let probes = Probes::start(&cluster, &partitions, 1).await;
    sleep(CATCH_UP).await;
    let mut windows = Vec::new();
    for _ in 0..variable("TEST_CHAOS_WINDOWS", 1) {
        for harm in TURNS {
            let window = OpenWindow::new(&cluster);
            harm.strike(&cluster, follower).await;
            windows.push((harm, window.close(&cluster)));
            if harm != Harm::Nothing {
                cluster.wait_whole(admin.cluster(), "probed").await;
                sleep(CATCH_UP).await;
            }
        }
    }
    let acks = probes.judge(&cluster).await;
    let mut healthy = None;
    for harm in [Harm::Nothing, Harm::SlowLinks, Harm::Starved, Harm::Cut, Harm::Blackholed] {
        let of_harm = || windows.iter().filter(|(of, _)| *of == harm);
        let figures = latencies(&acks, of_harm().map(|(_, window)| (window.from, window.to)));
        let p99 = figures.percentile(99);
        let ratio = p99.as_secs_f64() / healthy.get_or_insert(p99).as_secs_f64();
        println!("FIGURE follower {harm:?}: produce takes {figures}; p99 is {ratio:.2} × healthy");
        let gap = of_harm().map(|(_, window)| window.silence(&acks[0])).max();
        let gap = gap.expect("a window");
        assert!(gap < promised(STALL_LIMIT), "{harm:?}: no acknowledgement for {gap:?}");
    }
}

/// Operators stop the next broker when all replicas are in sync again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_follower_that_lags_is_not_in_sync_whoever_is_asked() {
    let cluster = TestCluster::start(3).await;
    let admin = cluster.admin().await;
    let controller = cluster.wait_all_there(admin.cluster()).await;
    let others: Vec<u32> = cluster.nodes().filter(|node| *node != controller).collect();
    let (leader, follower) = (others[0], others[1]);
    let partitions = cluster.create_on("probed", &[leader, controller, follower]).await;
    let probes = Probes::start(&cluster, &partitions, 1).await;
    let mut watcher = Watcher::new(&cluster, "probed");
    for link in [Link::Open, Link::Silent, Link::Open] {
        cluster.links().set_both(leader, follower, link);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let answers = watcher.answers().await;
            let is_so = |answer: &MetadataResponsePartition| match link {
                Link::Open => answer.isr_nodes.len() == 3,
                _ => !answer.isr_nodes.contains(&(follower as i32)),
            };
            if answers.len() == 3 && answers.iter().all(is_so) {
                break;
            }
            assert!(Instant::now() < deadline, "{link:?}: {answers:?}");
            sleep(LOOK_PAUSE).await;
        }
    }
    probes.judge(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn preferred_replica_is_not_elected_until_it_is_in_sync() {
    let mut cluster = TestCluster::start(3).await;
    let admin = cluster.admin().await;
    let controller = cluster.wait_all_there(admin.cluster()).await;
    let others: Vec<u32> = cluster.nodes().filter(|node| *node != controller).collect();
    let leader = others[0];
    let follower = others[1];
    cluster.create_on("t", &[leader, controller, follower]).await;
    cluster.links().set_both(leader, follower, Link::Silent);
    assert!(cluster.write("t", "missed"));
    cluster.until("the follower has left the ISR", |cluster| {
        let described = cluster.ask("topic describe t");
        described[0]["partitions"][0]["in_sync"].as_array().is_some_and(|isr| isr.len() == 2)
    });
    cluster.run(&format!("topic reassign t --to {follower},{leader},{controller}"));
    let elect = async || admin.elect_leaders(None).await.expect("a response").into_values();
    let codes: Vec<_> = elect().await.map(|result| result.err()?.code()).collect();
    assert_eq!(codes, [Some(synod_wire::ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE)]);

    cluster.links().set_both(leader, follower, Link::Open);
    cluster.wait_whole(admin.cluster(), "t").await;
    assert!(elect().await.all(|result| result.is_ok()));
}
