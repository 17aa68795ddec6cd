//! Transcripts and properties of the runtime, over a tiny key-value state machine.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
};

use proptest::prelude::*;

use super::*;
use crate::limits::{MAX_OVERLAP_COUNT, OVERLAP_MS};
use synod_wire::batch::Retained;

/// Keys to numbers; a record sets one. A number over 1,000 cannot be applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Map {
    values: BTreeMap<String, u64>,
    end: u64,
}

type Entry = (String, u64);

impl StateMachine for Map {
    type Record = Entry;

    fn apply(&mut self, offset: u64, (key, value): &Entry) -> Result<(), StateError> {
        if offset != self.end && self.end > 0 {
            return Err("offsets must be contiguous".into());
        }
        if *value > 1000 {
            return Err("too big".into());
        }
        self.values.insert(key.clone(), *value);
        self.end = offset + 1;
        Ok(())
    }

    fn parts(&self) -> Option<Parts<Self>> {
        Some(Box::new(self.values.clone().into_keys().map(|key| -> Restate<Self> {
            Box::new(move |now| {
                now.values.get(&key).map(|number| (key, *number)).into_iter().collect()
            })
        })))
    }

    fn encode((key, value): &Entry) -> EncodedRecord {
        let value = Bytes::from(value.to_string());
        EncodedRecord { key: Some(Bytes::from(key.clone())), value: Some(value) }
    }

    fn decode(record: &EncodedRecord) -> Result<Entry, StateError> {
        let text = |part: &Option<Bytes>| -> Result<String, StateError> {
            Ok(String::from_utf8(part.as_ref().ok_or("missing")?.to_vec())?)
        };
        Ok((text(&record.key)?, text(&record.value)?.parse()?))
    }
}

/// A log and what it answered so far.
struct Subject {
    log: StateLog<Map>,
    answers: Arc<Mutex<Vec<String>>>,
}

impl Subject {
    fn leading() -> Self {
        let mut log = StateLog::new(AppliedState::<Map>::default());
        log.handle_leading();
        Self { log, answers: Arc::default() }
    }

    /// Adds `by` to a key and answers the sum.
    fn add(&mut self, key: &'static str, by: u64) {
        let handler = move |map: &Map| {
            let sum = map.values.get(key).copied().unwrap_or(0) + by;
            (vec![(key.to_owned(), sum)], sum)
        };
        self.submit(key, handler);
    }

    fn read(&mut self, key: &'static str) {
        let handler = move |map: &Map| (Vec::new(), map.values.get(key).copied().unwrap_or(0));
        self.submit(key, handler);
    }

    fn submit(
        &mut self,
        key: &'static str,
        handler: impl FnOnce(&Map) -> (Vec<Entry>, u64) + Send + 'static,
    ) {
        let answers = Arc::clone(&self.answers);
        self.log.submit(handler, move |outcome| {
            let text = match outcome {
                Ok(sum) => format!("{key}={sum}"),
                Err(reason) => format!("{key}:{reason:?}"),
            };
            answers.lock().unwrap().push(text);
        });
    }

    fn decide(&mut self, proposal: &Proposal) {
        let decided = self.log.handle_decided(proposal.base_offset, &proposal.records);
        decided.unwrap().send();
    }

    /// What was answered since the last call.
    fn answers(&self) -> Vec<String> {
        std::mem::take(&mut self.answers.lock().unwrap())
    }
}

#[test]
fn responses_are_parked_until_their_records_are_decided() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let proposal = subject.log.poll_proposal().unwrap();
    assert_eq!(subject.answers(), [""; 0]);
    assert_eq!(subject.log.state(), &Map::default(), "nothing is decided yet");

    let responses = subject.log.handle_decided(0, &proposal.records).unwrap();
    assert_eq!(subject.log.state().values["a"], 1);
    assert_eq!(subject.answers(), [""; 0], "the owner publishes the state first");
    responses.send();
    assert_eq!(subject.answers(), ["a=1"]);
}

