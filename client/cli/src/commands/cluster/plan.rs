//! What a user confirms of a drain, a decommission or a rebalance.
//!
//! The controller chooses the targets again whenever sizes change, also after the confirmation. So
//! a plan fixes which replicas leave a broker, and how many partitions are reassigned at most.

use std::collections::BTreeSet;

use synod_client::admin::{Admin, ClusterOperation as Operation, Outlook};
use synod_wire::Uuid;

use crate::terminal::amounts::{bytes, counted};
use crate::terminal::output::Failure;
use crate::terminal::plan::{self, Plan};

/// The reassignments that an operation on the cluster would begin.
#[derive(Clone, Debug)]
pub struct OperationPlan {
    /// The controller's dry run.
    pub outlook: Outlook,
    operation: Operation,
    /// The partitions whose replicas leave the broker, with the ids of their topics.
    leaving: BTreeSet<(Uuid, i32)>,
}

/// Asks a user who would see the plan, and fails if that no longer holds afterwards.
pub(super) async fn confirm(
    admin: &Admin,
    operation: &Operation,
    is_confirmed: bool,
) -> Result<(), Failure> {
    if plan::is_shown(is_confirmed) {
        plan::agree(is_confirmed, async |_| OperationPlan::new(admin, operation).await).await?;
    }
    Ok(())
}

impl OperationPlan {
    async fn new(admin: &Admin, operation: &Operation) -> Result<OperationPlan, Failure> {
        let outlook = admin.operate(operation, true).await?;
        let mut leaving = BTreeSet::new();
        if let Operation::Drain(id) | Operation::Remove(id) = operation {
            for topic in admin.topics().await? {
                let hosted = topic.partitions.iter().filter(|it| it.replicas.contains(id));
                leaving.extend(hosted.map(|partition| (topic.id, partition.index)));
            }
        }
        Ok(OperationPlan { outlook, operation: operation.clone(), leaving })
    }
}

impl Plan for OperationPlan {
    fn consequence(&self) -> String {
        let moves = format!(
            "This reassigns {}, and copies about {}.",
            counted(self.outlook.move_count, "partition"),
            bytes(Some(self.outlook.bytes))
        );
        match self.operation {
            Operation::Drain(id) => format!("{moves} Broker {id} then has no replicas."),
            Operation::Remove(id) => format!(
                "{moves} Broker {id} is then removed, and its current data directory can never be \
                 used again."
            ),
            _ => moves,
        }
    }

    fn conflict(&self, current: &OperationPlan) -> Option<String> {
        if !current.leaving.is_subset(&self.leaving) {
            return Some("the broker has got further replicas".into());
        }
        let has_grown = current.outlook.move_count > self.outlook.move_count;
        (self.operation == Operation::Rebalance && has_grown)
            .then(|| "the number of partitions to reassign has grown".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(operation: Operation, move_count: usize, leaving: &[i32]) -> OperationPlan {
        let leaving = leaving.iter().map(|index| (Uuid([1; 16]), *index)).collect();
        OperationPlan { outlook: Outlook { move_count, ..Outlook::default() }, operation, leaving }
    }

    #[test]
    fn drain_holds_unless_the_broker_has_a_replica_that_was_not_shown() {
        let shown = plan(Operation::Drain(2), 2, &[0, 1]);
        for (move_count, leaving, holds) in
            [(5, &[0, 1][..], true), (1, &[1], true), (2, &[1, 2], false)]
        {
            let current = plan(Operation::Drain(2), move_count, leaving);
            assert_eq!(shown.conflict(&current).is_none(), holds, "{leaving:?}");
        }
    }

    #[test]
    fn rebalance_holds_unless_it_would_reassign_more_than_was_shown() {
        let shown = plan(Operation::Rebalance, 2, &[]);
        for (move_count, holds) in [(0, true), (2, true), (3, false)] {
            let current = plan(Operation::Rebalance, move_count, &[]);
            assert_eq!(shown.conflict(&current).is_none(), holds, "{move_count}");
        }
    }
}
