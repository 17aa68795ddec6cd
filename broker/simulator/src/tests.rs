//! Tests by simulation, and tests of the simulator.

use clap::{Args as _, Parser as _};

use crate::bugs::bug::Bug;
use crate::bugs::search::find;
use crate::cli::{Arguments, run_of};
use crate::faults::corruption::Target;
use crate::faults::network_partitions::{Schedule, Shape, calm_hour, partition_five_brokers};
use crate::faults::plan::{Fault, FaultKind};
use crate::options::Options;
use crate::run::{Outcome, Run};
use crate::shrink::shrink;
use crate::workloads::flags::Workload;

/// Seeds that every change has to survive. `docs/internals/testing.md` has the long sweeps.
const SEED_COUNT: u64 = 24;

/// The same for each additional workload.
const WORKLOAD_SEED_COUNT: u64 = 12;

/// No run breaks an invariant.
fn all_hold(runs: impl IntoIterator<Item = Run>) {
    for run in runs {
        holds(&run);
    }
}

/// Runs the first seeds, each with the workload that is chosen for it.
fn sweep(workload: impl Fn(u64) -> Workload) {
    all_hold((0..WORKLOAD_SEED_COUNT).map(|seed| Run::small(seed, workload(seed))));
}

fn holds(run: &Run) -> Outcome {
    let outcome = run.execute();
    if let Some(violation) = &outcome.violation {
        panic!("{violation}\nagain: {run}");
    }
    outcome
}

/// Every other seed uses the WAL, as brokers do unless told otherwise.
#[test]
#[ignore = "slow: only computes"]
fn the_first_seeds_keep_every_invariant_and_come_back_to_life() {
    let stands_still = |seed: &u64| {
        let run = Run::small(*seed, Workload { wal: seed.is_multiple_of(2), ..Workload::MOVING });
        !holds(&run).has_moved
    };
    let still: Vec<u64> = (0..SEED_COUNT).filter(stands_still).collect();
    assert!(still.is_empty(), "replicas or voters did not move in {still:?}");
}

/// Only the script errs, and it has no metadata log by which anything could move.
#[test]
#[ignore = "slow: only computes"]
fn safety_does_not_need_the_controller_to_be_right() {
    let runs =
        (0..).map(|seed| Run::small(seed, Workload { wal: seed % 2 == 0, ..Workload::SCRIPTED }));
    let errs = |options: Options| options.errs && options.faults.contains(&FaultKind::AssignLeader);
    all_hold(runs.filter(|run| errs(run.options())).take(WORKLOAD_SEED_COUNT as usize));
}

#[test]
#[ignore = "slow: only computes"]
fn across_regions_every_operation_ends_and_only_a_fault_changes_a_leader() {
    sweep(|_| Workload { regions: true, transacts: true, kv: true, ..Workload::GOVERNED });
}

#[test]
#[ignore = "slow: only computes"]
fn transactions_are_whole_whatever_fails() {
    sweep(|_| Workload { transacts: true, ..Workload::MOVING });
}

#[test]
#[ignore = "slow: only computes"]
fn third_party_producers_get_what_they_were_told_whatever_fails() {
    sweep(|seed| Workload {
        third_party: true,
        compacts: seed % 2 == 0,
        wal: true,
        ..Workload::MOVING
    });
}

#[test]
#[ignore = "slow: only computes"]
fn keys_watches_and_locks_hold_whatever_fails() {
    sweep(|_| Workload { kv: true, ..Workload::MOVING });
}

#[test]
#[ignore = "slow: only computes"]
fn schema_ids_and_versions_hold_whatever_fails() {
    sweep(|_| Workload { schemas: true, ..Workload::MOVING });
}

#[test]
#[ignore = "slow: only computes"]
fn compaction_keeps_the_last_values_whatever_fails() {
    sweep(|_| Workload { compacts: true, ..Workload::MOVING });
}

