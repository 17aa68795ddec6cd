//! A coordinator and its log without a broker: any order of requests, lost leaderships and late
//! markers. Every record in the log is checked.
//!
//! `TEST_SEEDS=n` runs `n` schedules, and `TEST_SEED=n` runs only seed `n`.

mod aborts;
mod awaited_offsets;
mod late;
mod limits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};

use synod_cluster::config::TransactionConfig;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{
    AppliedState, EncodedRecord, Now, Service, StateLog, StateMachine, Unserved,
};
use synod_log::random::Random;
use synod_replica::host::TopicService;
use synod_wire::Str;

use super::coordinator::EARLY_MS;
use super::rules::LAST_EPOCH;
use super::{
    Coordinator, End, Ended, Init, Next, Outcome, Phase, Producer, Transaction, TransactionError,
    TransactionRecord, TransactionRequest, TransactionsState,
};
use crate::groups::TopicPartition;

type Answer<T> = mpsc::Receiver<Result<T, TransactionError>>;

/// A log, the coordinator that leads it, and the time.
struct Lab {
    coordinator: Coordinator,
    log: Vec<EncodedRecord>,
    now: Now,
    ended: mpsc::Receiver<Ended>,
    next_id: i64,
    round: u32,
}

fn coordinator(applied: AppliedState<TransactionsState>) -> (Coordinator, mpsc::Receiver<Ended>) {
    let (sender, ended) = mpsc::channel();
    let observe = move |it| drop(sender.send(Arc::unwrap_or_clone(it)));
    let config = Arc::new(TransactionConfig::default());
    (Coordinator::new(StateLog::new(applied), config).with_observer(observe), ended)
}

impl Lab {
    fn new() -> Lab {
        let now = Now { mono_ms: 1000, wall_ms: 1_700_000_000_000, ..Now::default() };
        let (coordinator, ended) = coordinator(AppliedState::default());
        let mut lab = Lab { coordinator, log: Vec::new(), now, ended, next_id: 100, round: 0 };
        lab.begin();
        lab
    }

    fn begin(&mut self) {
        self.coordinator.log_mut().handle_leading();
        self.round += 1;
        self.coordinator.begin(self.round, self.now);
        self.step();
    }

    /// Decides what there is.
    fn step(&mut self) {
        while let Some(proposal) = self.coordinator.poll_proposal() {
            assert_eq!(proposal.base_offset, self.log.len() as u64);
            self.log.extend_from_slice(&proposal.records);
            let decided = self.coordinator.handle_decided(proposal.base_offset, &proposal.records);
            decided.expect("what was proposed can be applied");
        }
        self.coordinator.log_mut().reads_mut().confirm_now();
    }

    /// Another broker coordinates from now on. What was proposed last is decided or lost.
    fn take_over(&mut self) {
        let mut applied = AppliedState::default();
        applied.apply(0, &self.log, drop).expect("it was decided");
        let (next, ended) = coordinator(applied);
        let mut last = std::mem::replace(&mut self.coordinator, next);
        last.log_mut().handle_lost_leadership();
        last.stop(Unserved::NotLeading);
        self.ended = ended;
        self.begin();
    }

