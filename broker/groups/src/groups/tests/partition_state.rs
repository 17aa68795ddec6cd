//! The states that services of user partitions store.

use std::ops::Range;

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_cluster::kafka_config::DeliveryLimits;
use synod_cluster::metadata::{MetadataImage, MetadataRecord, TopicId};
use synod_replica::memory::Budgets;

use super::*;
use crate::groups::partition_state::StateError::{Fenced, Full, StaleEpoch, Unavailable};
use crate::groups::partition_state::{
    Demand, Grant, MAX_STATE_SIZE, PartitionState, PeekState, ReadState, SCHEDULE_GROUP,
    StateChange, StateError, StateKey, StateRead, StateRequest, TakePermits, WritePages,
    WriteState,
};

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

fn key(group: &str) -> StateKey {
    StateKey { group: group.into(), topic: TOPIC, partition: 0 }
}

/// A write whose start offset is its sequence number.
fn write(round: u32, epoch: u64, sequence: u64) -> WriteState {
    let state = PartitionState { start_offset: sequence, data: "x".into(), ..Default::default() };
    WriteState { key: key("g"), round, epoch, sequence, state }
}

impl Lab {
    fn read_state(&mut self, group: &str, round: u32) -> Result<StateRead, StateError> {
        let read = ReadState { key: key(group), round };
        self.ask(|reply| GroupRequest::State(StateRequest::Read(read, reply))).now()
    }

    fn write_state(&mut self, write: impl Into<WritePages>) -> Waiting<Result<(), StateError>> {
        self.ask(|reply| GroupRequest::State(StateRequest::Write(write.into(), reply)))
    }

    fn change_state(&mut self, change: StateChange) -> Result<(), GroupError> {
        let request = |reply| GroupRequest::State(StateRequest::Change("g".into(), change, reply));
        self.ask(request).now().map(drop)
    }

    fn start_offset(&mut self) -> Option<u64> {
        let peek = PeekState { key: key("g") };
        let state = self.ask(|reply| GroupRequest::State(StateRequest::Peek(peek, reply))).now();
        state.unwrap().map(|it| it.start_offset)
    }
}

#[test]
fn read_by_a_newer_round_fences_older_rounds_across_a_failover() {
    let mut lab = Lab::new();
    let StateRead { epoch, state, .. } = lab.read_state("g", 1).unwrap();
    assert_eq!(state, None);
    assert_eq!(lab.write_state(write(1, epoch, 9)).now(), Ok(()));
    let expected = StateRead { epoch, sequence: 0, state: Some(write(1, epoch, 9).state) };
    assert_eq!(lab.read_state("g", 2), Ok(expected.clone()));
    lab.take_over();
    assert_eq!(lab.write_state(write(1, epoch, 10)).now(), Err(Fenced));
    assert_eq!(lab.read_state("g", 1), Err(Fenced));
    assert_eq!(lab.write_state(write(3, epoch, 10)).now(), Err(StaleEpoch), "it has not read");
    let records = lab.log.len();
    assert_eq!((lab.read_state("g", 2), lab.log.len()), (Ok(expected), records));
}

#[test]
fn late_write_does_not_undo_a_newer_one_and_is_not_confirmed_before_it() {
    let mut lab = Lab::new();
    let epoch = lab.read_state("g", 1).unwrap().epoch;
    lab.deciding = false;
    let mut writes = [5, 4, 5].map(|sequence| lab.write_state(write(1, epoch, sequence)));
    assert!(writes.iter_mut().all(Waiting::is_waiting));
    assert_eq!(lab.start_offset(), None, "only decided states are visible");
    lab.deciding = true;
    lab.step();
    assert_eq!(writes.map(Waiting::now), [Ok(()); 3]);
    assert_eq!((lab.start_offset(), lab.log.len()), (Some(5), 2));
}

#[test]
fn write_that_the_log_rejects_fails_and_can_be_repeated() {
    let mut lab = Lab::new();
    let epoch = lab.read_state("g", 1).unwrap().epoch;
    lab.deciding = false;
    let rejected = lab.write_state(write(1, epoch, 1));
    lab.refuse();
    assert_eq!(rejected.now(), Err(Unavailable));
    lab.deciding = true;
    assert_eq!((lab.write_state(write(1, epoch, 1)).now(), lab.start_offset()), (Ok(()), Some(1)));
}

