//! Tables of scans. A group reads the topic `input`, and writes its results to `output`.

use MirrorState::{Draining, FailingOver, Mirroring, Promoted};
use synod_client::consumer::CommittedOffset;

use super::*;
use crate::supervisor::positions::Position;

/// What one scan sees. The input is always copied to its end.
#[derive(Clone, Copy)]
struct Seen {
    second: u64,
    offset: i64,
    input: MirrorState,
    input_id: u8,
    /// `None`: the source has deleted the topic.
    output: Option<MirrorState>,
    output_end: Option<End>,
    output_copied: u64,
    is_promotion_due: bool,
}

fn seen(offset: i64, output_end: u64, output_copied: u64) -> Seen {
    Seen {
        second: 0,
        offset,
        input: Mirroring,
        input_id: 1,
        output: Some(Mirroring),
        output_end: end(output_end, output_end),
        output_copied,
        is_promotion_due: false,
    }
}

fn end(stable: u64, high_watermark: u64) -> Option<End> {
    Some(End { stable, high_watermark })
}

/// Runs the scans, each with the offset that must pass. Returns the notes of all.
#[track_caller]
fn check(scans: &[(Seen, Option<i64>)]) -> Notes {
    let mut barrier = Barrier::default();
    let mut notes = Notes::default();
    let start = Instant::now();
    let at = |topic: &str| TopicPartition::new(topic, 0);
    let position = |offset| {
        (("group".to_owned(), at("input")), Position::Offset(CommittedOffset::new(offset)))
    };
    let copy = |name: &str, id, state, end| {
        (name.to_owned(), TopicCopy { source_id: Uuid([id; 16]), state, ends: [(0, end)].into() })
    };
    for (index, (seen, expected)) in scans.iter().enumerate() {
        let mut topics = BTreeMap::from([copy("input", seen.input_id, seen.input, 100)]);
        topics.extend(seen.output.map(|state| copy("output", 9, state, seen.output_copied)));
        let copies = Copies { topics, is_promotion_due: seen.is_promotion_due };
        let mut read = Positions::from([position(seen.offset)]);
        let states = barrier.prepare(&copies, &mut read);
        let mut ends = Ends::from([(at("input"), end(100, 100)), (at("output"), seen.output_end)]);
        ends.retain(|at, _| copies.is_in(&states, &at.topic));
        let now = start + Duration::from_secs(seen.second);
        let passed = barrier.decide(&copies, &read, &ends, now, &mut notes);
        assert_eq!(passed, Positions::from_iter(expected.map(position)), "scan {index}");
    }
    notes
}

#[test]
fn offset_waits_only_for_the_output_that_was_written_before_it() {
    let notes = check(&[
        (seen(1, 10, 9), None),
        (seen(2, 20, 10), Some(1)),
        (seen(3, 30, 29), Some(1)),
        (seen(3, 40, 30), Some(3)),
        (seen(3, 50, 30), Some(3)),
    ]);
    assert!(notes.warnings.is_empty() && notes.problems.is_empty());
}

#[test]
fn offset_waits_for_the_markers_of_open_transactions_until_a_deadline() {
    let open = |stable, high, copied| Seen { output_end: end(stable, high), ..seen(1, 0, copied) };
    check(&[
        (open(3, 5, 5), None),
        (open(4, 7, 7), None),
        (open(6, 8, 7), None),
        (open(6, 9, 8), Some(1)),
    ]);
    check(&[
        (open(3, 5, 5), None),
        (Seen { second: 4, ..open(3, 5, 5) }, None),
        (Seen { second: 5, ..open(3, 5, 5) }, Some(1)),
    ]);
}

#[test]
fn unknown_end_holds_the_offset_and_is_reported() {
    let unknown = Seen { output_end: None, ..seen(1, 10, 10) };
    let notes = check(&[(unknown, None), (Seen { second: 10, ..unknown }, None)]);
    assert_eq!(notes.warnings.len(), 1);
    let last = Seen { input: Draining, output: Some(Draining), is_promotion_due: true, ..unknown };
    assert_eq!(check(&[(last, None)]).problems.len(), 1);
}

#[test]
fn offset_of_a_sealed_topic_waits_for_the_topics_that_are_promoted_with_it() {
    for (input, output, copied, expected) in [
        (FailingOver, FailingOver, 10, None),
        (Promoted, FailingOver, 9, None),
        (Promoted, FailingOver, 10, Some(1)),
        (Promoted, Promoted, 9, None),
        (Promoted, Promoted, 10, Some(1)),
        (Promoted, Mirroring, 9, Some(1)),
        (Draining, Draining, 9, None),
        (Draining, Draining, 10, Some(1)),
        (Draining, Mirroring, 9, Some(1)),
    ] {
        let sealed =
            Seen { input, output: Some(output), is_promotion_due: true, ..seen(1, 10, copied) };
        check(&[(sealed, expected)]);
    }
}

#[test]
fn held_offset_never_passes_while_topics_fail_over_one_by_one() {
    let lagging = |input, output| (Seen { input, output: Some(output), ..seen(1, 10, 9) }, None);
    for halfway in [lagging(Promoted, FailingOver), lagging(FailingOver, Promoted)] {
        check(&[
            lagging(Mirroring, Mirroring),
            lagging(FailingOver, FailingOver),
            halfway,
            lagging(Promoted, Promoted),
        ]);
    }
}

#[test]
fn offsets_from_before_a_topic_was_created_again_never_pass() {
    let recreated = |copied| Seen { input_id: 2, ..seen(1, 20, copied) };
    check(&[
        (seen(50, 10, 10), Some(50)),
        (seen(60, 20, 10), Some(50)),
        (recreated(10), None),
        (recreated(20), None),
        (recreated(20), Some(1)),
    ]);
}

#[test]
fn offset_does_not_wait_for_output_that_the_source_no_longer_has() {
    for later in [Seen { output: None, ..seen(1, 10, 0) }, seen(1, 2, 2)] {
        check(&[(seen(1, 10, 0), None), (later, Some(1))]);
    }
}