#[test]
fn waiting_requests_are_batched_and_see_earlier_ones() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let first = subject.log.poll_proposal().unwrap();
    for by in 1..=3 {
        subject.add("a", by);
    }
    subject.read("a");
    assert_eq!(subject.log.poll_proposal(), None, "they wait for the proposal in flight");
    subject.decide(&first);
    let second = subject.log.poll_proposal().unwrap();
    assert_eq!((second.base_offset, second.records.len()), (1, 3));
    assert_eq!(subject.answers(), ["a=1"], "the read saw what is not decided: it waits too");
    subject.decide(&second);
    assert_eq!(subject.answers(), ["a=2", "a=4", "a=7", "a=7"]);
    assert_eq!(subject.log.end(), 4);
}

#[test]
fn slow_proposal_is_overlapped_by_requests_that_see_its_records() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let mut proposals = vec![subject.log.poll_proposal().unwrap()];
    assert_eq!(subject.log.next_timer_ms(), None, "no request waits");
    for count in 1..=MAX_OVERLAP_COUNT {
        subject.add("a", 1);
        let due_ms = count as u64 * OVERLAP_MS;
        subject.log.handle_time(due_ms - 1);
        assert_eq!(subject.log.poll_proposal(), None);
        assert_eq!(subject.log.next_timer_ms(), Some(due_ms));
        subject.log.handle_time(due_ms);
        proposals.extend(subject.log.poll_proposal());
        assert_eq!(subject.log.next_timer_ms(), None);
    }
    assert_eq!(proposals.len(), MAX_OVERLAP_COUNT);
    for (proposal, sum) in proposals.iter().zip(1..) {
        subject.decide(proposal);
        assert_eq!(subject.answers(), [format!("a={sum}")]);
    }
    assert_eq!(subject.log.poll_proposal().unwrap().base_offset, MAX_OVERLAP_COUNT as u64);
}

#[test]
fn read_of_an_undecided_proposal_needs_its_decision_and_then_a_confirmation() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let proposal = subject.log.poll_proposal().unwrap();
    subject.read("a");
    subject.log.handle_time(OVERLAP_MS);
    assert_eq!(subject.log.poll_proposal(), None);
    subject.log.reads_mut().confirm_now();
    assert_eq!(subject.answers(), [""; 0]);
    subject.decide(&proposal);
    assert_eq!(subject.answers(), ["a=1"], "only the write");
    subject.log.reads_mut().confirm_now();
    assert_eq!(subject.answers(), ["a=1"]);
}

#[test]
fn checkpoint_makes_requests_wait_for_the_proposals_in_flight_and_is_not_undone_by_them() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let first = subject.log.poll_proposal().unwrap();
    subject.log.state_mut().values.insert("saved".into(), 1);
    subject.add("a", 100);
    subject.log.handle_time(2 * OVERLAP_MS);
    assert_eq!((subject.log.poll_proposal(), subject.log.next_timer_ms()), (None, None));
    subject.decide(&first);
    let second = subject.log.poll_proposal().unwrap();
    subject.decide(&second);
    assert_eq!(subject.answers(), ["a=1", "a=101"]);
    assert!(subject.log.state().values.contains_key("saved"));
}

#[test]
fn proposal_after_a_rejected_one_follows_those_in_flight() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let first = subject.log.poll_proposal().unwrap();
    subject.log.handle_time(OVERLAP_MS);
    subject.add("a", 10);
    assert!(subject.log.poll_proposal().is_some());
    subject.log.handle_refused(NotDone::DiskFull);
    assert_eq!(subject.answers(), ["a:DiskFull"]);
    subject.add("a", 100);
    subject.log.handle_time(2 * OVERLAP_MS);
    let second = subject.log.poll_proposal().unwrap();
    subject.decide(&first);
    assert_eq!(subject.log.state().values["a"], 1);
    subject.decide(&second);
    assert_eq!(subject.answers(), ["a=1", "a=101"]);
    assert_eq!(subject.log.end(), 2);
}

