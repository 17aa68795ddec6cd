//! One type and naming scheme for the bugs that can be planted in the core, the log and the broker.

use synod_node::planted;

/// A bug to plant in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// In the consensus core.
    Core(synod_paxos::PlantedBug),
    /// In the durable log.
    Log(synod_log::planted::PlantedBug),
    /// In the broker.
    Broker(planted::PlantedBug),
}

/// Former names of bugs, which command lines may still use, each with the name of today.
const FORMER_NAMES: &[(&str, &str)] = &[
    ("damaged-frame-ends", "corrupt-frame-ends"),
    ("round-appointed-twice", "round-assigned-twice"),
    ("gap-folded-over", "gap-skipped"),
    ("void-not-written", "invalidation-not-written"),
    ("carrier-reused-early", "wal-reused-early"),
    ("vow-not-synced", "promise-not-synced"),
];

impl Bug {
    /// Every bug there is.
    pub(crate) fn all() -> Vec<Bug> {
        let core = synod_paxos::PlantedBug::ALL.map(Bug::Core);
        let log = synod_log::planted::PlantedBug::ALL.map(Bug::Log);
        let broker = planted::PlantedBug::ALL.into_iter().chain(planted::PlantedBug::OF_KV);
        let broker = broker.chain(planted::PlantedBug::OF_THIRD_PARTY);
        let broker = broker.chain(planted::PlantedBug::OF_QUEUES);
        let broker = broker.chain(planted::PlantedBug::OF_SCHEDULES);
        let broker = broker.chain(planted::PlantedBug::OF_MIRRORS);
        core.into_iter().chain(log).chain(broker.map(Bug::Broker)).collect()
    }

    /// The name for command lines: `ack-before-sync`.
    pub(crate) fn name(self) -> String {
        let camel = match self {
            Bug::Core(bug) => format!("{bug:?}"),
            Bug::Log(bug) => format!("{bug:?}"),
            Bug::Broker(bug) => format!("{bug:?}"),
        };
        let mut name = String::new();
        for letter in camel.chars() {
            if letter.is_ascii_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.push(letter.to_ascii_lowercase());
        }
        name
    }

    pub(crate) fn by_name(name: &str) -> Option<Bug> {
        let renamed = FORMER_NAMES.iter().find(|(former, _)| *former == name);
        let name = renamed.map_or(name, |(_, current)| current);
        Bug::all().into_iter().find(|bug| bug.name() == name)
    }

    /// Whether it shows only where the brokers' own controller assigns leaders.
    pub(crate) fn is_of_controller(self) -> bool {
        use planted::PlantedBug as InBroker;
        let everywhere =
            [InBroker::WatermarkLowered, InBroker::MessagesNotHeld, InBroker::MarkNotLowered];
        matches!(self, Bug::Broker(bug) if !everywhere.contains(&bug))
    }

    /// Whether it shows only where producers write in transactions.
    pub(crate) fn is_of_transactions(self) -> bool {
        matches!(self, Bug::Broker(bug) if bug.is_of_transactions())
    }

    /// Whether it shows only with producers that behave as third-party libraries do.
    pub(crate) fn is_of_third_party(self) -> bool {
        matches!(self, Bug::Broker(bug) if planted::PlantedBug::OF_THIRD_PARTY.contains(&bug))
    }

    /// Whether it shows only where keys are used.
    pub(crate) fn is_of_kv(self) -> bool {
        matches!(self, Bug::Broker(bug) if planted::PlantedBug::OF_KV.contains(&bug))
    }

    /// Whether it shows only with share groups.
    pub(crate) fn is_of_queues(self) -> bool {
        matches!(self, Bug::Broker(bug) if planted::PlantedBug::OF_QUEUES.contains(&bug))
    }

    /// Whether it shows only with scheduled delivery.
    pub(crate) fn is_of_schedules(self) -> bool {
        matches!(self, Bug::Broker(bug) if planted::PlantedBug::OF_SCHEDULES.contains(&bug))
    }

    /// Whether it shows only with a mirror.
    pub(crate) fn is_of_mirrors(self) -> bool {
        matches!(self, Bug::Broker(bug) if planted::PlantedBug::OF_MIRRORS.contains(&bug))
    }

    /// Whether it shows only where a topic is compacted.
    pub(crate) fn is_of_compaction(self) -> bool {
        matches!(self, Bug::Broker(bug) if bug.is_of_compaction())
    }

    /// Whether it shows only where replicas move.
    pub(crate) fn is_of_replicas(self) -> bool {
        matches!(self, Bug::Broker(bug) if bug.is_of_replicas())
    }

    /// Whether it shows only where small appends go to the WAL.
    pub(crate) fn is_of_wal(self) -> bool {
        use synod_log::planted::PlantedBug as InLog;
        matches!(
            self,
            Bug::Log(
                InLog::InvalidationNotWritten
                    | InLog::WalReusedEarly
                    | InLog::CorruptFrameEnds
                    | InLog::BufferNotSynced
            )
        )
    }

    /// What the core is told.
    pub(crate) fn in_core(self) -> Option<synod_paxos::PlantedBug> {
        match self {
            Bug::Core(bug) => Some(bug),
            Bug::Log(_) | Bug::Broker(_) => None,
        }
    }
}

/// Plants a bug in all that this thread runs, as long as it is held.
#[derive(Debug)]
pub(crate) struct Plant;

impl Plant {
    pub(crate) fn new(bug: Option<Bug>) -> Plant {
        synod_log::planted::plant(match bug {
            Some(Bug::Log(bug)) => Some(bug),
            _ => None,
        });
        planted::plant(match bug {
            Some(Bug::Broker(bug)) => Some(bug),
            _ => None,
        });
        Plant
    }
}

impl Drop for Plant {
    fn drop(&mut self) {
        synod_log::planted::plant(None);
        planted::plant(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_name_finds_the_renamed_bug() {
        for (former, current) in FORMER_NAMES {
            assert_eq!(Bug::by_name(former).map(Bug::name).as_deref(), Some(*current));
        }
    }
}
