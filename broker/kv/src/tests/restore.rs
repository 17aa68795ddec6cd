//! Snapshots and restores, with retries, failovers and a compacted log.

use std::collections::BTreeMap;

use synod_cluster::config::ByteSize;
use synod_cluster::state_log::StateMachine;
use synod_etcd::messages::{
    DeleteRangeResponse, Empty, KeyValue, LeaseRevokeRequest, Quota, QuotaRequest, RangeRequest,
    RestoreClear, RestoreFinish, RestoreLoad, RestoreRequest, RestoreResponse, RestoreStep,
    SnapshotPart, SnapshotRequest,
};
use synod_log::random::Random;

use super::space::content;
use super::*;
use crate::limits::{SNAPSHOT_LEASES, SWEPT_VERSIONS};
use crate::{Changes, ChangesRequest};

impl Leader {
    /// The revision and the contents. `meanwhile` runs between the parts.
    fn save_with(&mut self, mut meanwhile: impl FnMut(&mut Leader)) -> (i64, RestoreLoad) {
        let (mut request, mut all) = (SnapshotRequest::default(), RestoreLoad::default());
        loop {
            let part: SnapshotPart = self.ask(request).unwrap();
            all.quotas.extend(part.quotas);
            all.leases.extend(part.leases);
            all.kvs.extend(part.kvs);
            let Some(next) = part.next else { return (part.header.revision, all) };
            request = next;
            meanwhile(self);
        }
    }

    fn save(&mut self) -> (i64, RestoreLoad) {
        self.save_with(|_| {})
    }

    /// Sends a step twice, with a failover in between.
    fn step(&mut self, id: u64, step: impl Into<RestoreStep>) -> Result<RestoreResponse, Error> {
        let request = RestoreRequest { id, step: step.into() };
        self.ask::<RestoreResponse>(request.clone())?;
        self.next_round();
        self.ask(request)
    }

    fn clear(&mut self, id: u64, revision: i64) -> RestoreClear {
        let previous_id = self.step(id, Empty {}).unwrap().id;
        let clear = RestoreClear { previous_id, replace: true, revision, ..Default::default() };
        while !self.step(id, clear.clone()).unwrap().is_cleared {}
        clear
    }

    fn restore(&mut self, id: u64, (revision, load): &(i64, RestoreLoad)) {
        self.clear(id, *revision);
        self.step(id, load.clone()).unwrap();
        let key_count = (load.kvs.len() + load.locks.len()) as u64;
        self.step(id, RestoreFinish { key_count }).unwrap();
    }

    fn write_at_random(&mut self, random: &mut Random) {
        for _ in 0..40 {
            let (key, id) = (["a", "ab", "b", "c"][random.index(4)], random.index(3) as i64);
            let set = Some(Quota { prefix: key.into(), limit: 4000 * id as u64, used: 0 });
            self.send(match random.index(12) {
                0 => Ask::from(delete(key)),
                1 | 2 => LeaseGrantRequest { id, ttl: 600 }.into(),
                3 => LeaseRevokeRequest { id }.into(),
                4 => CompactionRequest { revision: self.store().revision() - id }.into(),
                5 => QuotaRequest { set }.into(),
                _ => put(key, random.index(9), id).into(),
            });
            self.pass(random.index(2) as u64);
        }
        while self.decide() {}
    }
}

#[test]
fn restores_bring_back_the_snapshot_and_a_compacted_log_replays_to_the_same_store() {
    for seed in 1..100 {
        let (mut leader, mut random) = (Leader::new(), Random::new(seed));
        leader.write_at_random(&mut random);
        let snapshot = leader.save();
        for id in 1..=2 {
            leader.write_at_random(&mut random);
            let before = leader.store().revision();
            leader.restore(id, &snapshot);
            let (revision, restored) = leader.save();
            assert!(revision > before && restored == snapshot.1, "seed {seed}");
        }
        leader.write_at_random(&mut random);
        let records = (0u64..).zip(&leader.decided);
        let last: BTreeMap<_, _> = records.clone().map(|(offset, it)| (&it.key, offset)).collect();
        let mut store = Store::default();
        for (offset, record) in records.filter(|it| last[&it.1.key] == it.0 || random.index(2) == 0)
        {
            store.apply(offset, &Store::decode(record).unwrap()).unwrap();
        }
        assert_eq!(content(&store), content(leader.store()), "seed {seed}");
    }
}

#[test]
fn a_snapshot_of_many_parts_has_one_revision_and_a_large_store_is_cleared_in_steps() {
    let mut leader = Leader::new();
    (1..=SNAPSHOT_LEASES as i64 + 1).for_each(|id| leader.grant(id, 60));
    (0..=SWEPT_VERSIONS.1).for_each(|key| leader.put(&key.to_string(), 0, 0).unwrap());
    let (expected, mut digits) = (leader.save(), (1..=9).rev());
    let snapshot = leader.save_with(|leader| {
        let prefix = digits.next().unwrap().to_string();
        leader.ask::<DeleteRangeResponse>(delete(&format!("{prefix}1"))).unwrap();
        leader.put(&prefix, 1, 0).unwrap();
    });
    assert!(snapshot == expected && digits.count() < 6);
    assert_eq!(snapshot.1.leases.len(), SNAPSHOT_LEASES + 1);
    leader.restore(1, &Leader::new().save());
    assert_eq!((leader.store().size(), leader.store().totals.history_size), (0, 0));
}