    fn ask<T: Send + 'static>(
        &mut self,
        make: impl FnOnce(Reply<Result<T, TransactionError>>) -> TransactionRequest,
    ) -> Answer<T> {
        let (reply, answer) = Reply::channel();
        self.coordinator.handle(make(reply), self.now);
        answer
    }

    fn init(&mut self, id: &str, was: Option<Producer>) -> Answer<Producer> {
        self.next_id += 1;
        let init = Init { timeout_ms: 60_000, was, fresh_id: self.next_id };
        self.ask(|reply| TransactionRequest::Init(id.into(), init, reply))
    }

    fn add(&mut self, id: &str, who: Producer, partitions: &[i32]) -> Answer<u64> {
        let partitions = partitions.iter().map(|partition| on(*partition)).collect();
        self.ask(|reply| TransactionRequest::Add(id.into(), who, partitions, 0, reply))
    }

    fn end(&mut self, id: &str, who: Producer, outcome: Outcome) -> Answer<Producer> {
        self.end_with(id, who, outcome, Next::SameEpoch)
    }

    /// As clients of `transaction.version` 2 do.
    fn end_with_epoch_bump(
        &mut self,
        id: &str,
        who: Producer,
        outcome: Outcome,
    ) -> Answer<Producer> {
        self.next_id += 1;
        let is_new = Next::is_new_id(who.epoch);
        self.end_with(
            id,
            who,
            outcome,
            if is_new { Next::NewId(self.next_id) } else { Next::NewEpoch },
        )
    }

    fn end_with(
        &mut self,
        id: &str,
        who: Producer,
        outcome: Outcome,
        next: Next,
    ) -> Answer<Producer> {
        let end = End { who, outcome, connection: 0, next };
        self.ask(|reply| TransactionRequest::End(id.into(), end, reply))
    }

    fn now<T>(&mut self, answer: Answer<T>) -> Result<T, TransactionError> {
        self.step();
        answer.try_recv().unwrap_or_else(|_| {
            // Whoever is early waits for a moment.
            self.now.mono_ms += EARLY_MS;
            self.coordinator.handle_tick(self.now);
            self.step();
            answer.try_recv().expect("an answer by now")
        })
    }

    /// Marks all partitions of what has ended.
    fn mark_all(&mut self) -> Vec<Ended> {
        let all: Vec<Ended> = self.ended.try_iter().collect();
        for it in &all {
            let partitions = it.partitions.clone();
            let marked = TransactionRequest::Marked(it.id.clone(), it.number, partitions);
            self.coordinator.handle(marked, self.now);
        }
        self.step();
        all
    }

    fn pass(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += i64::try_from(ms).expect("small");
        self.coordinator.handle_maintenance(self.now);
        self.step();
    }

    fn phase(&self, id: &str) -> Phase {
        self.coordinator.log().state().get(id).expect("known").phase
    }

    /// The log, record by record.
    fn history(&self) -> BTreeMap<Str, Vec<Arc<Transaction>>> {
        let mut history: BTreeMap<Str, Vec<Arc<Transaction>>> = BTreeMap::new();
        for record in &self.log {
            match TransactionsState::decode(record).expect("a record") {
                TransactionRecord::Known { id, transaction } => {
                    history.entry(id).or_default().push(transaction);
                }
                other => panic!("{other:?} in a short time"),
            }
        }
        history
    }
}

fn on(partition: i32) -> TopicPartition {
    TopicPartition { topic: "t".into(), partition }
}

#[test]
fn abort_succeeds_if_slow_markers_kept_its_transaction_from_opening() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("a producer");
    let _ = (lab.add("a", who, &[1]), lab.end("a", who, Outcome::Commit));
    lab.step();
    let answer = lab.add("a", who, &[1]);
    assert_eq!(lab.now(answer), Err(TransactionError::Concurrent));
    for (expected, outcome) in
        [(Err(TransactionError::Concurrent), Outcome::Commit), (Ok(who), Outcome::Abort)]
    {
        let answer = lab.end("a", who, Outcome::Abort);
        assert_eq!(lab.now(answer), expected);
        assert_eq!(lab.mark_all()[0].outcome, outcome);
    }
}

#[test]
fn transaction_commits_and_a_repeated_commit_succeeds() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    assert_eq!(who, Producer { id: 101, epoch: 0 });
    let answer = lab.add("a", who, &[1, 2]);
    assert!(lab.now(answer).is_ok());
    let answer = lab.end("a", who, Outcome::Commit);
    assert_eq!(lab.now(answer), Ok(who), "the decided outcome is the answer");
    let ended = lab.mark_all();
    assert_eq!(ended.len(), 1);
    assert_eq!((ended[0].producer, ended[0].outcome), (who, Outcome::Commit));
    assert_eq!(ended[0].partitions, BTreeSet::from([on(1), on(2)]));
    assert_eq!(lab.phase("a"), Phase::Complete(Outcome::Commit));
    let again = lab.end("a", who, Outcome::Commit);
    assert_eq!(lab.now(again), Ok(who), "a repeat");
    let other = lab.end("a", who, Outcome::Abort);
    assert_eq!(lab.now(other), Err(TransactionError::InvalidState));
    let answer = lab.add("a", who, &[3]);
    assert!(lab.now(answer).is_ok(), "the next one");
}

#[test]
fn next_transaction_waits_for_the_markers_of_the_previous_one() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    for _ in 0..3 {
        let answer = lab.add("a", who, &[1]);
        lab.step();
        lab.mark_all();
        assert!(lab.now(answer).is_ok());
        let answer = lab.end("a", who, Outcome::Commit);
        assert_eq!(lab.now(answer), Ok(who));
    }
    let late = lab.add("a", who, &[1]);
    assert_eq!(lab.now(late), Err(TransactionError::Concurrent), "not for ever");
    let lost = lab.add("a", who, &[1]);
    lab.take_over();
    assert_eq!(lost.try_recv(), Ok(Err(TransactionError::NotCoordinator)));
}

