//! Frames that were written while others were in flight.

use super::*;

/// One frame in each block from the second on, with these numbers of frames in flight before it.
fn file(in_flight: &[usize]) -> Vec<u8> {
    let mut writer = Writer::new(SEAL, 1, 0);
    writer.bytes = Header { seal: SEAL, sequence: 1, previous: 0 }.encode(true);
    for (base, count) in (0..).zip(in_flight) {
        writer.bytes.resize(writer.bytes.len().next_multiple_of(BLOCK_SIZE), 0);
        writer.link.in_flight = *count;
        writer.write(1, &[(0, base, 500)]);
    }
    writer.file()
}

#[test]
fn crash_that_loses_any_of_the_frames_in_flight_recovers_those_before_them() {
    for lost in 0..16u32 {
        let mut bytes = file(&[0, 0, 1, 2, 3]);
        let blocks = bytes.chunks_mut(BLOCK_SIZE).skip(2).zip(0..4);
        blocks.filter(|(_, at)| lost & 1 << at != 0).for_each(|(block, _)| block.fill(0));
        let count = 1 + u64::from(lost.trailing_zeros().min(4));
        assert_eq!(ends(&read(&[&bytes]).expect("torn"), 0), Vec::from_iter(1..=count), "{lost:b}");
    }
}

#[test]
fn frame_is_corrupt_instead_of_torn_if_any_later_one_proves_its_sync() {
    for (last, expected) in [(3, &[true][..]), (2, &[true, false, true, true, true])] {
        let mut bytes = file(&[0, 0, 1, 2, last]);
        bytes[2 * BLOCK_SIZE + 300] ^= 1;
        let pieces = &read(&[&bytes]).expect("the summaries are intact")[&key(0)];
        assert_eq!(Vec::from_iter(pieces.iter().map(|it| it.batches.is_some())), expected);
    }
}

#[test]
fn rounds_overlap_only_in_the_new_format_and_complete_in_order() {
    let disk = Arc::new(MemoryStorage::new(0));
    let config = LogConfig { carry_max_size: 1 << 10, ..LogConfig::default() };
    disk.create_dir(Path::new("/log")).expect("a healthy disk");
    let mut log = Log::create(disk.clone(), Path::new("/log"), config).expect("a new log");
    let mut wal = Wal::new(disk.clone(), Path::new("/wal"), 0, 1, 4 * MIN_FILE_SIZE);
    let finish = |log: &mut Log, outcomes: Vec<WalOutcome>| {
        for outcome in outcomes {
            let WalOutcome::Synced(_, done) = outcome else { panic!("nothing was invalidated") };
            log.handle_synced(done).expect("synced");
        }
    };
    let first = (0..10).find_map(|step| {
        (step == 4).then(|| wal.allow_overlap());
        wal.poll_preparation().map(|it| wal.handle_prepared(it.run()));
        wal.add(key(0), append(&mut log));
        let outcomes = match wal.poll_round() {
            Some(round) if wal.can_overlap() => return Some((step, round)),
            Some(round) => wal.handle_done(round.run()).expect("written"),
            None => Vec::from_iter(
                wal.take_refused().pop().map(|it| WalOutcome::Synced(it.0, it.1.run())),
            ),
        };
        finish(&mut log, outcomes);
        None
    });
    let Some((5, first)) = first else { panic!("{first:?} follows the new file's header") };
    write(&mut log);
    assert!(log.poll_overlapping_append(0).is_none(), "a job is outside the WAL");
    let mut job = log.poll_overlapping_append(wal.jobs_in_flight()[&key(0)]).expect("a job");
    write(&mut log);
    log.extend_sync(&mut job);
    wal.add(key(0), job);
    let second = wal.poll_overlapping_round().expect("a round").run();
    assert!(wal.handle_done(second).expect("written").is_empty());
    finish(&mut log, wal.handle_done(first.run()).expect("written"));
    assert_eq!(log.durable_end(), 8);
    let files = ["/wal/0-0", "/wal/0-1"]
        .map(|it| crate::storage::read_file(&*disk, Path::new(it), 1 << 20).expect("a file"));
    assert_eq!([files[0][8], files[1][8]], [2, 3], "the formats");
    assert_eq!(ends(&read(&[&files[0], &files[1]]).expect("valid"), 0), [2, 3, 4, 5, 6, 8]);
}
