//! Faults that leave a broker's process running: of its disk, its clock and its links to its peers.
//! Clients still reach it. `faults.c` injects the first two kinds, and the proxies the third.

use std::fs::File;
use std::num::NonZeroU32;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use synod_broker::local_cluster::proxy::Link;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use tokio::time::timeout;

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::scrape::{says, until};

/// Positions in the control file of `faults.c`.
const DISK: u64 = 0;
const SYNC_DELAY: u64 = 8;
const CLOCK_OFFSET: u64 = 16;

const NARROW_RATE: NonZeroU32 = NonZeroU32::new(2_000_000).unwrap();

/// A fault of one broker. It lasts until [`TestCluster::repair`], also across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// File operations in the data directory block.
    HungDisk,
    /// Only syncs block.
    HungSyncs,
    /// Each sync takes this much longer.
    SlowDisk(Duration),
    /// No space is free, whatever the broker deletes.
    FullDisk,
    /// Writes and syncs fail with EIO.
    FailingDisk,
    /// The wall clock is this many seconds ahead.
    WrongClock(i64),
    /// No message passes between the broker and its peers, and no connection is reset.
    Isolated,
    CannotSend,
    CannotReceive,
    /// Each connection to a peer passes 2 MB/s.
    NarrowLinks,
    /// Heartbeats pass between the broker and its peers, and larger batches do not.
    WrongMtu,
}

impl Fault {
    pub(crate) const ALL: [Fault; 11] = [
        Fault::HungDisk,
        Fault::Isolated,
        // Beyond the default retention.
        Fault::WrongClock(8 * 24 * 3600),
        Fault::FullDisk,
        Fault::FailingDisk,
        Fault::CannotSend,
        Fault::SlowDisk(Duration::from_millis(100)),
        Fault::HungSyncs,
        Fault::WrongClock(-8 * 24 * 3600),
        Fault::CannotReceive,
        Fault::NarrowLinks,
    ];
}

impl TestCluster {
    /// Disk and clock faults need a cluster from [`TestCluster::start_faulty`].
    pub(crate) fn inject(&self, node: u32, fault: Fault) {
        let peers = self.nodes().filter(|peer| *peer != node);
        match fault {
            Fault::HungDisk => self.control(node, DISK, 1),
            Fault::HungSyncs => self.control(node, DISK, 2),
            Fault::SlowDisk(delay) => {
                self.control(node, SYNC_DELAY, delay.as_micros() as i64);
                self.control(node, DISK, 3);
            }
            Fault::FullDisk => self.control(node, DISK, 4),
            Fault::FailingDisk => self.control(node, DISK, 5),
            Fault::WrongClock(seconds) => self.control(node, CLOCK_OFFSET, seconds),
            Fault::NarrowLinks => self.links().set_around(node, Link::Narrow(NARROW_RATE)),
            Fault::WrongMtu => self.links().set_around(node, Link::DropsLargePackets),
            Fault::Isolated => peers.for_each(|it| self.links().set_both(node, it, Link::Silent)),
            Fault::CannotSend => peers.for_each(|it| self.links().set(node, it, Link::Silent)),
            Fault::CannotReceive => peers.for_each(|it| self.links().set(it, node, Link::Silent)),
        }
    }

    /// Ends all faults of a broker. One that has exited is not restarted.
    pub(crate) fn repair(&self, node: u32) {
        self.control(node, DISK, 0);
        self.control(node, CLOCK_OFFSET, 0);
        self.nodes().for_each(|peer| self.links().set_both(node, peer, Link::Open));
    }

    fn control(&self, node: u32, position: u64, value: i64) {
        let file = File::options().write(true).open(self.data_dir(node).with_extension("faults"));
        let file = file.expect("a broker of `start_faulty`");
        file.write_all_at(&value.to_ne_bytes(), position).expect("a writable control file");
        file.sync_all().expect("a fault that outlasts a power cut");
    }
}

/// Builds `faults.c` in `directory`. Returns a script that runs `binary` with it.
pub(super) fn wrap(binary: &Path, directory: &Path) -> PathBuf {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chaos/faults.c");
    let (library, script) = (directory.join("faults.so"), directory.join("synod"));
    // A shell writes the script: a file that this process has open cannot be executed.
    let build = r#"cc -shared -fPIC -o "$1" "$0" -ldl &&
        printf '#!/bin/sh\nLD_PRELOAD="%s" exec "%s" "$@"\n' "$1" "$3" >"$2" && chmod +x "$2""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", build, source]).args([&library, &script]).arg(binary);
    assert!(shell.status().expect("a shell").success(), "cannot build {source}");
    script
}

/// Without this test, all others would also pass if the faults had no effect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_and_clock_faults_reach_the_broker() {
    const DELAY: Duration = Duration::from_millis(300);
    let mut cluster = TestCluster::start_faulty(1, &[]).await;
    cluster.create_with(&[("t", 1)], 1, &[("message.timestamp.type", "LogAppendTime")]).await;
    let client = cluster.admin().await.cluster().clone();
    let producer = Producer::new(client, ProducerConfig::default()).expect("a producer");
    let record = |size| ProducerRecord::new("t").value(vec![0; size]);
    let write = async || producer.write(record(1)).await.expect("an acknowledgement");

    let shifted = UNIX_EPOCH.elapsed().expect("a clock").as_millis() as i64 + 3_600_000;
    cluster.inject(1, Fault::WrongClock(3600));
    let stamped = async { while write().await.timestamp < shifted {} };
    timeout(WAIT_TIMEOUT, stamped).await.expect("a timestamp from the wrong clock");
    for fault in [Fault::HungDisk, Fault::HungSyncs] {
        cluster.inject(1, fault);
        assert!(timeout(DELAY, write()).await.is_err(), "{fault:?}");
        cluster.repair(1);
        write().await;
    }
    cluster.inject(1, Fault::SlowDisk(DELAY));
    let started = Instant::now();
    write().await;
    assert!(started.elapsed() >= DELAY);

    cluster.inject(1, Fault::FullDisk);
    for _ in 0..4 {
        drop(producer.send(record(900_000)).await);
    }
    says(&cluster, 1, &["No space left"]).await;
    assert!(timeout(DELAY, producer.flush()).await.is_err());
    cluster.repair(1);
    write().await;

    cluster.inject(1, Fault::FailingDisk);
    drop(producer.send(record(1)).await);
    until("the broker exits", || !cluster.is_running(1)).await;
}