#[test]
fn tokens_rise_when_one_snapshot_is_restored_into_one_new_cluster_after_another() {
    let mut source = Leader::new();
    source.put("l/1", 0, 0).unwrap();
    let (revision, mut load) = source.save();
    load.locks = std::mem::take(&mut load.kvs);
    let mut highest = revision;
    for wall_ms in [0, 1_000, 1_001] {
        let mut leader = Leader::new();
        leader.now.wall_ms = wall_ms;
        leader.restore(1, &(revision, load.clone()));
        assert!(leader.save().1.kvs[0].create_revision > highest);
        (0..100).for_each(|_| leader.put("k", 0, 0).unwrap());
        highest = leader.store().revision();
    }
}

#[test]
fn a_restore_closes_the_store_ends_watches_and_holds_leases_until_it_finishes() {
    let mut leader = Leader::new();
    leader.grant(1, 10);
    leader.put("k", 0, 1).unwrap();
    let (revision, load) = leader.save();
    let changes = |from| ChangesRequest { from, range: KeyRange::ALL };
    let watch = leader.send(changes(revision + 1));
    let clear = RestoreClear { replace: true, revision, ..Default::default() };
    leader.send(RestoreRequest { id: 1, step: clear.into() });
    assert_eq!(leader.put("queued", 0, 0), Err(Error::RESTORING));
    let page: Changes = watch.try_recv().unwrap().into_answer().into_result().unwrap();
    assert!(page.is_compacted);

    leader.clear(1, revision);
    leader.step(1, load).unwrap();
    leader.pass(60);
    assert_eq!(leader.ask::<Done>(RangeRequest::from(KeyRange::ALL)), Err(Error::RESTORING));
    let from = leader.store().revision() + 1;
    let finish = RestoreRequest { id: 1, step: RestoreFinish { key_count: 1 }.into() };
    leader.ask::<RestoreResponse>(finish).unwrap();
    assert!(leader.ask::<Changes>(changes(from)).unwrap().is_compacted);
    for (seconds, key_count) in [(9, 1), (1, 0)] {
        leader.pass(seconds);
        assert_eq!(leader.store().totals.key_count, key_count);
    }
}

#[test]
fn delayed_and_superseded_steps_change_nothing() {
    let mut leader = Leader::new();
    leader.put("k", 0, 0).unwrap();
    let snapshot = leader.save();
    let first = leader.clear(1, snapshot.0);
    leader.restore(2, &snapshot);
    let end = leader.store().totals.end;
    assert!(leader.step(2, first.clone()).is_ok());
    for (id, step) in
        [(1, RestoreStep::from(first)), (1, snapshot.1.clone().into()), (2, snapshot.1.into())]
    {
        assert_eq!(leader.step(id, step), Err(Error::RESTORE_SUPERSEDED));
    }
    assert_eq!(leader.store().totals.end, end);
}

#[test]
fn an_unfit_or_inconsistent_snapshot_is_rejected() {
    let mut leader = Leader::with(&KvConfig { store_size: ByteSize(1000), ..Default::default() });
    leader.put("k", 0, 0).unwrap();
    let replace = RestoreClear { replace: true, ..Default::default() };
    for (clear, error) in [
        (RestoreClear::default(), Error::NOT_EMPTY),
        (RestoreClear { entry_count: u64::MAX, ..replace }, Error::SNAPSHOT_TOO_LARGE),
        (RestoreClear { revision: i64::MAX, ..replace }, Error::INVALID_SNAPSHOT),
    ] {
        assert_eq!(leader.step(1, clear), Err(error));
    }
    let kv = leader.save().1.kvs.remove(0);
    leader.clear(1, kv.mod_revision);
    for (kv, error) in [
        (KeyValue { key: Bytes::new(), ..kv.clone() }, Error::INVALID_SNAPSHOT),
        (KeyValue { version: 0, ..kv.clone() }, Error::INVALID_SNAPSHOT),
        (KeyValue { create_revision: 3, ..kv.clone() }, Error::INVALID_SNAPSHOT),
        (KeyValue { mod_revision: 100, ..kv.clone() }, Error::INVALID_SNAPSHOT),
        (KeyValue { lease: 1, ..kv.clone() }, Error::INVALID_SNAPSHOT),
        (KeyValue { value: vec![0; 1000].into(), ..kv }, Error::SNAPSHOT_TOO_LARGE),
    ] {
        assert_eq!(leader.step(1, RestoreLoad { kvs: vec![kv], ..Default::default() }), Err(error));
    }
    assert_eq!(leader.step(1, RestoreFinish { key_count: 1 }), Err(Error::INVALID_SNAPSHOT));
}
