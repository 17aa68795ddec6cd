//! Readers of a store in memory. All sizes are a sixteenth of the real ones.

use std::collections::BTreeMap;

use synod_cluster::metadata::archive::ObjectRef;
use synod_log::batch::{HEADER_SIZE, checksum, field};
use synod_log::{AbortedTransaction, Batch};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::index::Index;
use super::pool::PAUSE_PERIODS;
use super::times::STALLED_PERIODS;
use super::*;
use crate::format::encode_data;

const FETCH_SIZE: usize = 64 << 10;
const OBJECT_SIZE: usize = 4 * FETCH_SIZE;
const CACHE_SIZE: u64 = 96 * FETCH_SIZE as u64;
const KEY: PartitionKey = PartitionKey { topic: [1; 16], partition: 0 };

const TRANSACTIONAL: i16 = 0x10;
const MARKER: i16 = 0x30;
const ABORTED: [AbortedTransaction; 1] = [AbortedTransaction { producer_id: 7, first_offset: 0 }];

fn time(offset: u64) -> i64 {
    1000 + offset as i64
}

/// A batch of one offset.
fn batch(offset: u64, size: usize, epoch: i32, attributes: i16) -> Bytes {
    let mut header = *Batch::gap(&(offset..offset + 1), epoch).header().as_bytes();
    field::BATCH_LENGTH.put(&mut header, size as i32 - 12);
    field::ATTRIBUTES.put(&mut header, attributes);
    field::PRODUCER_ID.put(&mut header, 7);
    field::RECORD_COUNT.put(&mut header, 1);
    field::BASE_TIMESTAMP.put(&mut header, time(offset));
    field::MAX_TIMESTAMP.put(&mut header, time(offset));
    let body = vec![offset as u8; size - HEADER_SIZE];
    let crc = checksum(&[&header[..], &body].concat());
    field::CRC.put(&mut header, crc);
    [&header[..], &body].concat().into()
}

/// The batches of this many objects, with sizes in turn.
fn log(object_count: usize, sizes: &[usize]) -> Vec<Bytes> {
    let count = object_count * OBJECT_SIZE * sizes.len() / sizes.iter().sum::<usize>();
    (0..count).map(|number| batch(number as u64, sizes[number % sizes.len()], 0, 0)).collect()
}

fn reference(name: String, bytes: &[u8]) -> ObjectRef {
    ObjectRef { name, size: bytes.len() as u64, crc32: crc32fast::hash(bytes) }
}

/// Any number of partitions, which have the same batches.
struct World {
    cache: Cache,
    events: UnboundedReceiver<Event>,
    log: Vec<Bytes>,
    leaves: Vec<Extent>,
    /// By their checksums.
    objects: BTreeMap<u32, Bytes>,
    downloaded_size: usize,
    request_count: usize,
    read_size: usize,
}

impl World {
    fn new(log: Vec<Bytes>, object_count: usize, aborted: &[AbortedTransaction]) -> World {
        let (sender, events) = unbounded_channel();
        let mut leaves: Vec<Extent> = Vec::new();
        let mut objects = BTreeMap::new();
        for batches in log.chunks(log.len().div_ceil(object_count)) {
            let bytes = encode_data(aborted, batches.to_vec()).concat();
            let start = leaves.last().map_or(0, |last| last.end);
            let end = start + batches.len() as u64;
            let object = reference(format!("{start}."), &bytes);
            objects.insert(object.crc32, bytes.into());
            let max_timestamp = time(end - 1);
            leaves.push(Extent { object, start, end, max_timestamp, ..Extent::default() });
        }
        let cache = Cache::new(CACHE_SIZE, OBJECT_SIZE, sender);
        World {
            cache,
            events,
            log,
            leaves,
            objects,
            downloaded_size: 0,
            request_count: 0,
            read_size: 0,
        }
    }

    fn root(&self, partition: usize) -> Extent {
        let object = reference(partition.to_string(), &[0; 100]);
        Extent { object, level: 1, start: 0, ..self.leaves.last().unwrap().clone() }
    }

