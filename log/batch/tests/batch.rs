//! Tests of header parsing, with a batch written by Apache Kafka and with arbitrary bytes.

use bytes::Bytes;
use proptest::prelude::*;
use synod_batch::{
    Batch, BatchError, BatchHeader, CRC_START, HEADER_SIZE, LENGTH_PREFIX_SIZE, checksum, field,
};

/// Three records at offset 42, as Kafka's Java classes write them.
const KAFKA: &[u8] = include_bytes!("kafka.batch");

/// A copy of `KAFKA` with `value` written at `position`.
fn with<const N: usize>(position: usize, value: [u8; N]) -> Bytes {
    let mut bytes = KAFKA.to_vec();
    bytes[position..position + N].copy_from_slice(&value);
    bytes.into()
}

fn parse(bytes: &Bytes) -> Result<Batch, BatchError> {
    Batch::parse(bytes.clone()).map(|(batch, _)| batch)
}

#[test]
fn header_fields_match_a_batch_written_by_kafka() {
    let (batch, rest) = Batch::parse(KAFKA.into()).expect("a batch");
    assert!(rest.is_empty());
    batch.verify_crc().expect("intact");
    let header = batch.header();
    assert_eq!((header.size(), batch.size()), (KAFKA.len(), KAFKA.len()));
    assert_eq!((header.base_offset(), header.end_offset(), header.last_offset()), (42, 45, 44));
    assert_eq!((header.leader_epoch(), header.magic()), (5, 2));
    assert_eq!((header.crc(), checksum(KAFKA)), (0x603a_d19b, 0x603a_d19b));
    assert_eq!((header.attributes(), header.compression()), (4, 4));
    assert_eq!((header.last_offset_delta(), header.record_count()), (2, 3));
    assert_eq!(header.base_timestamp(), 1_700_000_000_000);
    assert_eq!(header.max_timestamp(), 1_700_000_060_000);
    assert_eq!((header.producer_id(), header.producer_epoch()), (Some(7), 3));
    assert_eq!((header.base_sequence(), header.last_sequence()), (11, 13));
    assert!(!header.is_control() && !header.is_transactional() && !header.is_log_append_time());
}

#[test]
fn sequences_wrap_to_0() {
    let batch = parse(&with(53, (i32::MAX - 1).to_be_bytes())).expect("a batch");
    assert_eq!(batch.header().last_sequence(), 0);
}

#[test]
fn stamping_keeps_the_checksum_and_log_append_time_renews_it() {
    let bytes = Bytes::from(KAFKA);
    let mut batch = parse(&bytes).expect("a batch");
    batch.stamp(1 << 40, 17);
    batch.verify_crc().expect("the checksum covers neither field");
    assert_eq!((batch.base_offset(), batch.end_offset()), (1 << 40, (1 << 40) + 3));
    assert_eq!(batch.leader_epoch(), 17);
    assert_eq!(batch.body().as_ptr(), bytes[HEADER_SIZE..].as_ptr(), "no copy");
    batch.set_log_append_time(99);
    batch.verify_crc().expect("checksum is updated");
    assert!(batch.header().is_log_append_time());
    assert_eq!((batch.header().max_timestamp(), batch.header().compression()), (99, 4));
    assert_eq!(parse(&batch.to_bytes()).as_ref(), Ok(&batch));
    assert_eq!(batch.parts().map(|part| part.to_vec()).concat(), batch.to_bytes());
}