#[test]
fn leader_has_the_state_and_the_log_size_of_a_replay() {
    let mut subject = Subject::leading();
    let mut replayed = AppliedState::<Map>::default();
    for keys in [["a", "b"], ["b", "c"]] {
        keys.into_iter().for_each(|key| subject.add(key, 7));
        let proposal = subject.log.poll_proposal().unwrap();
        subject.decide(&proposal);
        replayed.apply(proposal.base_offset, &proposal.records, drop).unwrap();
    }
    let live = subject.log.applied();
    assert_eq!((live.state(), live.end, live.size), (replayed.state(), 4, replayed.size));
}

#[test]
fn slow_confirmation_is_overlapped_by_the_next() {
    let mut subject = Subject::leading();
    for (number, key) in [(1, "a"), (2, "b"), (3, "c")] {
        subject.read(key);
        assert_eq!(subject.log.poll_proposal(), None);
        assert_eq!(subject.log.next_timer_ms(), (number > 1).then_some(number * OVERLAP_MS));
        subject.log.handle_time(number * OVERLAP_MS);
        assert!(subject.log.reads_mut().needs_confirmation());
        subject.log.reads_mut().handle_asked(number);
    }
    subject.log.reads_mut().handle_confirmed(2);
    assert_eq!(subject.answers(), ["a=0", "b=0"]);
}

#[test]
fn read_of_decided_state_waits_only_for_a_quorum_confirmation() {
    let mut subject = Subject::leading();
    subject.read("a");
    assert_eq!(subject.log.poll_proposal(), None);
    assert_eq!(subject.answers(), [""; 0], "somebody else may lead by now");
    subject.log.reads_mut().confirm_now();
    assert_eq!(subject.answers(), ["a=0"]);
    // In front of others it need not wait for them either.
    subject.read("b");
    subject.add("b", 5);
    let proposal = subject.log.poll_proposal().unwrap();
    subject.log.reads_mut().confirm_now();
    assert_eq!(subject.answers(), ["b=0"]);
    subject.decide(&proposal);
    assert_eq!(subject.answers(), ["b=5"]);
}

#[test]
fn confirmation_covers_only_responses_computed_before_it_was_requested() {
    let mut subject = Subject::leading();
    let read = |subject: &mut Subject, name: &'static str| {
        let answers = Arc::clone(&subject.answers);
        subject.log.read(move |outcome| {
            answers.lock().unwrap().push(format!("{name}:{}", outcome.is_ok()));
        });
    };
    assert!(!subject.log.reads_mut().needs_confirmation());
    read(&mut subject, "a");
    read(&mut subject, "b");
    assert!(subject.log.reads_mut().needs_confirmation());
    subject.log.reads_mut().handle_asked(7);
    read(&mut subject, "c");
    assert!(!subject.log.reads_mut().needs_confirmation(), "it waits for the question in flight");
    subject.log.reads_mut().handle_confirmed(6);
    assert_eq!(subject.answers(), [""; 0]);
    subject.log.reads_mut().handle_confirmed(7);
    assert_eq!(subject.answers(), ["a:true", "b:true"]);
    assert!(subject.log.reads_mut().needs_confirmation());
    subject.log.reads_mut().handle_unconfirmed();
    assert_eq!(subject.answers(), ["c:false"]);
    subject.log.reads_mut().handle_confirmed(8);
    assert_eq!(subject.answers(), [""; 0]);

    read(&mut subject, "d");
    subject.log.reads_mut().handle_asked(9);
    read(&mut subject, "e");
    subject.log.handle_lost_leadership();
    assert_eq!(subject.answers(), ["d:false", "e:false"]);
    read(&mut subject, "f");
    assert_eq!(subject.answers(), ["f:false"]);
}