#[test]
fn new_producer_fences_the_old_one_and_aborts_its_open_transaction() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let old = lab.now(answer).expect("begun");
    let answer = lab.add("a", old, &[1]);
    assert!(lab.now(answer).is_ok());
    let answer = lab.init("a", None);
    assert_eq!(lab.now(answer), Err(TransactionError::Concurrent));
    let commit = lab.end("a", old, Outcome::Commit);
    assert_eq!(lab.now(commit), Err(TransactionError::Fenced));
    let ended = lab.mark_all();
    assert_eq!(ended[0].outcome, Outcome::Abort);
    assert!(ended[0].producer > old, "the marker fences, too");
    let answer = lab.init("a", None);
    let new = lab.now(answer).expect("begun");
    assert!(new > ended[0].producer);
    let unknown = Producer { id: 7, epoch: 0 };
    let answer = lab.add("a", unknown, &[1]);
    assert_eq!(lab.now(answer), Err(TransactionError::UnknownProducer));
}

#[test]
fn init_with_the_current_epoch_bumps_it_and_can_be_retried() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let first = lab.now(answer).expect("begun");
    let answer = lab.init("a", Some(first));
    let second = lab.now(answer).expect("renewed");
    assert_eq!(second, Producer { epoch: first.epoch + 1, ..first });
    lab.take_over();
    let answer = lab.init("a", Some(first));
    assert_eq!(lab.now(answer), Ok(second), "it did not hear the answer");
    let answer = lab.init("a", None);
    lab.now(answer).expect("another producer took over");
    for was in [first, second] {
        let answer = lab.init("a", Some(was));
        assert_eq!(lab.now(answer), Err(TransactionError::Fenced));
    }
}

#[test]
fn producer_that_missed_the_end_of_its_transaction_can_reinitialize() {
    for leaves in 0..4 {
        let mut lab = Lab::new();
        let answer = lab.init("a", None);
        let first = lab.now(answer).expect("begun");
        let answer = lab.add("a", first, &[1]);
        assert!(lab.now(answer).is_ok());
        match leaves {
            0 => drop(lab.end_with_epoch_bump("a", first, Outcome::Commit)),
            1 => drop(lab.init("a", Some(first))),
            2 => lab.pass(60_000),
            _ => drop(lab.init("a", None)),
        }
        lab.step();
        lab.take_over();
        lab.mark_all();
        for _ in 0..2 {
            let answer = lab.init("a", Some(first));
            match leaves {
                3 => assert_eq!(lab.now(answer), Err(TransactionError::Fenced)),
                _ => assert_eq!(lab.now(answer), Ok(Producer { epoch: 1, ..first }), "{leaves}"),
            }
        }
    }
}

#[test]
fn exhausted_epochs_lead_to_a_new_producer_id() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let mut who = lab.now(answer).expect("begun");
    while who.epoch < LAST_EPOCH {
        let answer = lab.init("a", Some(who));
        let next = lab.now(answer).expect("renewed");
        assert_eq!(next, Producer { epoch: who.epoch + 1, ..who });
        who = next;
    }
    let answer = lab.init("a", Some(who));
    let next = lab.now(answer).expect("renewed");
    assert!(next.id > who.id && next.epoch == 0);
    let answer = lab.init("a", Some(who));
    assert_eq!(lab.now(answer), Ok(next), "it did not hear the answer");
}

#[test]
fn timed_out_transaction_is_aborted_regardless_of_the_wall_clock() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    let answer = lab.add("a", who, &[1]);
    assert!(lab.now(answer).is_ok());
    lab.now.wall_ms += 1_000_000_000;
    lab.pass(59_000);
    assert_eq!(lab.phase("a"), Phase::Ongoing);
    lab.pass(1_000);
    assert_eq!(lab.phase("a"), Phase::Prepared(Outcome::Abort));
    let late = lab.end("a", who, Outcome::Commit);
    assert_eq!(lab.now(late), Err(TransactionError::Fenced));
    for timeout_ms in [0, -1, 15 * 60 * 1000 + 1] {
        let init = Init { timeout_ms, was: None, fresh_id: 1 };
        let answer = lab.ask(|reply| TransactionRequest::Init("b".into(), init, reply));
        assert_eq!(lab.now(answer), Err(TransactionError::InvalidTimeout));
    }
}

#[test]
fn idle_ids_expire_and_ids_with_open_transactions_stay() {
    let mut lab = Lab::new();
    for id in ["open", "idle"] {
        let answer = lab.init(id, None);
        let who = lab.now(answer).expect("begun");
        if id == "open" {
            let answer = lab.add(id, who, &[1]);
            assert!(lab.now(answer).is_ok());
            let answer = lab.end(id, who, Outcome::Commit);
            assert_eq!(lab.now(answer), Ok(who));
        }
    }
    lab.pass(8 * 24 * 60 * 60 * 1000);
    let state = lab.coordinator.log().state();
    assert!(state.get("idle").is_none() && state.get("open").is_some());
}