#[test]
fn no_write_of_an_earlier_epoch_succeeds_after_a_reset_or_deletion() {
    let changes: [(fn(&mut Lab), _); 4] = [
        (
            |lab| lab.change_state(StateChange::Reset(vec![(TOPIC.partition(0), 3)])).unwrap(),
            Some(3),
        ),
        (|lab| lab.change_state(StateChange::Delete(vec![TOPIC])).unwrap(), None),
        (|lab| assert_eq!(lab.delete(&["g"]), [Ok(())]), None),
        (|lab| lab.coordinator.handle_deleted_topics(&[synod_wire::Uuid([7; 16])].into()), None),
    ];
    for (change, start_offset) in changes {
        let mut lab = Lab::new();
        let epoch = lab.read_state("g", 1).unwrap().epoch;
        lab.write_state(write(1, epoch, 9)).now().unwrap();
        lab.take_over();
        change(&mut lab);
        assert_eq!(lab.write_state(write(1, epoch, 10)).now(), Err(StaleEpoch));
        let read = lab.read_state("g", 1).unwrap();
        assert_eq!(read.state.map(|it| it.start_offset), start_offset);
        assert_eq!(lab.write_state(write(1, epoch, 11)).now(), Err(StaleEpoch));
        assert_eq!(lab.write_state(write(1, read.epoch, 12)).now(), Ok(()));
    }
}

#[test]
fn group_of_another_type_gets_no_state() {
    let mut lab = Lab::new();
    lab.send_commit(&claim(&Str::EMPTY, -1), 1).now().unwrap();
    assert_eq!(lab.read_state("g", 1), Err(StateError::WrongGroupType));
    assert_eq!(lab.change_state(StateChange::Reset(Vec::new())), Err(GroupError::GroupNotFound));
}

#[test]
fn states_do_not_expire_and_the_schedules_are_not_listed() {
    let retention = std::time::Duration::from_millis(1);
    let mut lab = Lab::with(GroupConfig {
        offsets_retention: retention,
        offsets_retention_check_interval: retention,
        ..GroupConfig::default()
    });
    lab.read_state("g", 1).unwrap();
    lab.read_state(SCHEDULE_GROUP, 1).unwrap();
    lab.pass(1000);
    assert_eq!(lab.coordinator.state().group_count(), 2);
    let listed = lab.ask(GroupRequest::List).now().unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &*it.group)), ["g"]);
}

#[test]
fn state_of_a_topic_deleted_without_a_coordinator_is_removed_by_retention() {
    let mut lab = Lab::new();
    lab.read_state("g", 1).unwrap();
    let mut image = MetadataImage::default();
    for record in [
        MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 },
        MetadataRecord::TopicCreated { topic: TOPIC, name: "t".into() },
        MetadataRecord::TopicDeleted { topic: TOPIC },
    ] {
        image.apply(image.end(), &record).unwrap();
    }
    lab.take_over();
    lab.coordinator.handle_image(&Arc::new(image), lab.now);
    lab.pass(100);
    assert_eq!(lab.coordinator.state().group_count(), 0);
}

#[test]
fn at_the_memory_limit_only_small_states_of_known_partitions_are_written() {
    let budgets = Budgets::new(&MemoryConfig { offsets: ByteSize(50_000), ..Default::default() });
    let mut lab = Lab::new();
    lab.coordinator = coordinator(AppliedState::default(), &lab.config).with_budgets(&budgets);
    lab.coordinator.log_mut().handle_leading();
    lab.coordinator.begin(1, lab.now);
    let epoch = lab.read_state("g", 1).unwrap().epoch;
    let flood = (0..100).find_map(|number| lab.read_state(&format!("flood-{number}"), 1).err());
    assert_eq!(flood, Some(Full));
    for (size, outcome) in
        [(MAX_STATE_SIZE + 1, Err(StateError::TooLarge)), (20_000, Err(Full)), (200, Ok(()))]
    {
        let state = PartitionState { data: vec![0; size].into(), ..Default::default() };
        assert_eq!(lab.write_state(WriteState { state, ..write(1, epoch, 1) }).now(), outcome);
    }
}

#[test]
fn record_encoding_is_stable_and_kafka_readers_skip_it() {
    let mut lab = Lab::new();
    let epoch = lab.read_state("g", 2).unwrap().epoch;
    lab.write_state(write(2, epoch, 3)).now().unwrap();
    let (key, value) = (lab.log[1].key.clone().unwrap(), lab.log[1].value.clone().unwrap());
    assert_eq!(key, [b"\x53\x5a", &[7; 16][..], b"\0\0\0\0g"].concat());
    assert_eq!(value, &b"\0\0\x02\x81\x80\x80\x80\x80\x20\x03\x01\x03\x01x\0\0\0\0\0\0"[..]);
    use synod_wire::offsets_topic::OffsetsKey;
    assert_eq!(OffsetsKey::decode(key).unwrap(), OffsetsKey::Other(21338));
}

/// A write of a leader whose first write had the sequence number 10.
fn write_pages(
    epoch: u64,
    sequence: u64,
    replaced: Range<u64>,
    pages: &[(u64, &str)],
) -> WritePages {
    WritePages {
        write: write(1, epoch, sequence),
        read_sequence: 0,
        first_sequence: 10,
        replaced: vec![replaced],
        pages: pages.iter().map(|(offset, page)| (*offset, page.to_string().into())).collect(),
    }
}