#[test]
fn losing_leadership_makes_proposed_requests_unknown_and_fails_the_rest() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let proposal = subject.log.poll_proposal().unwrap();
    subject.add("b", 1);
    subject.log.handle_lost_leadership();
    assert_eq!(subject.answers(), ["a:Unknown", "b:NotLeading"]);
    subject.add("c", 1);
    assert_eq!(subject.answers(), ["c:NotLeading"]);
    // It was decided all the same, and is applied like anyone's.
    subject.decide(&proposal);
    assert_eq!(subject.log.state().values["a"], 1);
    assert_eq!(subject.answers(), [""; 0], "nobody is answered twice");

    subject.log.handle_leading();
    subject.add("a", 1);
    let proposal = subject.log.poll_proposal().unwrap();
    assert_eq!(proposal.base_offset, 1);
    subject.decide(&proposal);
    assert_eq!(subject.answers(), ["a=2"]);
}

#[test]
fn rejected_proposal_fails_definitely() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    assert!(subject.log.poll_proposal().is_some());
    subject.log.handle_refused(NotDone::Refused);
    assert_eq!(subject.answers(), ["a:Refused"]);
    subject.add("a", 1);
    assert_eq!(subject.log.poll_proposal().unwrap().base_offset, 0);
}

#[test]
fn requests_beyond_the_queue_limit_are_rejected_as_busy() {
    let mut subject = Subject::leading();
    for _ in 0..WAITING_REQUESTS {
        subject.read("a");
    }
    assert!(!subject.log.has_capacity());
    subject.read("b");
    assert_eq!(subject.answers(), ["b:Busy"]);
    assert_eq!(subject.log.poll_proposal(), None);
    assert!(!subject.log.has_capacity(), "they wait for a quorum");
    subject.log.reads_mut().confirm_now();
    assert_eq!(subject.answers().len(), WAITING_REQUESTS);
    assert!(subject.log.has_capacity());
}

#[test]
fn proposal_stops_batching_at_its_limits() {
    let mut subject = Subject::leading();
    let many = |map: &Map| {
        let first = map.end;
        ((0..3000).map(|i| (format!("k{}", first + i), 1)).collect(), first)
    };
    for _ in 0..3 {
        subject.submit("many", many);
    }
    let first = subject.log.poll_proposal().unwrap();
    assert_eq!(first.records.len(), 6000, "it stops after the request that crosses the bound");
    subject.decide(&first);
    let second = subject.log.poll_proposal().unwrap();
    assert_eq!((second.base_offset, second.records.len()), (6000, 3000));
    subject.decide(&second);
    assert_eq!(subject.answers(), ["many=0", "many=3000", "many=6000"]);
}

#[test]
fn faulty_handler_fails_only_its_own_request() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    subject.submit("bug", |_| (vec![("x".into(), 1), ("x".into(), 1001)], 0));
    subject.add("a", 1);
    let proposal = subject.log.poll_proposal().unwrap();
    assert_eq!(proposal.records.len(), 2);
    assert_eq!(subject.answers(), ["bug:Refused"]);
    subject.decide(&proposal);
    assert_eq!(subject.answers(), ["a=1", "a=2"]);
    assert!(!subject.log.state().values.contains_key("x"));
}

#[test]
fn invalid_decided_batches_are_errors_and_change_nothing() {
    let record = |text: &str, number: u64| Map::encode(&(text.to_owned(), number));
    let garbage = EncodedRecord { key: None, value: Some(Bytes::from_static(b"?")) };
    let mut log = StateLog::new(AppliedState::<Map>::default());
    for (base, records) in [
        (1, vec![record("a", 1)]),
        (0, vec![record("a", 1), garbage]),
        (0, vec![record("a", 1), record("a", 1001)]),
    ] {
        assert!(log.handle_decided(base, &records).is_err());
        assert_eq!((log.state(), log.end()), (&Map::default(), 0));
    }
    // While a proposal is in flight, nothing else can be decided in its place.
    log.handle_leading();
    log.submit(|_| (vec![("a".into(), 1)], ()), |_| {});
    assert!(log.poll_proposal().is_some());
    assert!(log.handle_decided(0, &[record("b", 1), record("b", 2)]).is_err());
    assert!(log.handle_decided(0, &[record("a", 2)]).is_err());
    assert_eq!(log.state(), &Map::default());
}