#[test]
fn transaction_version_2_bumps_the_epoch_after_each_transaction() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let first = lab.now(answer).expect("begun");
    let next = |who: Producer| Producer { epoch: who.epoch + 1, ..who };
    let answer = lab.add("a", first, &[1]);
    assert!(lab.now(answer).is_ok());
    let answer = lab.end_with_epoch_bump("a", first, Outcome::Commit);
    assert_eq!(lab.now(answer), Ok(next(first)));
    let answer = lab.end_with_epoch_bump("a", first, Outcome::Commit);
    assert_eq!(lab.now(answer), Err(TransactionError::Concurrent), "partitions are being told");
    assert_eq!(lab.mark_all()[0].producer, next(first), "what comes late has an older epoch");
    lab.take_over();
    let answer = lab.end_with_epoch_bump("a", first, Outcome::Commit);
    assert_eq!(lab.now(answer), Ok(next(first)), "it did not hear the answer");
    let answer = lab.end_with_epoch_bump("a", first, Outcome::Abort);
    assert_eq!(lab.now(answer), Err(TransactionError::InvalidState));

    let versions = lab.history()["a"].iter().map(|it| it.client_version).collect::<Vec<_>>();
    assert_eq!(versions, [0, 0, 2, 2], "as Kafka notes it");

    let second = next(first);
    let answer = lab.end_with_epoch_bump("a", second, Outcome::Commit);
    assert_eq!(lab.now(answer), Err(TransactionError::InvalidState), "nothing is open");
    let answer = lab.end_with_epoch_bump("a", second, Outcome::Abort);
    assert_eq!(lab.now(answer), Ok(next(second)), "something may be on its way");
    lab.mark_all();
    let third = next(second);
    let answer = lab.add("a", third, &[1]);
    assert!(lab.now(answer).is_ok());
    for late in [first, second] {
        let answer = lab.end_with_epoch_bump("a", late, Outcome::Commit);
        assert_eq!(lab.now(answer), Err(TransactionError::Fenced), "it ended another one");
    }
    lab.pass(60_000);
    lab.mark_all();
    let answer = lab.end_with_epoch_bump("a", third, Outcome::Commit);
    assert_eq!(lab.now(answer), Err(TransactionError::Fenced), "it was open for too long");
    let answer = lab.end_with_epoch_bump("a", third, Outcome::Abort);
    assert_eq!(lab.now(answer), Ok(next(third)));
}

#[test]
fn transaction_version_2_assigns_a_new_id_when_epochs_are_exhausted() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let mut who = lab.now(answer).expect("begun");
    let id = who.id;
    while who.id == id {
        if who.epoch == LAST_EPOCH {
            let answer = lab.add("a", who, &[1]);
            assert!(lab.now(answer).is_ok());
        }
        let (last, answer) = (who, lab.end_with_epoch_bump("a", who, Outcome::Abort));
        who = lab.now(answer).expect("it goes on");
        assert!(who > last && who.epoch <= LAST_EPOCH);
        if who.id != id {
            assert_eq!((last.epoch, who.epoch), (LAST_EPOCH, 0));
            lab.take_over();
            let answer = lab.end_with_epoch_bump("a", last, Outcome::Abort);
            assert_eq!(lab.now(answer), Err(TransactionError::Concurrent));
            lab.mark_all();
            let answer = lab.end_with_epoch_bump("a", last, Outcome::Abort);
            assert_eq!(lab.now(answer), Ok(who), "it did not hear the answer");
        }
    }
    let answer = lab.add("a", who, &[1]);
    assert!(lab.now(answer).is_ok());
}

/// What a commit or abort was answered, by the number of records that were decided before it.
struct Told {
    id: &'static str,
    /// The producer as the markers name it.
    marked: Producer,
    outcome: Outcome,
    answer: Answer<Producer>,
    heard: Option<Result<Producer, TransactionError>>,
    from: usize,
}

impl Told {
    /// The producer that goes on, if it was told just now.
    fn hear(&mut self) -> Option<(&'static str, Producer)> {
        self.heard = Some(self.answer.try_recv().ok()?);
        Some((self.id, self.heard?.ok()?))
    }
}

