//! Runs one seed and reports the outcome.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use crate::agenda::{Micros, SECOND};
use crate::bugs::bug::{Bug, Plant};
use crate::checks::violation::{Checked, Violation};
use crate::faults::corruption::Target;
use crate::faults::plan::{FaultKind, Planned, plan};
use crate::invariants::s26_queues::Ledger;
use crate::options::{Options, Scale};
use crate::workloads::flags::Workload;
use crate::world::World;

/// Simulated time after which a run counts as endless.
const LONGEST: Micros = 600 * SECOND;

/// Events after which a run counts as endless.
const MOST_EVENTS: u64 = 20_000_000;

/// How a run is set up.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) seed: u64,
    pub(crate) scale: Scale,
    pub(crate) bug: Option<Bug>,
    /// Which of the seed's faults strike, by their number; `None`: all.
    pub(crate) kept: Option<Vec<usize>>,
    pub(crate) workload: Workload,
    pub(crate) printed: bool,
}

/// What came of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) event_count: u64,
    pub(crate) trace_hash: u64,
    pub(crate) acked_count: usize,
    /// Records that a share group has acquired, and scheduled records that were delivered.
    pub(crate) job_count: usize,
    pub(crate) due_count: usize,
    /// Partitions whose promotion a supervisor has tried to complete.
    pub(crate) promoted_count: usize,
    pub(crate) undeleted_count: usize,
    /// Backups that were checked, and reads from the object store.
    pub(crate) backup_count: usize,
    pub(crate) remote_read_count: usize,
    /// Replicas moved, and voters where there are brokers for that.
    pub(crate) has_moved: bool,
    /// The rarer kinds of corruption that took place.
    pub(crate) struck: Vec<Target>,
    /// Simulated time at the end.
    pub(crate) ended_at: Micros,
    pub(crate) violation: Option<Violation>,
}

impl Run {
    pub(crate) fn new(seed: u64, scale: Scale, workload: Workload) -> Run {
        Run { seed, scale, workload, bug: None, kept: None, printed: false }
    }

    #[cfg(test)]
    pub(crate) fn small(seed: u64, workload: Workload) -> Run {
        Run::new(seed, Scale::Small, workload)
    }

    /// The parameters that the seed generates for the workload.
    pub(crate) fn options(&self) -> Options {
        let mut workload = self.workload;
        workload.transacts |= workload.third_party;
        let mut drawn = Options { workload, ..Options::draw(self.seed, self.scale) };
        drawn.is_lean = workload.queues
            || workload.scheduled
            || workload.mirrors
            || workload.undeletes
            || workload.archives;
        // A full disk would purge the topics that the workloads need.
        drawn.faults.retain(|it| !workload.undeletes || *it != FaultKind::DiskFull);
        // That workload restores every deleted topic.
        drawn.passing_topics &= !workload.undeletes;
        if drawn.is_lean && self.scale == Scale::Small && self.seed % 20 != 19 {
            drawn = drawn.focused();
        }
        // Third-party producers retry for longer than such brokers remember them.
        drawn.forgets_producers &= !workload.third_party;
        if workload.regions {
            drawn = drawn.across_regions(self.seed);
        }
        if workload.moves { drawn.moving(self.seed) } else { drawn }
    }

    /// Everything that goes wrong in this run.
    pub(crate) fn faults(&self) -> Vec<Planned> {
        let all = plan(self.seed, &self.options());
        match &self.kept {
            None => all,
            Some(kept) => kept.iter().filter_map(|index| all.get(*index).cloned()).collect(),
        }
    }

    /// Runs it. Nothing leaves this thread, and nothing outlasts the call.
    pub(crate) fn execute(&self) -> Outcome {
        quiet_panics();
        let _plant = Plant::new(self.bug);
        let mut outcome = Outcome::default();
        CATCHING.set(true);
        let ran = catch_unwind(AssertUnwindSafe(|| {
            let mut world = World::new(self);
            let result = self.run_all(&mut world, &mut outcome);
            outcome.trace_hash = world.trace_hash();
            outcome.acked_count = world.history.acked_count();
            outcome.job_count = world.invariants.queues.values().map(Ledger::job_count).sum();
            outcome.due_count = world.invariants.schedules.delivered_count();
            let copies = world.invariants.mirrors.iter();
            outcome.promoted_count = copies.filter(|it| !it.source_ends.is_empty()).count();
            outcome.undeleted_count = world.invariants.state.undeleted_count;
            outcome.backup_count = world.invariants.archive.backups.len();
            outcome.remote_read_count = world.archive.read_count;
            outcome.has_moved = world.controller.has_moved(world.machines.len());
            outcome.struck.append(&mut world.invariants.corruption.struck);
            result
        }));
        CATCHING.set(false);
        outcome.violation = match ran {
            Ok(Ok(())) => None,
            Ok(Err(violation)) => Some(violation),
            Err(_) => Some(Violation::new("assertion", PANIC.take())),
        };
        outcome
    }

    /// Runs the same seed with another planted bug, or with none.
    pub(crate) fn check_with(&self, bug: Option<Bug>) -> Checked {
        Run { bug, ..self.clone() }.execute().violation.map_or(Ok(()), Err)
    }

    fn run_all(&self, world: &mut World, outcome: &mut Outcome) -> Result<(), Violation> {
        while !world.is_over {
            world.step()?;
            outcome.event_count = world.event_count;
            outcome.ended_at = world.now;
            if world.now > LONGEST || world.event_count > MOST_EVENTS {
                return Err(Violation::new("simulator", "the run does not end"));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Run {
    /// The command that runs it again.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cargo run --release -p synod-simulator --features planted-bugs --")?;
        write!(f, " --seed {}", self.seed)?;
        if self.scale == Scale::Small {
            f.write_str(" --small")?;
        }
        write!(f, "{}", self.workload)?;
        if let Some(bug) = self.bug {
            write!(f, " --bug {}", bug.name())?;
        }
        if let Some(kept) = &self.kept {
            let kept: Vec<String> = kept.iter().map(ToString::to_string).collect();
            write!(
                f,
                " --faults {}",
                if kept.is_empty() { "none".into() } else { kept.join(",") }
            )?;
        }
        Ok(())
    }
}

thread_local! {
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// A failed assertion inside a run is a finding to be told like any other, not a message on stderr.
fn quiet_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if CATCHING.get() {
                PANIC.replace(info.to_string());
            } else {
                usual(info);
            }
        }));
    });
}
