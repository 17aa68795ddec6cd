//! The machines' wall clocks, and the time that their brokers derive from them.

use synod_cluster::clock::{Clock, DRIFT_MS};
use synod_cluster::state_log::Now;

use crate::agenda::MS;
use crate::checks::history::FIRST_TIMESTAMP;
use crate::world::World;

impl World {
    /// A wall clock jumps.
    pub(crate) fn shift_clock(&mut self, broker: usize, by_ms: i64) {
        // Records are safe from retention only while most clocks are right.
        let broker = if self.options.has_retention() { 0 } else { broker };
        let clock = &mut self.machines[broker].clock_ms;
        *clock = match self.options.workload.scheduled {
            // A record whose delay counts from a time years ahead would outlast the run.
            true => FIRST_TIMESTAMP + by_ms % 4 * 1_000,
            false => clock.saturating_add(by_ms),
        };
    }

    /// The time for a broker's turn.
    pub(crate) fn read_clock(&mut self, broker: usize, is_tick: bool) -> Now {
        let (machine, options) = (&mut self.machines[broker], &self.options);
        let (mono_ms, system_ms) = (self.now / MS, machine.wall_ms(self.now));
        let true_ms = FIRST_TIMESTAMP + mono_ms.cast_signed();
        let Some(process) = &mut machine.process else { return Now::default() };
        process.system_ms = system_ms;
        let is_new = process.clock.is_none();
        // Where peers can outvote a clock that is ahead, the saved time gives no help.
        let has_peers = options.founder_count >= 3
            && !options.workload.is_scripted()
            && !options.workload.moves;
        let saved_ms = if has_peers { true_ms.max(system_ms) } else { true_ms };
        let new = || Clock::new(mono_ms, system_ms, Some(saved_ms));
        let clock = process.clock.get_or_insert_with(new);
        if is_tick || is_new {
            let peers = process.shard.control().map(|it| it.peer_clocks());
            clock.set_peers(mono_ms, peers.unwrap_or_default());
        }
        let is_unchecked = is_new || !clock.is_confirmed() && options.broker_count > 1;
        let now = clock.read(mono_ms, system_ms);
        self.invariants.messages.note_clock(now, true_ms);
        if is_unchecked {
            // Here several clocks may be wrong, and by less than brokers can detect.
            for error_ms in [system_ms - true_ms, now.wall_ms - true_ms] {
                let drift_ms = error_ms.signum() * DRIFT_MS.cast_signed();
                self.invariants.schedules.note_clock_error(error_ms + drift_ms);
            }
        }
        now
    }
}

#[cfg(test)]
mod tests {
    use crate::bugs::bug::Bug;
    use crate::faults::plan::Fault;
    use crate::invariants::s19_deletion;
    use crate::run::Run;
    use crate::workloads::flags::Workload;

    #[test]
    #[ignore = "slow: only computes"]
    fn wrong_clock_deletes_fresh_records_only_if_it_is_believed() {
        for broker_count in [1, 3] {
            let runs = (0..).map(|seed| Run::small(seed, Workload::GOVERNED));
            let runs = runs.filter(|run| {
                run.options().has_retention()
                    && run.options().broker_count == broker_count
                    && run
                        .faults()
                        .iter()
                        .any(|it| matches!(it.fault, Fault::Clock { by_ms: 1.., .. }))
            });
            let bug = Bug::by_name("clock-jump-believed");
            let mut losses = runs.take(8).filter(|run| {
                if let Some(violation) = run.execute().violation {
                    panic!("{violation}\nagain: {run}");
                }
                let violation = Run { bug, ..run.clone() }.execute().violation;
                violation.is_some_and(|it| it.invariant == s19_deletion::NAME)
            });
            println!("{}", losses.next().expect("a run in which the bug deletes records"));
        }
    }
}
