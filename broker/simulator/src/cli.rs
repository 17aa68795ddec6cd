//! The command line of `synod-simulator`.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use clap::Parser;

use crate::bugs::bug::Bug;
use crate::bugs::search::search;
use crate::faults::network_partitions::{Schedule, calm_hour};
use crate::options::Scale;
use crate::run::{Outcome, Run};
use crate::shrink::shrink;
use crate::workloads::flags::Workload;
use crate::workloads::operator::grow;

/// Run the broker's replication, log and recovery code in a deterministic simulation.
#[derive(Debug, Parser)]
#[command(name = "synod-simulator", version)]
#[expect(clippy::struct_excessive_bools, reason = "a command line has switches")]
pub(crate) struct Arguments {
    /// Run this many seeds.
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// Start with this seed.
    #[arg(long, default_value_t = 0)]
    start: u64,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Use short runs of a few thousand events, as the tests do.
    #[arg(long)]
    small: bool,
    /// Inject this bug, and search for a seed that detects it.
    #[arg(long, value_parser = parse_bug)]
    bug: Option<Bug>,
    /// Inject every bug in turn, and report which seed or schedule detects it.
    #[arg(long)]
    bugs: bool,
    #[command(flatten)]
    workload: Workload,
    /// Run the seeds with each workload in turn.
    #[arg(long, conflicts_with_all = ["Workload", "seed", "bug", "bugs", "grow", "schedules"])]
    all_workloads: bool,
    /// Grow a cluster to this many brokers, fail some, and check that it recovers.
    #[arg(long, value_name = "BROKERS", value_parser = clap::value_parser!(u16).range(8..))]
    grow: Option<u16>,
    /// Run every scripted network partition, and an hour without faults, for each seed.
    #[arg(long)]
    schedules: bool,
    /// Inject only the faults with these numbers, or `none` (with --seed).
    #[arg(long)]
    faults: Option<String>,
    /// Print every event.
    #[arg(long)]
    trace: bool,
    /// Run only the schedule with this number (with --schedules).
    #[arg(long)]
    number: Option<usize>,
    /// Do not minimize failing runs.
    #[arg(long)]
    no_shrink: bool,
    /// Stop after this many failing seeds.
    #[arg(long, default_value_t = 10)]
    failures: usize,
    /// Use this many threads.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
}

fn parse_bug(name: &str) -> Result<Bug, String> {
    Bug::by_name(name).ok_or_else(|| {
        let names: Vec<String> = Bug::ALL.iter().copied().map(Bug::name).collect();
        format!("unknown bug; expected one of {}", names.join(", "))
    })
}

/// Runs the command line.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let scale = if arguments.small { Scale::Small } else { Scale::Large };
    let good = match run_of(&arguments) {
        _ if arguments.grow.is_some() => {
            let outcome =
                grow(arguments.seed.unwrap_or(0), arguments.grow.unwrap_or_default().into());
            outcome
                .map(|events| println!("grown and healed in {events} events"))
                .map_err(|it| println!("FAILED: {it}"))
                .is_ok()
        }
        _ if arguments.bugs => search_bugs(Bug::ALL, scale, &arguments),
        _ if arguments.schedules => run_schedules(&arguments),
        _ if arguments.all_workloads => sweep_all_workloads(scale, &arguments),
        Some(run) => run_one(&run),
        None => match arguments.bug {
            Some(bug) => search_bugs(&[bug], scale, &arguments),
            None => sweep(arguments.workload, scale, &arguments),
        },
    };
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The run of one seed that a command line asks for, as a report prints it.
pub(crate) fn run_of(arguments: &Arguments) -> Option<Run> {
    let kept = arguments.faults.as_ref().map(|list| {
        list.split(',').filter_map(|number| number.trim().parse().ok()).collect::<Vec<usize>>()
    });
    let scale = if arguments.small { Scale::Small } else { Scale::Large };
    let (bug, printed) = (arguments.bug, arguments.trace);
    Some(Run { bug, kept, printed, ..Run::new(arguments.seed?, scale, arguments.workload) })
}

fn run_one(run: &Run) -> bool {
    let seed = run.seed;
    println!("{:#?}", run.options());
    for (number, planned) in run.faults().iter().enumerate() {
        println!("fault {number} at {} ms: {:?}", planned.at / 1_000, planned.fault);
    }
    let outcome = run.execute();
    println!(
        "seed {seed}: {} events, {} acked batches, {} ms simulated, trace {:016x}",
        outcome.event_count,
        outcome.acked_count,
        outcome.ended_at / 1_000,
        outcome.trace_hash
    );
    match &outcome.violation {
        None => true,
        Some(violation) => {
            println!("FAILED at {} ms: {violation}", outcome.ended_at / 1_000);
            false
        }
    }
}

