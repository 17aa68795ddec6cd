use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::*;

const EPOCH: i32 = 4;

fn build(builder: BatchBuilder, record: NewRecord<'_>, count: usize, offset: u64) -> Batch {
    let mut builder = builder;
    (0..count).for_each(|_| assert!(builder.append(&record).is_ok()));
    let stamp = ProducerStamp { producer_id: 7, producer_epoch: 2, base_sequence: 0 };
    let (mut batch, _) = Batch::parse(builder.build(Compression::None, stamp).unwrap()).unwrap();
    batch.stamp(offset, EPOCH);
    batch
}

fn data(offset: u64, count: usize) -> Batch {
    let record = NewRecord { value: Some(b"value"), ..NewRecord::default() };
    build(BatchBuilder::new(), record, count, offset)
}

fn ranges(run: &Run) -> Vec<(u64, u64, bool)> {
    run.batches.iter().map(|it| (it.base_offset(), it.end_offset(), it.header().is_gap())).collect()
}

#[test]
fn a_corrupt_batch_ends_the_response_and_is_an_error_once_it_comes_first() {
    let (first, mut second) = (data(0, 2), data(2, 1).to_bytes().to_vec());
    let cut = [&first.to_bytes(), &second[..second.len() - 1]].concat();
    assert_eq!(parse(cut.into(), 0), Ok(vec![first.clone()]));
    *second.last_mut().unwrap() ^= 1;
    assert_eq!(parse([&first.to_bytes(), &second[..]].concat().into(), 0), Ok(vec![first]));
    let fault = parse(second.into(), 2).unwrap_err();
    assert!(fault.is_lasting && fault.reason.contains("offset 2: checksum"), "{fault:?}");
}

#[test]
fn old_message_formats_are_named() {
    for format in [0, 1] {
        // Offset, size, checksum, format, attributes, a null key and a null value.
        let message = [&[0; 11][..], &[14], &[0; 4], &[format, 0], &[0xff; 8]].concat();
        let reason = parse(message.into(), 0).unwrap_err().reason;
        assert!(reason.contains(&format!("message format {format}")), "{reason}");
    }
}

#[test]
fn kafkas_markers_keep_their_offset_producer_and_outcome() {
    let control = |kind: u8| {
        let record = NewRecord {
            key: Some(&[0, 0, 0, kind]),
            value: Some(&[0, 0, 0, 0, 0, 9]),
            timestamp: 5,
            headers: &[],
        };
        parse(build(BatchBuilder::new().transactional().control(), record, 1, 30).to_bytes(), 30)
    };
    for is_commit in [false, true] {
        let batch = control(is_commit.into()).unwrap().remove(0);
        let expected = Marker {
            producer_id: 7,
            producer_epoch: 2,
            is_commit,
            coordinator_epoch: 9,
            number: 0,
        };
        assert_eq!(Marker::parse(batch.header(), batch.body()), Some(expected));
        assert_eq!((batch.base_offset(), batch.leader_epoch()), (30, EPOCH));
    }
    assert!(control(2).unwrap_err().reason.contains("unknown control batch"));
}

#[test]
fn holes_become_gaps_and_only_those_after_the_start_are_sparse() {
    let high = 3 + Batch::GAP_LENGTH;
    let run = Run::new((0, high + 1), vec![data(high, 2)], Vec::new).unwrap();
    let expected =
        [(0, Batch::GAP_LENGTH, true), (Batch::GAP_LENGTH, high, true), (high, high + 2, false)];
    assert_eq!((ranges(&run), run.is_sparse), (expected.into(), false));
    let fetched = vec![data(1, 2), Batch::gap(&(3..6), EPOCH), data(8, 1)];
    let run = Run::new((4, 0), fetched, Vec::new).unwrap();
    assert_eq!(
        (ranges(&run), run.is_sparse),
        (vec![(4, 6, true), (6, 8, true), (8, 9, false)], true)
    );
    assert_eq!((run.epochs(Some(EPOCH)), run.epochs(Some(1))), (vec![], vec![(4, EPOCH)]));
}

#[test]
fn skipped_offsets_hold_the_abort_markers_of_open_transactions() {
    let run = Run::new((4, 9), Vec::new(), || vec![(7, 1)]).unwrap();
    assert_eq!(ranges(&run), [(4, 5, false), (5, 9, true)]);
    assert!(run.batches[0].header().is_control());
    let too_many = Run::new((8, 9), Vec::new(), || vec![(7, 1), (8, 2)]).unwrap_err();
    assert!(too_many.is_lasting && too_many.reason.contains("too few to abort the 2"));
}

#[test]
fn a_batch_that_overlaps_the_copy_or_lies_absurdly_far_ahead_is_a_fault() {
    assert!(Run::new((4, 0), vec![data(3, 2)], Vec::new).unwrap_err().reason.contains("diverged"));
    assert!(
        Run::new((0, 0), vec![data(1 << 60, 1)], Vec::new).unwrap_err().reason.contains("jump")
    );
}
