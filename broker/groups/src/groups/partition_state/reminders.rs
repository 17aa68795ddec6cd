//! Resumes dead-letter writes and lock timers after a failover. A new leader does not know which
//! groups consume its partition, and their workers may be gone, so the coordinator notifies it.

use serde::{Deserialize, Serialize};
use synod_replica::calls::{Caller, Port};

use crate::groups::state::GroupsState;

const INTERVAL_MS: u64 = 5000;

/// Has the leader of a partition load this group's share partition, unless it is loaded. The share
/// partitions serve this call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ResumeDeadLetters {
    pub group: String,
}

impl ResumeDeadLetters {
    pub const KIND: i16 = -14;
}

#[derive(Debug)]
pub(in crate::groups) struct Reminders {
    caller: Caller<()>,
    next_ms: u64,
}

impl Reminders {
    pub(in crate::groups) fn new(port: Port) -> Reminders {
        Reminders { caller: Caller::new(port), next_ms: 0 }
    }

    /// From time to time, calls the leader of each partition with locks or unwritten dead letters.
    pub(in crate::groups) fn send(&mut self, state: &GroupsState, now_ms: u64) {
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + INTERVAL_MS;
        for (group, facts) in state.groups() {
            for (key, stored) in &facts.partitions {
                if stored
                    .state
                    .as_ref()
                    .is_some_and(|it| it.counts.archiving + it.counts.in_flight > 0)
                {
                    let call = ResumeDeadLetters { group: group.to_string() };
                    self.caller.calls().notify(ResumeDeadLetters::KIND, *key, call);
                }
            }
        }
    }
}
