//! The faults that make this broker unhealthy, grouped by cause.

use std::collections::BTreeMap;
use std::fmt;

use synod_log::key::PartitionKey;
use synod_wire::health::{MajorityLost, MetadataFault};

use synod_cluster::metadata::named_all;
use synod_replica::partition::{ReplicaFault, ReplicaFaults};

/// All that is wrong here, if anything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) stall: Option<String>,
    pub(crate) majority_lost: Option<MajorityLost>,
    pub(crate) metadata_fault: Option<MetadataFault>,
    pub(crate) faults: ReplicaFaults,
}

impl Condition {
    /// How many replicas have this fault.
    pub(crate) fn count(&self, fault: ReplicaFault) -> usize {
        self.faults.iter().filter(|(_, it)| *it == fault).count()
    }

    pub(crate) fn is_well(&self) -> bool {
        *self == Condition::default()
    }
}

/// One clause for each cause, the gravest first.
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_fault: BTreeMap<ReplicaFault, Vec<PartitionKey>> = BTreeMap::new();
        for (key, fault) in &self.faults {
            by_fault.entry(*fault).or_default().push(*key);
        }
        let faults = by_fault.into_iter().map(|(fault, keys)| {
            let are = if keys.len() == 1 { "replica is" } else { "replicas are" };
            format!("{} {are} {} ({})", keys.len(), fault.text(), named_all(keys))
        });
        let lost = self.majority_lost.iter().map(MajorityLost::to_string);
        let fault = self.metadata_fault.iter().map(MetadataFault::to_string);
        let causes = self.stall.iter().cloned().chain(lost).chain(fault).chain(faults);
        f.write_str(&causes.collect::<Vec<_>>().join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_reported_grouped_by_cause() {
        let key = |partition| PartitionKey { topic: [9; 16], partition };
        let mut condition = Condition::default();
        assert!(condition.is_well());
        condition.faults =
            (0..9).map(|partition| (key(partition), ReplicaFault::ResourceExhausted)).collect();
        condition.faults.push((key(12), ReplicaFault::Corrupt));
        condition.majority_lost = MajorityLost::of(&[2, 3], 3);
        let text = condition.to_string().replace(&"09".repeat(16), "orders");
        assert_eq!(
            text,
            "2 of 3 brokers are gone (2, 3): nothing can be written until one is back; \
             9 replicas are out of disk space or file descriptors (orders-0, orders-1, orders-2, \
             orders-3, orders-4 and 4 more); 1 replica is corrupt (orders-12)"
        );
    }
}