#[test]
#[ignore = "slow: only computes"]
fn share_groups_finish_every_record_once_and_in_order_under_faults() {
    sweep(|seed| Workload {
        queues: true,
        scheduled: seed % 4 == 1,
        compacts: seed % 3 == 0,
        wal: seed % 2 == 0,
        ..Workload::MOVING
    });
}

#[test]
#[ignore = "slow: only computes"]
fn mirrors_copy_their_sources_and_are_promoted_under_faults() {
    sweep(|seed| Workload { mirrors: true, wal: seed % 2 == 0, ..Workload::MOVING });
}

#[test]
#[ignore = "slow: only computes"]
fn scheduled_records_are_delivered_once_and_never_early_under_faults() {
    sweep(|seed| Workload { scheduled: true, wal: seed % 2 == 0, ..Workload::MOVING });
}

#[test]
fn corruption_of_every_replica_or_of_the_metadata_log_is_repaired() {
    // A single broker corrects its metadata log itself; others have it repaired.
    for (target, brokers) in
        [(Target::AllReplicas, 3), (Target::Metadata, 1), (Target::Metadata, 3)]
    {
        let runs = (0..)
            .map(|seed| Run::small(seed, Workload { wal: seed % 2 == 0, ..Workload::GOVERNED }));
        let is_aimed =
            |fault| matches!(fault, Fault::Corruption { place, .. } if Target::of(place) == target);
        let aimed = runs.filter(|run| {
            run.options().broker_count == brokers
                && run.faults().into_iter().any(|it| is_aimed(it.fault))
        });
        let struck = aimed.take(20).filter(|run| holds(run).struck.contains(&target));
        assert_eq!(struck.take(2).count(), 2, "{target:?} on {brokers} brokers");
    }
}

/// Runs in which the disks of all brokers fail briefly.
fn with_failing_disks() -> impl Iterator<Item = Run> {
    let fails_everywhere = |run: &Run| {
        let count = run.options().broker_count;
        let is_all =
            |it| matches!(it, Fault::FailingDisk { brokers, .. } if brokers.len() == count);
        run.faults().into_iter().any(|planned| is_all(planned.fault))
    };
    (0..).map(|seed| Run::small(seed, Workload::SCRIPTED)).filter(fails_everywhere)
}

#[test]
#[ignore = "slow: only computes"]
fn a_restart_after_failed_syncs_on_all_brokers_loses_nothing() {
    let runs = with_failing_disks().take(WORKLOAD_SEED_COUNT as usize);
    all_hold(runs.map(|Run { seed, workload, .. }| {
        Run::small(seed, Workload { wal: seed % 2 == 0, governed: seed % 3 == 0, ..workload })
    }));
}

#[test]
#[ignore = "long"]
fn three_brokers_become_forty_and_heal() {
    crate::workloads::operator::grow(1, 40).unwrap_or_else(|violation| panic!("{violation}"));
}

/// A failing seed becomes a few faults that still fail in the same way, and the printed command
/// runs just that again.
#[test]
fn a_failing_run_shrinks_to_a_command_that_fails_again() {
    let bug = Bug::by_name("promise-not-synced").expect("a planted bug");
    let runs = (0..60).map(|seed| Run::small(seed, Workload::SCRIPTED));
    let (run, _) = find(bug, runs, Run::check_with).expect("a seed that finds it");
    let run = Run { bug: Some(bug), ..run };
    let outcome = run.execute();
    let (small, shrunk) = shrink(&run, &outcome);
    assert!(small.faults().len() < run.faults().len(), "{small} is as large as {run}");
    let again = parse_printed_command(&small).execute();
    assert_eq!(again.trace_hash, shrunk.trace_hash);
    let invariant = |outcome: &Outcome| outcome.violation.as_ref().map(|v| v.invariant);
    assert_eq!(invariant(&again), invariant(&outcome));
}

