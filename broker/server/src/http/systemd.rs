//! Reports the health endpoints' state to systemd, for a unit with `Type=notify`.

use std::env;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use super::{Health, Readiness};

const INTERVAL: Duration = Duration::from_millis(200);

/// After this time, a broker that waits for others counts as started. Otherwise a script that
/// starts one broker after another would hang at the first.
const PEER_WAIT: Duration = Duration::from_secs(5);

/// Returns at once if the process does not run in such a unit.
pub(super) async fn report(health: Health) -> Option<()> {
    let name = env::var("NOTIFY_SOCKET").ok()?;
    let address = name
        .strip_prefix('@')
        .map_or_else(|| SocketAddr::from_pathname(&name), SocketAddr::from_abstract_name);
    let (address, socket, began) = (address.ok()?, UnixDatagram::unbound().ok()?, Instant::now());
    socket.set_nonblocking(true).ok()?;
    loop {
        let text = message(&health.reported(), health.liveness_fault(), began.elapsed());
        // The next message repeats a lost one.
        let _ = socket.send_to_addr(text.as_bytes(), &address);
        tokio::time::sleep(INTERVAL).await;
    }
}

fn message(readiness: &Readiness, fault: Option<&str>, age: Duration) -> String {
    if let Some(fault) = fault {
        return format!("STATUS={fault}");
    }
    let (state, status) = match readiness {
        Readiness::Starting(it) if age < PEER_WAIT || it.starts_with("opening") => ("", &**it),
        Readiness::Starting(it) | Readiness::Impaired(it) | Readiness::Decommissioned(it) => {
            ("READY=1\n", &**it)
        }
        Readiness::Ready => ("READY=1\n", "running"),
        Readiness::Stopping => ("STOPPING=1\n", "stopping"),
    };
    format!("{state}WATCHDOG=1\nSTATUS={}", status.replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_work_delays_the_start_and_a_stalled_disk_trips_the_watchdog() {
        let is_ready = |text: &str, age| {
            message(&Readiness::Starting(text.into()), None, age).contains("READY")
        };
        assert!(is_ready("waiting for broker 2", PEER_WAIT));
        assert!(!is_ready("waiting for broker 2", INTERVAL));
        assert!(!is_ready("opening partitions", PEER_WAIT));
        assert!(!message(&Readiness::Ready, Some("stalled"), PEER_WAIT).contains("WATCHDOG"));
    }
}
