//! The faults of each broker, and the links that follow from them.

use std::time::Duration;

use crate::local_cluster::proxy::Link;

/// The faults of one broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Faults {
    pub(super) process: Process,
    pub(super) isolation: Isolation,
    pub(super) latency_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Process {
    #[default]
    Running,
    Paused,
    Killed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Isolation {
    #[default]
    None,
    FromBrokers,
    FromAll,
}

impl Faults {
    /// Whether the broker takes part in its cluster.
    pub(super) fn is_healthy(self) -> bool {
        self.process == Process::Running && self.isolation == Isolation::None
    }

    pub(super) fn state(self) -> &'static str {
        match self.process {
            Process::Killed => "killed",
            Process::Paused => "paused",
            Process::Running if self.is_healthy() => "running",
            Process::Running => "isolated",
        }
    }

    pub(super) fn link_to_clients(self) -> Link {
        match (self.isolation, self.latency_ms) {
            (Isolation::FromAll, _) => Link::Cut,
            (_, 0) => Link::Open,
            // A round trip passes the link twice.
            (_, ms) => Link::Slow(Duration::from_millis(ms) / 2),
        }
    }

    pub(super) fn link_to(self, other: Faults, healthy: Link) -> Link {
        match (self.isolation, other.isolation) {
            (Isolation::None, Isolation::None) => healthy,
            _ => Link::Cut,
        }
    }
}

/// The index of the broker that gets new connections to the ports that all brokers share, as from a
/// load balancer. Without a healthy one, clients see the fault of one that has a process.
pub(super) fn serving(brokers: &[Faults]) -> Option<usize> {
    let healthy = brokers.iter().position(|faults| faults.is_healthy());
    healthy.or_else(|| brokers.iter().position(|faults| faults.process != Process::Killed))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: Faults =
        Faults { process: Process::Running, isolation: Isolation::None, latency_ms: 0 };
    const KILLED: Faults = Faults { process: Process::Killed, ..HEALTHY };
    const PAUSED: Faults = Faults { process: Process::Paused, ..HEALTHY };
    const ISOLATED: Faults = Faults { isolation: Isolation::FromBrokers, ..HEALTHY };

    #[test]
    fn shared_ports_lead_to_a_healthy_broker_if_there_is_one() {
        assert_eq!(serving(&[KILLED, PAUSED, ISOLATED, HEALTHY]), Some(3));
        assert_eq!(serving(&[KILLED, PAUSED]), Some(1));
        assert_eq!(serving(&[KILLED]), None);
    }

    #[test]
    fn isolation_cuts_both_directions_and_wins_over_latency() {
        assert_eq!(
            [HEALTHY.link_to(ISOLATED, Link::Open), ISOLATED.link_to(HEALTHY, Link::Open)],
            [Link::Cut; 2]
        );
        assert_eq!(HEALTHY.link_to(PAUSED, Link::Open), Link::Open);
        let slow = Faults { latency_ms: 100, ..ISOLATED };
        assert_eq!(slow.link_to_clients(), Link::Slow(Duration::from_millis(50)));
        assert_eq!(Faults { isolation: Isolation::FromAll, ..slow }.link_to_clients(), Link::Cut);
    }
}