fn parse_printed_command(run: &Run) -> Run {
    let command = run.to_string();
    let (_, words) = command.split_once(" -- ").expect("a program and its arguments");
    let words = ["synod-simulator"].into_iter().chain(words.split(' '));
    run_of(&Arguments::parse_from(words)).expect("a seed")
}

#[test]
fn printed_command_selects_the_same_workload() {
    for workload in Workload::all() {
        assert_eq!(parse_printed_command(&Run::small(1, workload)).workload, workload);
    }
}

#[test]
fn sweep_of_all_workloads_covers_every_flag_and_accepts_none() {
    let swept: String = Workload::all().iter().map(Workload::to_string).collect();
    let parse = |flag: &str| Arguments::try_parse_from(["simulator", "--all-workloads", flag]);
    assert!(parse("--small").is_ok());
    for argument in Workload::augment_args(clap::Command::new("workload")).get_arguments() {
        let flag = format!("--{}", argument.get_long().expect("a long flag"));
        assert!(swept.contains(&flag), "no workload has {flag}");
        assert!(parse(&flag).is_err(), "{flag} would be ignored");
    }
}

#[test]
fn the_command_lines_of_the_manual_are_valid() {
    let page = include_str!("../../../docs/internals/testing.md");
    let lines: Vec<_> =
        page.lines().filter(|it| it.starts_with("target/sweep/synod-sim")).collect();
    assert!(!lines.is_empty(), "the page has no command line of the simulator");
    for line in lines {
        let words = line.split_whitespace().take_while(|word| *word != "#");
        Arguments::try_parse_from(words).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 0..10 {
        let trace = || {
            let outcome = Run::small(seed, Workload::SCRIPTED).execute();
            (outcome.trace_hash, outcome.event_count, outcome.acked_count, outcome.ended_at)
        };
        assert_eq!(trace(), trace(), "seed {seed}");
    }
}

/// Every shape around every broker of three, lasting and flapping; each around one broker or
/// another of five. The sweep's `--schedules` runs all of them, from many seeds.
#[test]
#[ignore = "long"]
fn a_connected_replica_leads_however_the_network_parts() {
    for (number, schedule) in Schedule::all().into_iter().enumerate() {
        if schedule.broker_count == 3 || number / 2 % 6 == 0 {
            let outcome = schedule.run(number as u64, None, false);
            assert!(outcome.is_ok(), "schedule {number}: {schedule}: {outcome:?}");
        }
    }
}

/// Seven in a chain have no majority. When it is back, some are heard a moment later than others,
/// and are not lost for that.
#[test]
#[ignore = "long"]
fn seven_that_flap_move_few_leaders() {
    let mut schedules = Schedule::all().into_iter();
    let chain = schedules
        .find(|it| it.broker_count == 7 && it.shape == Shape::Chain && it.flaps)
        .expect("a chain of seven");
    for seed in [102, 104] {
        assert_eq!(chain.run(seed, None, false), Ok(()), "seed {seed}");
    }
}

/// The schedules can fail, too.
#[test]
#[ignore = "long"]
fn a_controller_that_ignores_who_reaches_whom_is_found() {
    let bug = Bug::by_name("connectivity-ignored");
    assert!(partition_five_brokers(bug).is_err());
}

#[test]
fn an_hour_without_faults_sees_no_new_round() {
    assert_eq!(calm_hour(1, 3), Ok(()));
}

#[test]
#[ignore = "slow: only computes"]
fn tiered_topics_and_backups_survive_a_faulty_store_and_are_restored() {
    // Few runs have both several backups and reads from the store.
    let outcomes = Vec::from_iter((0..3 * WORKLOAD_SEED_COUNT).map(|seed| {
        let (transacts, queues) = (seed % 2 == 0, seed % 2 == 1);
        holds(&Run::small(
            seed,
            Workload { archives: true, transacts, queues, compacts: queues, ..Workload::MOVING },
        ))
    }));
    assert!(outcomes.iter().any(|it| it.backup_count > 1 && it.remote_read_count > 0));
}