#[test]
fn a_large_batch_gets_log_append_time_without_reading_its_records() {
    let body: Vec<u8> = (0..1_000_003u32).map(|i| (i * 7 / 3) as u8).collect();
    let mut bytes = [&KAFKA[..HEADER_SIZE], &body].concat();
    let length = i32::try_from(bytes.len() - LENGTH_PREFIX_SIZE).expect("fits");
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = checksum(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    let mut batch = parse(&bytes.into()).expect("a batch");
    batch.verify_crc().expect("valid");
    batch.set_log_append_time(1_700_000_000_123);
    batch.verify_crc().expect("checksum is updated");
    assert_ne!(batch.header().crc(), crc);
}

#[test]
fn consecutive_batches_are_parsed_one_by_one() {
    let bytes = [KAFKA, KAFKA, &[0; 70]].concat();
    let (_, rest) = Batch::parse(bytes.into()).expect("the first");
    let (_, rest) = Batch::parse(rest).expect("the second");
    assert_eq!(Batch::parse(rest), Err(BatchError::BadSize(0)));
}

#[test]
fn truncation_and_bit_flips_are_detected() {
    for size in 0..KAFKA.len() {
        let needed = if size < HEADER_SIZE { HEADER_SIZE } else { KAFKA.len() };
        let cut = Err(BatchError::Incomplete { needed, available: size });
        assert_eq!(parse(&KAFKA[..size].into()), cut);
    }
    for (position, byte) in KAFKA.iter().enumerate() {
        for bit in 0..8 {
            let noticed = match Batch::parse(with(position, [byte ^ 1 << bit])) {
                Ok((batch, rest)) => batch.verify_crc().is_err() || !rest.is_empty(),
                Err(_) => true,
            };
            // The checksum omits the base offset and leader epoch; readers check those themselves.
            assert_eq!(noticed, !matches!(position, 0..8 | 12..16), "{position}, bit {bit}");
        }
    }
}

#[test]
fn each_bad_field_has_its_error() {
    for length in [i32::MIN, -1, 0, 48] {
        assert_eq!(parse(&with(8, length.to_be_bytes())), Err(BatchError::BadSize(length)));
    }
    for magic in [-1, 0, 1, 3] {
        let bytes = with(16, i8::to_be_bytes(magic));
        assert_eq!(parse(&bytes), Err(BatchError::BadMagic(magic)));
        assert_eq!(parse(&bytes.slice(..17)), Err(BatchError::BadMagic(magic)), "a short one");
    }
    for (position, field) in [(23, "last offset delta"), (57, "record count")] {
        let error = BatchError::BadCount { field, value: -1 };
        assert_eq!(parse(&with(position, [0xff; 4])), Err(error));
    }
    let corrupted = parse(&with(0, [0xff; 8])).expect("the base offset is not validated");
    assert_eq!(corrupted.end_offset(), u64::MAX);
}

proptest! {
    /// Copying every field reproduces the whole header.
    #[test]
    fn fields_neither_overlap_nor_leave_gaps(raw in any::<[u8; HEADER_SIZE]>()) {
        let mut copy = [0; HEADER_SIZE];
        macro_rules! copy { ($($field:ident)*) => { $(
            field::$field.put(&mut copy, field::$field.of(&raw));
        )* } }
        copy!(BASE_OFFSET BATCH_LENGTH LEADER_EPOCH MAGIC CRC ATTRIBUTES LAST_OFFSET_DELTA
            BASE_TIMESTAMP MAX_TIMESTAMP PRODUCER_ID PRODUCER_EPOCH BASE_SEQUENCE RECORD_COUNT);
        prop_assert_eq!(copy, raw);
    }

    #[test]
    fn arbitrary_bytes_are_parsed_or_rejected_without_a_panic(
        mut bytes in proptest::collection::vec(any::<u8>(), 0..200),
        length in -1..200i32,
        is_current in any::<bool>(),
    ) {
        // Most random inputs would otherwise fail on the length or the magic byte.
        if is_current && bytes.len() >= HEADER_SIZE {
            bytes[8..12].copy_from_slice(&length.to_be_bytes());
            bytes[16] = 2;
        }
        if let Ok((batch, rest)) = Batch::parse(bytes.clone().into()) {
            prop_assert_eq!([&batch.to_bytes()[..], &rest].concat(), bytes.clone());
            prop_assert_eq!(BatchHeader::parse(&bytes), Ok(*batch.header()));
            prop_assert!(batch.end_offset() > 0 && batch.end_offset() >= batch.base_offset());
            let computed = checksum(&batch.to_bytes());
            prop_assert_eq!(batch.verify_crc(), batch.header().check_crc(computed));
        }
        prop_assert_eq!(checksum(&bytes[..bytes.len().min(CRC_START)]), 0);
    }
}
