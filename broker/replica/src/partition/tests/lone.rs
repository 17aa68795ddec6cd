//! Tests of a partition with a single replica.

use synod_log::wal::{Wal, WalOutcome};

use super::super::lone::{Harness, NODE};
use super::*;

#[test]
fn batch_is_not_acked_or_visible_before_its_sync_and_mark_are_durable() {
    let mut harness = Harness::ready();
    let mut first = harness.append(plain(&["a", "b"]), Acks::All);
    let mut second = harness.append(plain(&["c"]), Acks::One);
    assert_eq!((base_of(&mut first), base_of(&mut second)), (None, None));
    harness.sync();
    assert_eq!((base_of(&mut first), base_of(&mut second)), (None, None), "no mark yet");
    assert_eq!(harness.partition.view().high_watermark(), 0);
    harness.quiesce();
    assert_eq!((base_of(&mut first), base_of(&mut second)), (Some(0), Some(2)));
    assert_eq!(harness.partition.view().high_watermark(), 3);
    let mark = JournalRecord::Mark { key: KEY, durable_end: 3 };
    assert_eq!(harness.journaled.last(), Some(&mark));
}

#[test]
fn wal_append_is_acked_before_its_durability_mark() {
    let mut harness = Harness::ready();
    // The first sync also makes the directory entries durable.
    let mut first = harness.append(plain(&["a"]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut first), Some(0));
    let mut wal = Wal::new(harness.storage.clone(), Path::new("/wal"), 0, 1, 1 << 20);
    let mut second = harness.append(plain(&["b", "c"]), Acks::All);
    let (key, job) = harness.effects.syncs.pop().expect("one");
    assert!(job.is_wal_eligible() && job.is_sole_copy());
    wal.add(key, job);
    assert!(wal.poll_round().is_none(), "the WAL has no prepared space yet");
    let (key, job) = wal.take_refused().pop().expect("one");
    let preparation = wal.poll_preparation().expect("a preparation job");
    wal.handle_prepared(preparation.run()).expect("a healthy disk");
    wal.add(key, job);
    let round = wal.poll_round().expect("space");
    for outcome in wal.handle_done(round.run()).expect("a healthy disk") {
        let WalOutcome::Synced(_, done) = outcome else { panic!("{outcome:?}") };
        harness.partition.handle_synced(done, &mut harness.effects).expect("log");
    }
    assert_eq!(base_of(&mut second), Some(1), "it is in the WAL");
    assert_eq!(harness.effects.journal, [], "its segment is not synced");
    assert_eq!(harness.partition.mark(), 1);

    harness.effects.background.clear();
    assert!(!harness.partition.sync_segments_to(3, &mut harness.effects));
    for (_, job) in std::mem::take(&mut harness.effects.background) {
        harness.partition.handle_background(job.run(), &mut harness.effects).expect("log");
    }
    assert_eq!(harness.effects.journal, [], "no response waits for the mark");
    assert_eq!(harness.effects.lazy_marks, [(KEY, 3)]);
    assert!(harness.partition.sync_segments_to(3, &mut harness.effects), "already synced");
}

#[test]
fn appends_are_rejected_until_the_promise_is_durable() {
    let mut harness = Harness::new();
    assert!(!harness.partition.is_ready());
    let early = harness.append(plain(&["a"]), Acks::All);
    assert_eq!(early.try_recv().expect("refused"), [Err(AppendError::NotLeader)]);
    harness.quiesce();
    assert!(matches!(harness.journaled[0], JournalRecord::Promise { .. }));
    let mut late = harness.append(plain(&["a"]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut late), Some(0));
}

#[test]
fn duplicate_batch_gets_the_original_offset_once_that_is_decided() {
    let mut harness = Harness::ready();
    let mut first = harness.append(sequenced(0, &["a", "b"]), Acks::All);
    let mut repeat = harness.append(sequenced(0, &["a", "b"]), Acks::All);
    assert!(repeat.try_recv().is_err(), "the original is not decided");
    harness.quiesce();
    assert_eq!((base_of(&mut first), base_of(&mut repeat)), (Some(0), Some(0)));
    let mut late = harness.append(sequenced(0, &["a", "b"]), Acks::All);
    assert_eq!(base_of(&mut late), Some(0), "the original is already decided");
    let gap = harness.append(sequenced(5, &["x"]), Acks::All);
    assert_eq!(gap.try_recv().expect("refused"), [Err(AppendError::OutOfOrderSequence)]);
    let mut next = harness.append(sequenced(2, &["c"]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut next), Some(2));
    assert_eq!(harness.partition.view().high_watermark(), 3);
}

#[test]
fn full_disk_rejects_appends_until_space_is_freed() {
    let mut harness = Harness::ready();
    harness.storage.set_capacity(Some(0));
    let large = "x".repeat(1 << 20);
    let refused = harness.append(plain(&[&large]), Acks::All);
    assert_eq!(refused.try_recv().expect("refused"), [Err(AppendError::ResourceExhausted)]);
    harness.storage.set_capacity(None);
    let mut taken = harness.append(plain(&[&large]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut taken), Some(0));
}