/// Every transition follows from the one before: outcomes stay, epochs never fall, and no partition
/// comes to a transaction that has ended.
fn check(history: &BTreeMap<Str, Vec<Arc<Transaction>>>) {
    for (id, all) in history {
        for pair in all.windows(2) {
            let (before, after) = (&*pair[0], &*pair[1]);
            assert!(after.producer >= before.producer, "{id}: {before:?} {after:?}");
            let fits = match (before.phase, after.phase) {
                (Phase::Prepared(decided), Phase::Complete(told)) => decided == told,
                (Phase::Prepared(_), _) | (_, Phase::Complete(_)) => false,
                (Phase::Ongoing, Phase::Empty) => false,
                (Phase::Ongoing, Phase::Ongoing) => {
                    after.partitions.is_superset(&before.partitions)
                }
                (Phase::Ongoing, Phase::Prepared(_)) => after.partitions == before.partitions,
                (Phase::Empty | Phase::Complete(_), Phase::Prepared(Outcome::Abort)) => {
                    after.partitions.is_empty() && after.producer > before.producer
                }
                (Phase::Empty | Phase::Complete(_), Phase::Prepared(Outcome::Commit)) => false,
                (Phase::Empty | Phase::Complete(_), Phase::Empty | Phase::Ongoing) => true,
            };
            assert!(fits, "{id}: {before:?} {after:?}");
        }
    }
}

fn run(seed: u64) {
    const IDS: [&str; 3] = ["a", "b", "c"];
    let mut random = Random::new(seed);
    let mut lab = Lab::new();
    let (mut producers, mut told): (Vec<(&str, Producer)>, Vec<Told>) = (Vec::new(), Vec::new());
    let mut late = Vec::new();
    for _ in 0..400 {
        producers.extend(told.iter_mut().filter_map(Told::hear));
        let id = IDS[random.index(3)];
        let known: Vec<_> = producers.iter().filter(|(of, _)| *of == id).map(|it| it.1).collect();
        let who = known.get(random.index(known.len().max(1))).copied();
        let newest = known.last().copied().filter(|_| random.index(10) < 8).or(who);
        match (random.index(20), newest) {
            (0..3, was) => {
                let was = was.filter(|_| random.index(2) == 0);
                let answer = lab.init(id, was);
                if let Ok(who) = lab.now(answer) {
                    producers.push((id, who));
                }
            }
            (3..9, Some(who)) => {
                let partitions = [random.index(5) as i32, random.index(5) as i32];
                drop(lab.add(id, who, &partitions));
            }
            (9..13, Some(who)) => {
                let outcome = [Outcome::Commit, Outcome::Abort][random.index(2)];
                let (is_newer, from) = (id == "c", lab.log.len());
                let (answer, marked) = match is_newer {
                    true => (
                        lab.end_with_epoch_bump(id, who, outcome),
                        Producer { epoch: who.epoch + 1, ..who },
                    ),
                    false => (lab.end(id, who, outcome), who),
                };
                told.push(Told { id, marked, outcome, answer, heard: None, from });
            }
            (13..15, _) => lab.step(),
            (15..17, _) => late.extend(lab.ended.try_iter()),
            (17, _) if !late.is_empty() => {
                // News of markers comes in any order, and more than once.
                let it: &Ended = &late[random.index(late.len())];
                let some = it.partitions.iter().filter(|_| random.index(4) > 0).cloned().collect();
                let marked = TransactionRequest::Marked(it.id.clone(), it.number, some);
                lab.coordinator.handle(marked, lab.now);
            }
            (18, _) => lab.pass(random.index(40_000) as u64),
            (19, _) if random.index(4) == 0 => {
                lab.take_over();
            }
            _ => {}
        }
    }
    lab.take_over();
    lab.mark_all();
    let history = lab.history();
    check(&history);
    for (id, all) in &history {
        let last = &all.last().expect("a record").phase;
        assert!(!matches!(last, Phase::Prepared(_)), "seed {seed}: {id} is stuck");
    }
    for mut it in told {
        it.hear();
        let Told { id, marked, outcome, heard, from, .. } = it;
        let phases = [Phase::Prepared(outcome), Phase::Complete(outcome)];
        let ended = |it: &Arc<Transaction>| it.producer == marked && phases.contains(&it.phase);
        if let Some(Ok(_)) = heard {
            let all = history.get(id).expect("a record");
            assert!(all.iter().any(ended), "seed {seed}: {id} {marked:?} after {from}");
        }
    }
}

#[test]
fn outcomes_are_final_epochs_never_decrease_and_no_transaction_hangs() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    match number("TEST_SEED") {
        Some(seed) => run(seed),
        None => (0..number("TEST_SEEDS").unwrap_or(300)).for_each(run),
    }
}
