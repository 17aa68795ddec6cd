//! Time windows for measuring how long a cluster takes to react.
//!
//! Timing guarantees should not depend on other load on the machine. So the time that the brokers'
//! threads spent waiting for a CPU, as reported by the kernel, is subtracted.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use synod_broker::demo::clients::{Ack, silence};
use tokio::time::Instant;

use crate::chaos::cluster::TestCluster;

/// How long each thread of each broker has waited for a processor: by process, then by thread.
type Waits = BTreeMap<u32, BTreeMap<String, Duration>>;

/// A window that is still open.
#[derive(Debug)]
pub(crate) struct OpenWindow {
    from: Instant,
    waits: Waits,
}

/// From when to when, and how long the brokers were kept from working meanwhile.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    pub(crate) from: Instant,
    pub(crate) to: Instant,
    starved: Duration,
}

impl OpenWindow {
    pub(crate) fn new(cluster: &TestCluster) -> OpenWindow {
        OpenWindow { from: Instant::now(), waits: waits(cluster) }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.from.elapsed()
    }

    pub(crate) fn close(&self, cluster: &TestCluster) -> Window {
        let longest = waits(cluster).into_iter().map(|(process, threads)| {
            let before = self.waits.get(&process);
            let waited = threads.into_iter().map(|(thread, wait)| {
                let before = before.and_then(|threads| threads.get(&thread)).copied();
                wait.saturating_sub(before.unwrap_or_default())
            });
            waited.max().unwrap_or_default()
        });
        // A decision goes through several brokers, one after the other.
        Window { from: self.from, to: Instant::now(), starved: longest.sum() }
    }
}

impl Window {
    /// The longest time without an acknowledgement, as far as it is the brokers' doing.
    pub(crate) fn silence(&self, acks: &[Ack]) -> Duration {
        silence(acks, self.from, self.to).saturating_sub(self.starved)
    }
}

fn waits(cluster: &TestCluster) -> Waits {
    let threads = |process: u32| {
        let tasks = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
        let threads = tasks.filter_map(|task| {
            // Time on a processor, time ready without one, in ns; and how often it ran.
            let schedstat = fs::read_to_string(task.path().join("schedstat")).ok()?;
            let wait = schedstat.split(' ').nth(1)?.parse().ok()?;
            Some((task.file_name().to_string_lossy().into_owned(), Duration::from_nanos(wait)))
        });
        (process, threads.collect())
    };
    cluster.process_ids().into_iter().map(threads).collect()
}
