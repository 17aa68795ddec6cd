//! One type and naming scheme for the bugs that can be planted in the core, the log and the broker.

use synod_cluster::planted;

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

impl Bug {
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
        Bug::ALL.iter().copied().find(|bug| bug.name() == name)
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
    fn every_bug_has_its_own_name() {
        for bug in Bug::ALL {
            assert_eq!(Bug::by_name(&bug.name()), Some(*bug));
        }
    }
}
