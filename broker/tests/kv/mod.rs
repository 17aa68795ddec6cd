//! Keys, leases, watches and locks on live brokers.

mod clients;
mod commands;
mod differential;
mod faults;
mod fencing;
mod gateway;
mod kubernetes;
mod large;
mod limits;
mod probes;
mod security;
mod snapshots;

use std::time::{Duration, Instant};

use synod_broker::local_cluster::brokers::Brokers;
use tempfile::TempDir;

use self::gateway::Gateway;
use crate::interop::install;
use crate::security::site::Site;
use crate::support::broker::Broker;
use crate::support::cluster::start_three;

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

const LISTEN: &str = "--kv-listen=127.0.0.1:0";

/// A broker of its own whose store is in service.
fn start(args: &[&str]) -> (Broker, Gateway) {
    let broker = Broker::start_with(&[&[LISTEN], args].concat());
    let gateway = Gateway::ready(broker.kv());
    (broker, gateway)
}

/// Three brokers with the port.
struct Three {
    brokers: Brokers,
    _data: TempDir,
}

impl Three {
    fn start() -> Three {
        let (brokers, _data) = start_three(&[LISTEN], WAIT_TIMEOUT);
        Three { brokers, _data }
    }

    fn gateway(&self, node: u32) -> Gateway {
        Gateway::ready(self.brokers.kv(node).expect("a broker that is ready"))
    }

    /// Who leads the store, and one who does not.
    fn roles(&self) -> (u32, u32) {
        let status = self.gateway(1).insist("maintenance/status", "{}");
        let leader = gateway::number(&status["leader"]) as u32;
        (leader, leader % 3 + 1)
    }
}

/// Runs lines of the shell in which `synod`, `etcdctl` and `kcat` are aimed at a broker.
/// The last two are installed only for a script that names one of them.
fn shell(site: &Site, broker: &Broker, script: &str) -> String {
    let mut clients = String::new();
    if script.contains("kcat") || script.contains("etcdctl") {
        let [kcat, etcdctl] = [install::kcat(), install::etcdctl()];
        let (kcat, etcdctl) = (kcat.display(), etcdctl.display());
        clients = format!(
            "export PATH={kcat}/usr/bin:{etcdctl}/usr/bin:$PATH
             export LD_LIBRARY_PATH={kcat}/usr/lib/$(uname -m)-linux-gnu"
        );
    }
    site.run(&format!(
        "set -o pipefail; trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT
         export SYNOD_BROKERS={} ETCDCTL_ENDPOINTS={} ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s
         {clients}
         fails() {{ if \"$@\" 2>&1; then false; fi; }}
         {script}",
        broker.kafka(),
        broker.kv(),
    ))
}

/// As [`shell`]. What stands behind `   # ` in the lines has to be printed, in that order.
pub(crate) fn transcript(site: &Site, broker: &Broker, script: &str) {
    let printed = shell(site, broker, script);
    let mut rest = printed.as_str();
    for (line, expected) in script.lines().filter_map(|line| line.split_once("   # ")) {
        let found = rest.split_once(&format!("{expected}\n"));
        rest = found.unwrap_or_else(|| panic!("{line}\nno {expected:?} in:\n{rest}")).1;
    }
}

fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