    /// One round trip to the store. Returns whether it had a request.
    fn serve(&mut self) -> bool {
        let before = self.request_count;
        while let Ok(Event::Download(extent)) = self.events.try_recv() {
            self.request_count += 1;
            let result = match self.cache.part(&extent) {
                Some(part) => {
                    let range = part.positions.start as usize..part.positions.end as usize;
                    self.downloaded_size += range.len();
                    let bytes = self.objects[&extent.object.crc32].slice(range);
                    part.verify(&extent, bytes).map(Downloaded::Part)
                }
                None => {
                    let mut leaves = self.leaves.clone();
                    leaves.iter_mut().for_each(|leaf| leaf.object.name += &extent.object.name);
                    Ok(Downloaded::Manifest(leaves))
                }
            };
            self.cache.handle_downloaded(&extent, result);
            assert!(lock(&self.cache.state).size() <= CACHE_SIZE);
        }
        self.request_count > before
    }

    fn poll(&mut self, partition: usize, seek: Seek) -> RemoteRead {
        let read = self.cache.poll_read(&self.root(partition), seek, Waker::noop());
        if let Poll::Ready(Ok(Some(RemoteSlice { slice, .. }))) = &read {
            let expected = &self.log[slice.first_offset as usize..slice.next_offset as usize];
            assert!(slice.batches.concat() == expected.concat());
            assert!(slice.size() <= seek.max_size || expected.len() == 1);
            self.read_size += slice.size();
        }
        read
    }

    /// Advances the offset, unless the fetch has to wait.
    fn fetch(&mut self, partition: usize, offset: &mut u64, size: usize) -> bool {
        let Poll::Ready(read) = self.poll(partition, Seek::offset(*offset, size)) else {
            return false;
        };
        if let Some(RemoteSlice { slice, .. }) = read.unwrap() {
            assert_eq!(slice.first_offset, *offset);
            *offset = slice.next_offset;
        }
        true
    }

    fn pass(&self, periods: u64) {
        (0..periods).for_each(|_| _ = self.cache.end_period());
    }

    /// 100 consumers read one and a half objects each. Returns the ratio of the downloaded bytes.
    fn consume_slowly(&mut self, fetch_size: usize, pause_periods: u64) -> f64 {
        let mut offsets = [0; 100];
        while self.read_size < 150 * OBJECT_SIZE {
            let mut waiting = Vec::from_iter(0..offsets.len());
            while !waiting.is_empty() {
                waiting.retain(|reader| !self.fetch(*reader, &mut offsets[*reader], fetch_size));
                if !self.serve() {
                    self.pass(1);
                }
            }
            self.pass(pause_periods - 1);
        }
        self.downloaded_size as f64 / self.read_size as f64
    }

    /// Returns the number of round trips for a whole partition.
    fn consume_fast(&mut self, partition: usize) -> usize {
        let mut offset = 0;
        let mut count = 0;
        while offset < self.log.len() as u64 {
            if !self.fetch(partition, &mut offset, FETCH_SIZE) {
                assert!(self.serve());
                count += 1;
            }
        }
        count
    }

    fn time_at(&mut self, offset: u64) -> Poll<Option<i64>> {
        loop {
            let time = self.cache.poll_time(KEY, &self.root(0), offset);
            if !self.serve() {
                return time;
            }
        }
    }
}

#[test]
fn hundred_slow_consumers_download_little_more_than_they_read() {
    for (sizes, fetch_size, pause_periods) in [
        (&[1000][..], FETCH_SIZE, 1),
        (&[1000], FETCH_SIZE / 16, 1),
        (&[62_000], FETCH_SIZE, 3),
        (&[38_000, 300, 55_000, 9000, 21_000], FETCH_SIZE, 100),
    ] {
        let mut world = World::new(log(8, sizes), 8, &[]);
        let ratio = world.consume_slowly(fetch_size, pause_periods);
        assert!(ratio <= 1.2, "{ratio}: {sizes:?} {fetch_size} {pause_periods}");
        world.pass(PAUSE_PERIODS);
        assert_eq!(world.cache.end_period(), 0);
    }
}

#[test]
fn objects_with_aborted_transactions_are_not_downloaded_for_each_fetch() {
    let ratio = World::new(log(2, &[1000]), 2, &ABORTED).consume_slowly(FETCH_SIZE, 1);
    assert!(ratio <= 2.5, "{ratio}");
}

