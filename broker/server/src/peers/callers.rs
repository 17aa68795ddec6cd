//! Evidence that a running cluster counts this broker as a member.
//!
//! A broker on an empty directory cannot tell a first startup from a lost disk, and its settings
//! may not name the brokers that joined it. But those keep dialing its address.

use synod_cluster::config::{HostPort, Seed};
use synod_cluster::metadata::BrokerId;
use synod_log::identity::ClusterId;

use super::channel::Channel;
use super::hello::{Hello, Introduction};

/// A member of a cluster that has dialed this broker as its fellow member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) cluster: ClusterId,
    pub(crate) broker: BrokerId,
    pub(crate) address: HostPort,
}

impl Caller {
    /// The sender of `hello`, if it expects this broker's node id in a cluster that this data
    /// directory is not known to belong to. Only a cluster whose membership has changed sends
    /// addresses; all brokers of any other are in each other's `cluster` list.
    pub(super) fn of(hello: &Hello, own: &Introduction) -> Option<Caller> {
        let from = &hello.from;
        let cluster = from.cluster.filter(|_| from.cluster != own.cluster)?;
        let is_for_member = hello.channel == Channel::Control
            && BrokerId(hello.to).number() == BrokerId(own.node).number()
            && from.member(own.node) != Some(own.directory);
        let address = from.address().filter(|_| is_for_member)?;
        Some(Caller { cluster: ClusterId(cluster), broker: BrokerId(from.node), address })
    }

    /// Whether the caller is one of `seeds`, if there are any. A stale DNS name may lead a broker
    /// of an unrelated cluster here.
    pub(super) fn is_expected(&self, seeds: &[Seed]) -> bool {
        seeds.is_empty() || seeds.iter().any(|seed| seed.address == self.address)
    }

    pub(crate) fn seed(&self) -> Seed {
        Seed { node_id: Some(self.broker.0), address: self.address.clone() }
    }

    /// What the call shows, for the operator.
    pub(crate) fn describe(&self) -> String {
        let Caller { cluster, broker, address } = self;
        format!(
            "broker {broker} at {address} has this broker's node_id and address in cluster \
             {cluster}, with another data directory: the data was lost or the node_id is taken"
        )
    }
}

#[cfg(test)]
mod tests {
    use synod_log::identity::{DirectoryId, IncarnationHistory};
    use synod_replica::messages::Incarnation;

    use super::*;

    fn introduction(node: u32, cluster: Option<u8>) -> Introduction {
        let directory = DirectoryId([node as u8; 16]);
        let history = IncarnationHistory::NEW;
        let address = format!("@host{node}:9192");
        let new =
            Introduction::new(node, directory, Incarnation::default(), history, address, None);
        Introduction { cluster: cluster.map(|it| [it; 16]), ..new }
    }

    fn call() -> Hello {
        Hello { from: introduction(2, Some(7)), to: 1, channel: Channel::Control }
    }

    #[test]
    fn member_of_another_cluster_that_dials_this_node_id_is_a_caller() {
        for own in [introduction(1, None), introduction(1, Some(8))] {
            let caller = Caller::of(&call(), &own).expect("a caller");
            assert!(caller.is_expected(&[]) && caller.is_expected(&[caller.seed()]));
            assert!(!caller.is_expected(&[Seed { node_id: None, address: HostPort::loopback(1) }]));
        }
    }

    #[test]
    fn probes_misdirected_calls_and_the_own_cluster_are_no_evidence() {
        let own = introduction(1, Some(8));
        for hello in [
            Hello { to: 3, ..call() },
            Hello { channel: Channel::Probe, ..call() },
            Hello { from: introduction(2, None), ..call() },
            Hello { from: introduction(2, Some(8)), ..call() },
        ] {
            assert_eq!(Caller::of(&hello, &own), None);
        }
    }
}