#[test]
fn restarted_replica_leads_a_new_round_and_rejects_the_old_one() {
    let mut harness = Harness::ready();
    let mut answer = harness.append(plain(&["a", "b"]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut answer), Some(0));
    drop(harness.partition.close());
    harness.storage.crash();

    let device: Arc<dyn Storage> = harness.storage.clone();
    let (log, report) = Log::open(device, Path::new("/p"), LogConfig::default(), 2).expect("opens");
    assert!(report.faulty.is_empty());
    let ballot = Ballot { round: 1, node: NODE };
    let durable = Durable {
        promised: ballot,
        accepted_ballot: ballot,
        log_end: log.end(),
        rounds: vec![RoundStart { round: 1, base: 0 }],
        ..Durable::default()
    };
    let mut again = Harness::with_log(harness.storage, log, durable, 2);
    again.quiesce();
    assert_eq!(again.partition.view().leading_round(), Some(2));
    assert_eq!(again.partition.view().high_watermark(), 2);
    again
        .partition
        .assign_leader(ballot, ReplicaSet::new(&[NODE]), &mut again.effects)
        .expect("log");
    let reason = ResignReason::Stale { promised_round: 2 };
    assert_eq!(again.effects.resignations, [Resignation { key: KEY, round: 1, reason }]);
    let mut next = again.append(plain(&["c"]), Acks::All);
    again.quiesce();
    assert_eq!(base_of(&mut next), Some(2));
}

#[test]
fn trimming_moves_the_start_up_to_the_high_watermark_and_no_further() {
    let mut harness = Harness::ready();
    let mut answer = harness.append(plain(&["a", "b", "c"]), Acks::All);
    let trim = |harness: &mut Harness, before| {
        let deleted = delete(&mut harness.partition, before, &mut harness.effects);
        harness.quiesce();
        deleted.try_recv().expect("answered")
    };
    let early = delete(&mut harness.partition, Some(1), &mut harness.effects);
    assert_eq!(early.try_recv(), Ok(Err(DeletionError::OutOfRange)), "nothing is decided");
    harness.quiesce();
    assert_eq!(base_of(&mut answer), Some(0));
    assert_eq!(trim(&mut harness, Some(2)), Ok(2));
    assert_eq!(first_batch_base(&harness.partition.log).ok(), Some(0), "a batch stays whole");
    assert_eq!(trim(&mut harness, Some(1)), Ok(2), "the log start never decreases");
    assert_eq!(trim(&mut harness, Some(4)), Err(DeletionError::OutOfRange));
    assert_eq!(trim(&mut harness, None), Ok(3));
    assert_eq!(harness.partition.view().log().start(), 3);
    assert_eq!(first_batch_base(&harness.partition.log).ok(), Some(3));
}

#[test]
fn closing_fails_pending_appends_with_an_unknown_outcome() {
    let mut harness = Harness::ready();
    let answer = harness.append(plain(&["a"]), Acks::All);
    drop(harness.partition.close());
    assert_eq!(answer.try_recv().expect("told"), [Err(AppendError::Unknown)]);
}

#[test]
fn only_copy_uses_the_wal_for_larger_syncs_than_a_replicated_partition() {
    let is_eligible = |marks, size: usize| {
        let mut harness = Harness::ready();
        harness.append(plain(&["first"]), Acks::All);
        harness.quiesce();
        harness.partition.set_marks(marks);
        let config = TopicConfig { segment_size: 1 << 30, ..topic_config() };
        harness.partition.configure(shared(config), &Config::default());
        harness.append(plain(&[&"x".repeat(size)]), Acks::All);
        harness.effects.syncs.pop().expect("a sync").1.is_wal_eligible()
    };
    let sizes = [70 << 10, 230 << 10, 250 << 10];
    assert_eq!(sizes.map(|size| is_eligible(Marks::BeforeAnswers, size)), [true, true, false]);
    assert_eq!(sizes.map(|size| is_eligible(Marks::Lazy, size)), [true, false, false]);
}

#[test]
fn wall_clock_jump_does_not_expire_producers() {
    let mut harness = Harness::ready();
    let mut first = harness.append(sequenced(0, &["a"]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut first), Some(0));
    for now_ms in [i64::MAX, 0, i64::MIN, 1 << 60] {
        harness.partition.tick(&|_| true, &mut harness.effects).expect("log");
        harness.partition.maintain(now_ms, false, &mut harness.effects).expect("log");
        let mut repeat = harness.append(sequenced(0, &["a"]), Acks::All);
        assert_eq!(base_of(&mut repeat), Some(0), "known at {now_ms}");
    }
}

/// The batch arrived before `fence.lock` was set, so it has no fencing claim.
#[test]
fn a_batch_cannot_pass_a_fence_that_was_just_set() {
    let (mut harness, mut fenced) = (Harness::ready(), topic_config());
    fenced.fence_lock = Some("l".into());
    harness.partition.configure(shared(fenced), &Config::default());
    let refused = harness.append(plain(&["late"]), Acks::All);
    harness.quiesce();
    assert_eq!(refused.try_recv().expect("answered"), [Err(AppendError::NotReady)]);
    harness.partition.configure(shared(topic_config()), &Config::default());
    let mut taken = harness.append(plain(&["free"]), Acks::All);
    harness.quiesce();
    assert_eq!(base_of(&mut taken), Some(0), "the rejected batch was not written");
}