#[test]
fn fast_consumer_gets_eight_whole_objects_at_a_time_even_beside_slow_ones() {
    let mut world = World::new(log(40, &[4096]), 40, &[]);
    assert_eq!(world.consume_fast(100), 8);
    assert_eq!(world.request_count, 41);
    world.consume_slowly(FETCH_SIZE, 1);
    assert!(world.consume_fast(101) <= 11);
}

#[test]
fn searches_in_hundred_partitions_share_their_round_trips() {
    let mut world = World::new(log(2, &[1024]), 2, &[]);
    let mut waiting = Vec::from_iter(0..100);
    for _ in 0..12 {
        waiting.retain(|partition| {
            let offset = 5 * *partition as u64;
            let read = world.poll(*partition, Seek::timestamp(time(offset)));
            read.map(|found| assert_eq!(found.unwrap().unwrap().slice.first_offset, offset))
                .is_pending()
        });
        world.serve();
    }
    assert!(waiting.is_empty(), "{waiting:?}");
}

#[test]
fn no_flipped_bit_is_accepted_before_or_at_the_end_of_an_object() {
    for (aborted, epochs, confirmed_count) in
        [(&[][..], [3, 3, 3, 3], 3), (&[], [2, 2, 5, 5], 1), (&ABORTED, [3, 3, 3, 3], 0)]
    {
        let batches = (0..).zip(epochs).map(|(offset, epoch)| batch(offset, 70, epoch, 0));
        let intact = encode_data(aborted, batches.collect()).concat();
        let object = reference("o".into(), &intact);
        let start = |bytes: &[u8]| {
            Index::default().extended(&object, &bytes[..bytes.len() - 1], 0).unwrap()
        };
        let finish = |index: &Index, bytes: &[u8]| {
            index.extended(&object, &bytes[index.end() as usize..], 0)
        };
        assert_eq!(start(&intact).chunks.len(), confirmed_count);
        let complete = finish(&start(&intact), &intact).unwrap();
        for bit in 0..8 * intact.len() {
            let mut flipped = intact.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let position = bit as u64 / 8;
            let index = start(&flipped);
            assert!(index.end() <= position, "bit {bit}");
            let error = finish(&index, &flipped).unwrap_err();
            assert_eq!(error.to_string(), "object o has a wrong checksum");
            for chunk in &complete.chunks {
                assert_ne!(
                    chunk.matches(chunk.cut(&flipped, 0)),
                    chunk.positions.contains(&position)
                );
            }
        }
    }
}

#[test]
fn corrupt_download_of_an_evicted_chunk_fails_until_the_object_is_intact() {
    let mut world = World::new(log(1, &[1024]), 1, &[]);
    (0..30).for_each(|partition| _ = world.consume_fast(partition));
    let intact = world.objects.clone();
    world.objects.values_mut().for_each(|bytes| *bytes = vec![0; bytes.len()].into());
    assert!(world.poll(0, Seek::offset(9, 1)).is_pending() && world.serve());
    assert!(matches!(world.poll(0, Seek::offset(9, 1)), Poll::Ready(Err(_))));
    world.objects = intact;
    world.pass(2);
    world.consume_fast(0);
}

#[test]
fn time_is_estimated_until_a_group_stalls_and_then_costs_no_further_request() {
    let mut world = World::new(log(2, &[1024]), 2, &[]);
    assert_eq!(world.cache.poll_time(KEY, &world.root(0), 9), Poll::Ready(Some(time(511))));
    assert_eq!(world.time_at(9), Poll::Ready(Some(time(255))));
    assert_eq!(world.downloaded_size, 0);
    for _ in 0..20 {
        world.pass(STALLED_PERIODS);
        assert_eq!(world.time_at(9), Poll::Ready(Some(time(9))));
        assert_eq!(world.request_count, 2);
    }
}

#[test]
fn time_skips_markers_and_aborted_batches() {
    let kinds = [TRANSACTIONAL, MARKER, TRANSACTIONAL, MARKER];
    let log = (0..).zip(kinds).map(|(offset, kind)| batch(offset, 70, 0, kind));
    let mut world = World::new(log.collect(), 1, &ABORTED);
    assert_eq!(world.cache.poll_time(KEY, &world.root(0), 3), Poll::Pending);
    assert_eq!([0, 3].map(|offset| world.time_at(offset)), [Some(time(2)), None].map(Poll::Ready));
}