/// Runs every directed schedule, and an hour without faults, for each seed.
fn run_schedules(arguments: &Arguments) -> bool {
    let mut failed = 0;
    let (first, count) = arguments.seed.map_or((arguments.start, arguments.seeds), |it| (it, 1));
    for seed in first..first + count {
        for (number, schedule) in Schedule::all().into_iter().enumerate() {
            let printed = arguments.trace && arguments.number == Some(number);
            if arguments.number.is_some_and(|only| only != number) {
                continue;
            }
            if let Err(violation) = schedule.run(seed, arguments.bug, printed) {
                failed += 1;
                println!("seed {seed} schedule {number}: {schedule}: {violation}");
            }
        }
        if arguments.number.is_none()
            && let Err(violation) = calm_hour(seed, 3)
        {
            failed += 1;
            println!("seed {seed}: an hour without faults: {violation}");
        }
    }
    println!("{failed} schedules failed");
    failed == 0
}

/// How much a workload did in a sweep, and in how many seeds.
#[derive(Default)]
struct Tally {
    count: AtomicU64,
    seeds: AtomicU64,
}

impl Tally {
    fn add(&self, count: usize) {
        self.count.fetch_add(count as u64, Ordering::Relaxed);
        self.seeds.fetch_add((count > 0).into(), Ordering::Relaxed);
    }

    fn print(self, what: &str) {
        if let seeds @ 1.. = self.seeds.into_inner() {
            println!("{} {what}, in {seeds} seeds", self.count.into_inner());
        }
    }
}

/// Sweeps every workload, even after one has failed.
fn sweep_all_workloads(scale: Scale, arguments: &Arguments) -> bool {
    let mut failed = 0;
    for workload in Workload::all() {
        println!("workload:{workload}");
        failed += usize::from(!sweep(workload, scale, arguments));
    }
    println!("{failed} workloads failed");
    failed == 0
}

/// Runs many seeds, and makes the failing ones small.
fn sweep(workload: Workload, scale: Scale, arguments: &Arguments) -> bool {
    let begun = Instant::now();
    let next = AtomicU64::new(arguments.start);
    let end = arguments.start + arguments.seeds;
    let events = AtomicU64::new(0);
    let (acked, moved) = (AtomicU64::new(0), AtomicU64::new(0));
    let [jobs, due, promoted, backups, reads]: [Tally; 5] = Default::default();
    let failed: Mutex<Vec<(Run, Outcome)>> = Mutex::default();
    let failures = || failed.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end || failures().len() >= arguments.failures {
                        return;
                    }
                    if seed > arguments.start && seed.is_multiple_of(500) {
                        eprintln!("at seed {seed}");
                    }
                    let run = Run::new(seed, scale, workload);
                    let outcome = run.execute();
                    events.fetch_add(outcome.event_count, Ordering::Relaxed);
                    acked.fetch_add(outcome.acked_count as u64, Ordering::Relaxed);
                    moved.fetch_add(outcome.has_moved.into(), Ordering::Relaxed);
                    jobs.add(outcome.job_count);
                    due.add(outcome.due_count);
                    promoted.add(outcome.promoted_count);
                    backups.add(outcome.backup_count);
                    reads.add(outcome.remote_read_count);
                    if let Some(violation) = &outcome.violation {
                        println!("seed {seed} FAILED: {violation}\n  again: {run}");
                        failures().push((run, outcome));
                    }
                }
            });
        }
    });
    let took = begun.elapsed().as_secs_f64();
    let (events, acked) = (events.into_inner(), acked.into_inner());
    println!(
        "{} seeds, {events} events, {acked} acked batches in {took:.1} s: {:.0} events/s/thread",
        next.into_inner().min(end) - arguments.start,
        events as f64 / took / arguments.jobs.max(1) as f64
    );
    println!("{} seeds moved replicas, and voters where they can", moved.into_inner());
    jobs.print("records were acquired by share groups");
    due.print("scheduled records were delivered");
    promoted.print("mirrored partitions were drained for a planned promotion");
    backups.print("backups were made");
    reads.print("reads were served from the object store");
    let failed = failed.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    if !arguments.no_shrink {
        for (run, outcome) in &failed {
            report_small(run, outcome);
        }
    }
    failed.is_empty()
}

fn report_small(run: &Run, outcome: &Outcome) {
    let (small, outcome) = shrink(run, outcome);
    if let Some(violation) = &outcome.violation {
        println!("smallest of seed {}: {violation}", run.seed);
        for planned in small.faults() {
            println!("  at {} ms: {:?}", planned.at / 1_000, planned.fault);
        }
        println!("  again: {small}");
    }
}

/// Searches for each bug, and returns whether all were detected.
fn search_bugs(bugs: &[Bug], scale: Scale, arguments: &Arguments) -> bool {
    let (next, failed) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let seeds = arguments.start..arguments.start + arguments.seeds;
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs.max(1) {
            scope.spawn(|| {
                while let Some(bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = search(*bug, scale, seeds.clone());
                    failed.fetch_add(result.is_err().into(), Ordering::Relaxed);
                    println!("{:28} {}", bug.name(), result.unwrap_or_else(|it| it.to_string()));
                }
            });
        }
    });
    let failed = failed.into_inner();
    println!("{failed} of {} searches failed, with seeds {seeds:?}", bugs.len());
    failed == 0
}