#[test]
fn replay_skips_what_compaction_has_dropped() {
    let entries = [("a", 1), ("b", 1), ("a", 2), ("b", 2), ("c", 3), ("c", 4)];
    let records = entries.map(|(key, value)| Map::encode(&(key.to_owned(), value)));
    let proposal = Proposal { base_offset: 0, records: records.into() };
    let written = batches::encode(&proposal, 0).unwrap().to_bytes();
    let batch = synod_wire::batch::Batches::new(written).next().unwrap().unwrap();
    let left = batch.retain(1000, |record| (2..4).contains(&record.offset)).unwrap();
    let Retained::Some(left) = left else { unreachable!("some stay") };
    let batch = synod_wire::batch::Batches::new(left).next().unwrap().unwrap();
    let mut applied = AppliedState::<Map>::new(0);
    for run in batches::runs(&batch).unwrap() {
        applied.apply_run(&run).unwrap();
    }
    assert_eq!(applied.end(), 6);
    // A gap behind it has grown over what was read before.
    let gap = batches::Run { base: 4, records: Vec::new(), next: 9 };
    applied.apply_run(&gap).unwrap();
    assert_eq!(applied.end(), 9);
    assert_eq!(applied.state.values, BTreeMap::from([("a".into(), 2), ("b".into(), 2)]));
}

#[test]
fn snapshot_is_written_only_when_most_of_the_log_is_obsolete() {
    set_small_log_size(10_000);
    let mut subject = Subject::leading();
    let waste = |subject: &mut Subject, count| {
        for _ in 0..count {
            subject.add("a", 0);
            let proposal = subject.log.poll_proposal().unwrap();
            subject.decide(&proposal);
        }
        subject.log.keep_short();
        subject.log.poll_proposal().map(|proposal| {
            let snapshot = proposal.records.to_vec();
            subject.decide(&proposal);
            assert_eq!(subject.log.poll_proposal(), None);
            (proposal.base_offset, snapshot.len())
        })
    };
    assert_eq!(waste(&mut subject, 900), None, "it is small");
    assert_eq!(waste(&mut subject, 200), Some((1100, 1)));
    assert_eq!(subject.log.useless_before(), 1100);
    assert_eq!(waste(&mut subject, 900), None, "it is short again");
    assert_eq!(waste(&mut subject, 200), Some((2201, 1)));
}

#[test]
fn requests_and_a_snapshot_take_turns() {
    let mut subject = Subject::leading();
    let many = |_: &Map| ((0..600).map(|i| (format!("k{i}"), 1)).collect(), 0);
    subject.submit("many", many);
    let proposal = subject.log.poll_proposal().unwrap();
    subject.decide(&proposal);
    subject.log.write_snapshot();
    let mut sizes = Vec::new();
    for _ in 0..3 {
        for _ in 0..2 {
            subject.add("k7", 1);
            let proposal = subject.log.poll_proposal().unwrap();
            sizes.push(proposal.records.len());
            subject.decide(&proposal);
        }
    }
    // The requests that came during the snapshot's turns are in the next proposal.
    assert_eq!(sizes, [250, 2, 250, 2, 100, 2]);
    assert_eq!(subject.log.poll_proposal(), None);
    assert_eq!(subject.log.useless_before(), 600);
}

