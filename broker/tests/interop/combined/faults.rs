//! The membership changes of a run, with a kill and a pause during each.

use std::thread::sleep;
use std::time::{Duration, Instant};

use synod_log::random::Random;

use super::register::Register;
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};

/// Brokers up to this id are started with `--cluster`, so they keep their id on an empty disk.
const FOUNDERS: usize = 3;

#[derive(Debug, Clone, Copy)]
enum Change {
    Join,
    Drain(u32),
    Remove(u32),
    Replace(u32),
}

struct Injector<'a> {
    cluster: &'a mut TestCluster,
    register: &'a Register,
    random: &'a mut Random,
    members: Vec<u32>,
    started: Instant,
}

/// Makes every kind of change once and leaves a healthy cluster. Returns their order.
pub(super) fn inject(
    cluster: &mut TestCluster,
    register: &Register,
    random: &mut Random,
) -> String {
    let mut nodes = vec![1, 2, 3, 4];
    let replaced = nodes.remove(random.below(FOUNDERS as u64) as usize);
    let removed = nodes[random.below(3) as usize];
    let mut changes = vec![Change::Join, Change::Drain(removed), Change::Remove(removed)];
    changes.insert(random.below(4) as usize, Change::Replace(replaced));
    let members = cluster.nodes().collect();
    let mut injector = Injector { cluster, register, random, members, started: Instant::now() };
    for change in &changes {
        injector.make(*change);
    }
    format!("{changes:?}")
}

impl Injector<'_> {
    fn make(&mut self, change: Change) {
        self.log(&format!("{change:?}"));
        self.begin(change);
        let mut faults = [Self::kill, Self::pause];
        faults.rotate_left(self.random.below(2) as usize);
        for fault in faults {
            self.wait_up_to(1000);
            let node = self.members[self.random.below(self.members.len() as u64) as usize];
            fault(self, node);
        }
        if let Change::Drain(node) = change {
            self.insist(&format!("cluster drain {node} --wait=60"));
        }
        self.insist("cluster moves --wait=60");
        self.insist("cluster health --wait=60");
    }

    fn begin(&mut self, change: Change) {
        match change {
            Change::Join => {
                let node = self.cluster.join();
                self.members.push(node);
                self.register.routes().add(self.cluster, node);
            }
            Change::Drain(node) => self.insist(&format!("cluster drain {node}")),
            Change::Remove(node) => {
                self.register.routes().remove(node);
                self.insist(&format!("cluster remove {node}"));
                self.cluster.until("the removed broker ends", |it| !it.is_running(node));
                self.members.retain(|member| *member != node);
            }
            Change::Replace(node) => {
                self.register.routes().remove(node);
                self.cluster.lose_disk(node);
                self.cluster.start(node).expect("a broker starts");
                self.insist(&format!("cluster replace {node}"));
                self.restart(node);
            }
        }
    }

    fn kill(&mut self, node: u32) {
        self.log(&format!("kill {node}"));
        self.register.routes().remove(node);
        self.cluster.kill(node);
        self.wait_up_to(1500);
        self.restart(node);
    }

    fn pause(&mut self, node: u32) {
        self.log(&format!("pause {node}"));
        self.cluster.pause(node);
        self.wait_up_to(2500);
        self.cluster.resume(node);
    }

    fn restart(&mut self, node: u32) {
        self.cluster.restart(node);
        self.register.routes().add(self.cluster, node);
    }

    /// Repeats a command until it succeeds: the controller may be changing.
    fn insist(&mut self, line: &str) {
        let started = Instant::now();
        while let (false, out, err) = self.cluster.attempt(line) {
            self.log(&format!("`{line}` failed: {out}{err}"));
            assert!(started.elapsed() < WAIT_TIMEOUT, "`{line}` never succeeded");
            sleep(Duration::from_millis(200));
        }
    }

    fn wait_up_to(&mut self, milliseconds: u64) {
        sleep(Duration::from_millis(self.random.below(milliseconds)));
    }

    fn log(&self, event: &str) {
        println!("{:5.1} s: {}", self.started.elapsed().as_secs_f32(), event.trim_end());
    }
}