#[test]
fn read_joins_the_pages_and_a_write_replaces_only_those_that_it_names() {
    let mut lab = Lab::new();
    let epoch = lab.read_state("g", 1).unwrap().epoch;
    for (sequence, replaced, pages, expected) in [
        (10, 0..u64::MAX, &[(0, "a"), (300, "c"), (20, "b")][..], "xabc"),
        (11, 20..300, &[(20, "B"), (30, "b")], "xaBbc"),
        (12, 0..30, &[], "xbc"),
        (11, 0..u64::MAX, &[], "xbc"),
    ] {
        assert_eq!(lab.write_state(write_pages(epoch, sequence, replaced, pages)).now(), Ok(()));
        lab.take_over();
        assert_eq!(lab.read_state("g", 1).unwrap().state.unwrap().data, expected);
    }
}

#[test]
fn pages_are_rejected_after_a_write_that_their_writer_has_not_read() {
    let mut lab = Lab::new();
    let epoch = lab.read_state("g", 1).unwrap().epoch;
    lab.write_state(write(1, epoch, 9)).now().unwrap();
    let late = write_pages(epoch, 10, 0..1, &[(0, "a")]);
    assert_eq!(lab.write_state(late.clone()).now(), Err(StaleEpoch));
    assert_eq!(lab.write_state(WritePages { read_sequence: 9, ..late }).now(), Ok(()));
}

#[test]
fn whole_write_reset_and_deletion_leave_no_page() {
    let changes = [
        None,
        Some(StateChange::Reset(vec![(TOPIC.partition(0), 5)])),
        Some(StateChange::Delete(vec![TOPIC])),
    ];
    for change in changes {
        let mut lab = Lab::new();
        let epoch = lab.read_state("g", 1).unwrap().epoch;
        lab.write_state(write_pages(epoch, 10, 0..9, &[(0, "a"), (5, "b")])).now().unwrap();
        match change {
            None => lab.write_state(write(1, epoch, 11)).now().unwrap(),
            Some(change) => lab.change_state(change).unwrap(),
        }
        assert!(lab.coordinator.state().group("g").is_none_or(|facts| facts.pages.is_empty()));
    }
}

/// A partition whose leader has written once, in a group that may have three records in flight.
fn limited_partition(lab: &mut Lab, partition: u32, wanted: u64) -> TakePermits {
    let key = StateKey { partition, ..key("g") };
    let read = ReadState { key: key.clone(), round: 1 };
    let read = lab.ask(|reply| GroupRequest::State(StateRequest::Read(read, reply))).now();
    let epoch = read.unwrap().epoch;
    lab.write_state(WriteState { key: key.clone(), ..write(1, epoch, 1) }).now().unwrap();
    let limits = DeliveryLimits { rate: None, in_flight: Some(3) };
    let demand = Demand { wanted, unused: 0 };
    TakePermits { key, round: 1, epoch, sequence: 1, held_count: 0, limits, demand }
}

fn take(lab: &mut Lab, request: &TakePermits) -> Waiting<Result<Grant, StateError>> {
    lab.ask(|reply| GroupRequest::State(StateRequest::Permits(request.clone(), reply)))
}

#[test]
fn request_behind_an_undecided_write_gets_what_that_frees_but_nothing_if_it_overtakes_it() {
    let mut lab = Lab::new();
    let first = limited_partition(&mut lab, 0, 3);
    assert_eq!(take(&mut lab, &first).now().unwrap().count, 3);
    let next = TakePermits { sequence: 2, ..first.clone() };
    assert_eq!(take(&mut lab, &next).now(), Err(StaleEpoch), "the write would drop its permits");

    lab.deciding = false;
    let written = lab.write_state(write(1, first.epoch, 2));
    let grant = take(&mut lab, &next);
    lab.deciding = true;
    lab.step();
    assert_eq!((written.now(), grant.now().unwrap().count), (Ok(()), 3));
}

#[test]
fn permits_stay_within_the_limit_when_requests_overlap_and_across_a_failover() {
    let mut lab = Lab::new();
    let requests = [0, 1].map(|partition| limited_partition(&mut lab, partition, 2));
    lab.deciding = false;
    let grants = requests.each_ref().map(|request| take(&mut lab, request));
    lab.deciding = true;
    lab.step();
    assert_eq!(grants.map(|grant| grant.now().unwrap().count), [2, 1]);

    lab.take_over();
    let record_count = lab.log.len();
    assert_eq!(take(&mut lab, &requests[1]).now().unwrap().count, 0);
    assert_eq!(lab.log.len(), record_count, "a denial writes nothing");

    lab.write_state(write(1, requests[0].epoch, 2)).now().unwrap();
    assert_eq!(take(&mut lab, &requests[0]).now(), Err(StaleEpoch), "it was sent before the write");
    assert_eq!(take(&mut lab, &requests[1]).now().unwrap().count, 2);
}
