//! Limits, quotas, history, and the log as compaction leaves it.

use std::collections::BTreeMap;

use synod_cluster::config::ByteSize;
use synod_cluster::state_log::StateMachine;
use synod_etcd::messages::{
    DeleteRangeResponse, LeaseRevokeRequest, Quota, QuotaRequest, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use synod_log::random::Random;

use super::*;
use crate::limits::{BRIEF_READ_KEYS, QUOTAS, TXN_READ_KEYS};
use crate::record::Place;
use crate::space::set_quota;
use crate::store::Totals;
use crate::tree::Entry;
use crate::version::Version;

fn quota(prefix: &'static str, limit: u64) -> QuotaRequest {
    QuotaRequest { set: Some(Quota { prefix: prefix.into(), limit, used: 0 }) }
}

#[test]
fn record_encoding_matches_the_golden_bytes() {
    let mut leader = Leader::new();
    leader.ask::<Done>(quota("k", 300)).unwrap();
    leader.grant(7, 9);
    leader.put("k", 1, 7).unwrap();
    leader.compact(2);
    leader.ask::<Done>(LeaseRevokeRequest { id: 7 }).unwrap();
    let golden: [(&[u8], Option<&[u8]>); 6] = [
        (b"qk", Some(b"\x08\xac\x02")),
        (b"l\0\0\0\0\0\0\0\x07", Some(b"\x08\x09\x10\x09\x18\x01")),
        (
            b"v\0\0\0\0\0\0\0\x02\0\0\0\0",
            Some(b"\x0a\x01k\x10\x02\x18\x02\x20\x01\x2a\x01v\x30\x07"),
        ),
        (b"c", Some(b"\x08\x02")),
        (b"v\0\0\0\0\0\0\0\x03\0\0\0\0", Some(b"\x0a\x01k\x18\x03")),
        (b"l\0\0\0\0\0\0\0\x07", None),
    ];
    let written = leader.decided.iter().map(|it| (it.key.as_deref().unwrap(), it.value.as_deref()));
    assert_eq!(written.collect::<Vec<_>>(), golden);
}

pub(super) fn content(store: &Store) -> (Vec<Entry>, &Totals, &[Quota]) {
    let entries: Vec<_> = store.tree.scan(vec![b'a'].into()..vec![b'z'].into()).collect();
    (entries, &store.totals, &store.quotas)
}

/// A replay that runs beside compaction may miss any record that a later one outdates.
#[test]
fn a_compacted_log_replays_to_the_same_store() {
    for seed in 1..200 {
        let (mut leader, mut random) = (Leader::new(), Random::new(seed));
        for _ in 0..200 {
            let (key, id) = (["a", "ab", "b"][random.index(3)], random.index(3) as i64);
            leader.send(match random.index(10) {
                0 => Ask::from(delete(key)),
                1 => LeaseGrantRequest { id, ttl: 4 }.into(),
                2 => CompactionRequest { revision: leader.store().revision() - id }.into(),
                3 => quota(key, 400 * id as u64).into(),
                _ => put(key, random.index(9), id).into(),
            });
            leader.pass(random.index(2) as u64);
        }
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
fn quota_limits_only_its_prefix_and_allows_shrinking() {
    let mut leader = Leader::new();
    leader.put("a/1", 1000, 0).unwrap();
    leader.ask::<Done>(quota("a/", 1000)).unwrap();
    assert_eq!(leader.put("a/2", 0, 0), Err(Error::NO_SPACE));
    leader.put("b", 5000, 0).unwrap();
    let success = vec![put("a/2", 900, 0).into(), delete("a/1").into()];
    leader.ask::<TxnResponse>(TxnRequest { success, ..Default::default() }).unwrap();
    leader.ask::<Done>(quota("a/", 0)).unwrap();
    leader.put("a/3", 5000, 0).unwrap();
}

#[test]
fn history_is_compacted_down_to_its_size_limit() {
    let mut leader = Leader::with(&KvConfig { history_size: ByteSize(3000), ..Default::default() });
    (0..10).for_each(|_| leader.put("k", 743, 0).unwrap());
    leader.pass(3);
    let store = leader.store();
    assert_eq!(
        (store.revision(), store.totals.compacted, store.totals.history_size),
        (11, 8, 3000)
    );
}

#[test]
fn sweeping_keeps_up_with_many_writers() {
    let mut leader = Leader::new();
    (0..3000).for_each(|_| leader.put("k", 0, 0).unwrap());
    leader.compact(3000);
    leader.pass(1);
    leader.service.handle_maintenance(leader.now);
    leader.service.handle_tick(leader.now);
    let [before, after] = [(); 2].map(|()| {
        (0..1000).for_each(|_| drop(leader.send(put("k", 0, 0))));
        leader.decide();
        leader.store().totals.history_size
    });
    assert!(after < before);
}

#[test]
fn full_range_reads_a_snapshot_on_another_thread() {
    let mut leader = Leader::new();
    (0..=BRIEF_READ_KEYS).for_each(|key| leader.put(&key.to_string(), 0, 0).unwrap());
    let outcome = leader.send(RangeRequest::from(KeyRange::ALL));
    assert!(outcome.try_recv().is_err(), "not before a quorum has confirmed");
    leader.ask::<DeleteRangeResponse>(delete("")).unwrap();
    let Ok(Outcome::Long(read)) = outcome.try_recv() else { panic!("read on the shard") };
    assert_eq!(read().into_result::<RangeResponse>().unwrap().kvs.len(), BRIEF_READ_KEYS + 1);
}

#[test]
fn oversized_request_is_rejected_and_changes_nothing() {
    let mut leader = Leader::new();
    leader.grant(1, 60);
    let key = |number: usize| "k".repeat(1 << 20) + &number.to_string();
    (0..19).for_each(|number| leader.put(&key(number), 0, 1).unwrap());
    assert_eq!(leader.put(&key(19), 0, 1), Err(Error::LEASE_FULL));
    leader.put(&key(19), 0, 0).unwrap();
    assert_eq!(leader.ask::<Done>(delete("")), Err(Error::TOO_MANY_KEYS));
    let mut success = vec![RangeRequest::from(KeyRange::ALL).into(); 4];
    success.insert(0, put("a", 0, 0).into());
    let txn = TxnRequest { success, ..Default::default() };
    assert_eq!(leader.ask::<Done>(txn), Err(Error::ANSWER_TOO_LARGE));
    assert_eq!(leader.store().totals.key_count, 20);
}

#[test]
fn new_quota_over_too_many_keys_is_rejected() {
    let mut store = Store::default();
    let add = |store: &mut Store, index: usize| {
        let (key, index) = (format!("k/{index}").into(), index as u32);
        let place = Place { revision: 2, index };
        store.add_version(&Version { key, place, version: 1, ..Version::default() });
    };
    let set = |store: &Store, prefix, limit| {
        set_quota(store, quota(prefix, limit).set.unwrap()).map(|(records, _)| records)
    };
    (0..TXN_READ_KEYS).for_each(|index| add(&mut store, index));
    let records = set(&store, "k", 1).unwrap();
    store.apply(0, &records[0]).unwrap();
    add(&mut store, TXN_READ_KEYS);
    assert_eq!(set(&store, "k/", 1).err(), Some(Error::TOO_MANY_KEYS));
    for (prefix, limit) in [("k", 2), ("k", 0), ("other", 1)] {
        assert!(set(&store, prefix, limit).is_ok(), "{prefix} {limit}");
    }
}

#[test]
fn quota_count_and_prefix_length_are_limited() {
    let mut leader = Leader::new();
    let mut set = |prefix: String, limit| {
        let set = Some(Quota { prefix: prefix.into(), limit, used: 0 });
        leader.ask::<Done>(QuotaRequest { set }).err()
    };
    assert_eq!(set("k".repeat(1025), 1), Some(Error::TOO_MANY_QUOTAS));
    (0..QUOTAS).for_each(|prefix| assert_eq!(set(prefix.to_string(), 1), None));
    assert_eq!(set("more".into(), 1), Some(Error::TOO_MANY_QUOTAS));
    assert_eq!([set("0".into(), 2), set("0".into(), 0), set("more".into(), 1)], [None, None, None]);
}
