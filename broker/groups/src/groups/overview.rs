//! The summary of its groups that a coordinator publishes to the rest of the broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use synod_wire::Str;

use super::partition_state::is_reserved;
use super::state::GroupsState;

/// The groups of one coordinator at some moment.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    pub(super) state: GroupsState,
    pub(super) live: BTreeMap<Str, (&'static str, usize)>,
}

impl Overview {
    /// What was decided.
    #[must_use]
    pub fn state(&self) -> &GroupsState {
        &self.state
    }

    /// All groups, each with its state and its number of members.
    pub fn groups(&self) -> impl Iterator<Item = (&Str, &'static str, usize)> {
        let live = self.live.iter().map(|(group, (state, members))| (group, *state, *members));
        let at_rest = self
            .state
            .groups()
            .filter(|(group, _)| !self.live.contains_key(*group) && !is_reserved(group));
        live.chain(at_rest.map(|(group, facts)| {
            let (state, members) = facts.resting_state();
            (group, state, members)
        }))
    }
}

/// Where one coordinator shows its groups.
#[derive(Clone, Debug, Default)]
pub struct Shown {
    overviews: Arc<Overviews>,
    partition: u32,
}

impl Shown {
    /// Takes over a newer overview, or that there is none any more.
    pub(super) fn set(&self, overview: Option<Overview>) {
        self.overviews.set(self.partition, overview);
    }
}

/// The overviews of all coordinators of a broker, by partition.
#[derive(Debug, Default)]
pub struct Overviews(Mutex<BTreeMap<u32, Arc<Overview>>>);

impl Overviews {
    fn set(&self, partition: u32, overview: Option<Overview>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match overview {
            Some(overview) => all.insert(partition, Arc::new(overview)),
            None => all.remove(&partition),
        };
    }

    /// The place for one partition's.
    #[must_use]
    pub fn of(self: &Arc<Self>, partition: u32) -> Shown {
        Shown { overviews: Arc::clone(self), partition }
    }

    /// All of them.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Overview>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.values().cloned().collect()
    }
}