#[test]
fn rejected_or_interrupted_snapshot_has_no_effect() {
    let mut subject = Subject::leading();
    subject.add("a", 1);
    let proposal = subject.log.poll_proposal().unwrap();
    subject.decide(&proposal);
    subject.log.write_snapshot();
    assert!(subject.log.poll_proposal().is_some());
    subject.log.handle_refused(NotDone::Refused);
    assert_eq!(subject.log.poll_proposal(), None);
    subject.log.write_snapshot();
    let proposal = subject.log.poll_proposal().unwrap();
    subject.log.handle_lost_leadership();
    subject.decide(&proposal);
    subject.log.handle_leading();
    assert_eq!((subject.log.poll_proposal(), subject.log.useless_before()), (None, 0));
}

#[derive(Clone, Debug)]
enum Step {
    Add(&'static str, u64),
    Read(&'static str),
    Poll {
        is_refused: bool,
    },
    Decide,
    Wait,
    Confirm,
    Snapshot,
    /// Lose leadership; the next leader decides the oldest proposal in flight, or none.
    Lose {
        survives: bool,
    },
    Lead,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = prop::sample::select(vec!["a", "b", "c"]);
    let step = prop_oneof![
        4 => (key.clone(), 0..300u64).prop_map(|(key, by)| Step::Add(key, by)),
        1 => key.prop_map(Step::Read),
        5 => prop::bool::weighted(0.2).prop_map(|is_refused| Step::Poll { is_refused }),
        4 => Just(Step::Decide),
        3 => Just(Step::Wait),
        2 => Just(Step::Confirm),
        1 => Just(Step::Snapshot),
        1 => any::<bool>().prop_map(|survives| Step::Lose { survives }),
        2 => Just(Step::Lead),
    ];
    prop::collection::vec(step, 0..120)
}

proptest! {
    #[test]
    fn live_state_equals_replay_and_each_request_is_answered_once(steps in steps()) {
        let mut subject = Subject::leading();
        let mut decided: Vec<EncodedRecord> = Vec::new();
        let mut proposed = VecDeque::<Proposal>::new();
        let mut now_ms = 0;
        let (mut submitted, mut answered) = (0, 0);
        for step in steps {
            match step {
                Step::Add(key, by) => { subject.add(key, by); submitted += 1; }
                Step::Read(key) => { subject.read(key); submitted += 1; }
                Step::Poll { is_refused } => if let Some(proposal) = subject.log.poll_proposal() {
                    let undecided: usize = proposed.iter().map(|it| it.records.len()).sum();
                    prop_assert!(!proposal.records.is_empty());
                    prop_assert_eq!(proposal.base_offset, (decided.len() + undecided) as u64);
                    match is_refused {
                        true => subject.log.handle_refused(NotDone::Refused),
                        false => proposed.push_back(proposal),
                    }
                },
                Step::Decide => if let Some(proposal) = proposed.pop_front() {
                    subject.decide(&proposal);
                    decided.extend_from_slice(&proposal.records);
                },
                Step::Wait => { now_ms += OVERLAP_MS; subject.log.handle_time(now_ms); }
                Step::Lose { survives } => {
                    subject.log.handle_lost_leadership();
                    if let Some(proposal) = proposed.pop_front().filter(|_| survives) {
                        subject.decide(&proposal);
                        decided.extend_from_slice(&proposal.records);
                    }
                    proposed.clear();
                }
                Step::Confirm => subject.log.reads_mut().confirm_now(),
                Step::Snapshot => subject.log.write_snapshot(),
                Step::Lead => if proposed.is_empty() { subject.log.handle_leading(); },
            }
            answered += subject.answers().len();
            let mut replay = StateLog::new(AppliedState::<Map>::default());
            replay.handle_decided(0, &decided).unwrap().send();
            prop_assert_eq!(replay.state(), subject.log.state());
            prop_assert_eq!(subject.log.end(), decided.len() as u64);
            let from = subject.log.useless_before();
            let mut short = AppliedState::<Map>::new(from);
            short.apply(from, &decided[from as usize..], drop).unwrap();
            prop_assert_eq!(&short.state.values, &subject.log.state().values);
        }
        subject.log.handle_lost_leadership();
        answered += subject.answers().len();
        prop_assert_eq!(answered, submitted);
    }
}
