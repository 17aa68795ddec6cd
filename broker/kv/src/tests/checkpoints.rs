//! The hosted store, with replicas on simulated disks, compared with a purely in-memory store.

use synod_cluster::state_log::checkpoint::{CheckpointDir, Prefix};
use synod_cluster::state_log::set_small_log_size;
use synod_etcd::messages::{
    Compare, CompareTarget, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    RangeRequest, RangeResponse, SortTarget, TxnRequest,
};
use synod_log::Storage;
use synod_log::random::Random;
use synod_replica::host::{Host, Load};
use synod_replica::testing::cluster::Cluster;
use synod_replica::testing::each_seed;

use super::*;
use crate::ChangesRequest;
use crate::effort::Effort;
use crate::range::range;

/// The first of three replicas leads, and has the only host.
struct Hosted {
    cluster: Cluster,
    host: Host<KvService>,
    /// What other threads have yet to do.
    loads: Vec<Load>,
}

fn host() -> Host<KvService> {
    Host::new(KvService::new(
        StateLog::new(AppliedState::new(0)),
        &KvConfig::default(),
        Arc::default(),
    ))
}

impl Hosted {
    fn new() -> Hosted {
        set_small_log_size(1_000);
        let mut hosted = Hosted { cluster: Cluster::led(), host: host(), loads: Vec::new() };
        hosted.lead();
        hosted
    }

    fn turn(&mut self) {
        for load in std::mem::take(&mut self.loads) {
            self.host.handle_loaded(load.run());
        }
        self.cluster.node(1).with(|partition, effects| {
            self.host.follow(partition, Now::default()).unwrap();
            self.host.propose(partition, Now::default(), effects).unwrap();
            self.loads.extend(std::iter::from_fn(|| self.host.poll_load(partition)));
        });
        self.cluster.quiesce();
    }

    /// Returns how many turns it took.
    fn lead(&mut self) -> usize {
        let leads = |_: &usize| (self.turn(), self.host.is_leading()).1;
        (1..1000).find(leads).expect("it begins")
    }

    fn restart(&mut self) -> usize {
        (self.host, self.loads) = (host(), Vec::new());
        self.cluster.node(1).crash();
        self.cluster.node(1).start();
        self.cluster.assign_leader(1);
        self.cluster.run(3);
        self.lead()
    }

    fn ask(&mut self, ask: impl Into<Ask>) -> Answer {
        let (reply, outcome) = Reply::channel();
        self.host.service_mut().handle(KvRequest { ask: ask.into(), reply }, Now::default());
        (0..10).find_map(|_| (self.turn(), outcome.try_recv().ok()).1).unwrap().into_answer()
    }

    /// Puts a hundred keys, and returns what is read of them.
    fn fill(&mut self) -> Answer {
        (0..100).for_each(|key| drop(self.ask(put(&format!("key/{key}"), 40, 0))));
        self.read()
    }

    fn read(&mut self) -> Answer {
        self.ask(RangeRequest::from(KeyRange::ALL))
    }

    fn dir(&mut self) -> CheckpointDir {
        CheckpointDir::of(self.cluster.partition(1).log())
    }
}

fn any_ask(random: &mut Random, revision: i64) -> Ask {
    let key = ["a", "a\0", "a\0\0", "a\x01", "ab", "b"][random.index(6)];
    let (id, past) = (random.index(4) as i64 - 1, (revision - random.index(20) as i64).max(1));
    let range =
        [KeyRange::ALL, KeyRange::prefixed(key.as_bytes()), KeyRange::new(&key.into(), &"".into())];
    let range = range[random.index(3)].clone();
    let put = PutRequest { prev_kv: true, ..put(key, random.index(4), id) };
    match random.index(20) {
        0 => DeleteRangeRequest { prev_kv: true, ..delete(key) }.into(),
        1 | 2 => LeaseGrantRequest { id, ttl: 600 }.into(),
        3 => LeaseRevokeRequest { id }.into(),
        4 => LeaseTimeToLiveRequest { id, keys: true }.into(),
        5 => LeaseLeasesRequest::default().into(),
        6 => ChangesRequest { from: past, range }.into(),
        7..10 => RangeRequest { revision: past, ..range.into() }.into(),
        10 => RangeRequest { sort_target: SortTarget::Value, limit: 2, ..range.into() }.into(),
        11 => PutRequest { value: Bytes::new(), ignore_value: true, ..put }.into(),
        12 => {
            let (key, value) = (put.key.clone(), put.value.clone());
            let compare =
                Compare { key, value, target: CompareTarget::Value, ..Compare::default() };
            let success = vec![put.into(), RangeRequest::from(range).into()];
            TxnRequest { compare: vec![compare], success, failure: Vec::new() }.into()
        }
        _ => put.into(),
    }
}

#[test]
fn checkpoints_and_crashes_do_not_change_responses() {
    each_seed(10, |seed| {
        let (mut hosted, mut plain, mut random) = (Hosted::new(), Leader::new(), Random::new(seed));
        for _ in 0..400 {
            if random.index(40) == 0 {
                hosted.restart();
            }
            let ask = any_ask(&mut random, plain.store().revision());
            let expected = plain.send(ask.clone());
            while plain.decide() {}
            assert_eq!(
                hosted.ask(ask.clone()),
                expected.try_recv().unwrap().into_answer(),
                "{ask:?}"
            );
        }
        let store = hosted.host.service().log().state();
        assert!(store.tree.saved_number().is_some() && store.tree.unsaved_size() < 10_000);
    });
}

#[test]
fn startup_replays_only_what_came_after_the_checkpoint() {
    let mut hosted = Hosted::new();
    let all = hosted.fill();
    assert_eq!((hosted.restart(), hosted.read()), (2, all.clone()));
    hosted.dir().clear();
    hosted.loads.clear();
    assert!(hosted.restart() > 5);
    assert_eq!(hosted.read(), all);
}

#[test]
fn corrupt_checkpoint_is_not_served_and_the_log_is_replayed() {
    let mut hosted = Hosted::new();
    let all = hosted.fill();
    let (dir, storage) = (hosted.dir(), hosted.cluster.node(1).storage.clone());
    let oldest = storage.list(&dir.path).unwrap().remove(0);
    storage.flip_bit(&dir.path.join(oldest.name), 20, 0).unwrap();
    assert!(hosted.read().into_result::<RangeResponse>().is_err());
    hosted.lead();
    assert_eq!(hosted.read(), all);
    (0..5).for_each(|_| hosted.turn());
    assert_eq!((hosted.restart(), hosted.read()), (2, all));
}

#[test]
fn without_space_for_a_checkpoint_all_stays_in_memory() {
    let mut hosted = Hosted::new();
    let (dir, storage) = (hosted.dir(), hosted.cluster.node(1).storage.clone());
    storage.create_file(&dir.path).unwrap();
    let all = hosted.fill();
    assert_eq!(all.clone().into_result::<RangeResponse>().unwrap().kvs.len(), 100);
    storage.remove_file(&dir.path).unwrap();
    for _ in 0..20 {
        hosted.cluster.node(1).with(|it, effects| hosted.host.keep_short(it, effects).unwrap());
        hosted.turn();
    }
    assert_eq!((hosted.restart(), hosted.read()), (2, all));
}

#[test]
fn without_space_for_a_checkpoint_a_long_replay_waits() {
    let mut hosted = Hosted::new();
    let all = (0..5).map(|_| hosted.fill()).last().unwrap();
    let (dir, storage) = (hosted.dir(), hosted.cluster.node(1).storage.clone());
    (hosted.host, hosted.loads) = (host(), Vec::new());
    dir.clear();
    // The first load would remove it.
    (0..2).for_each(|_| hosted.turn());
    storage.create_file(&dir.path).unwrap();
    (0..200).for_each(|_| hosted.turn());
    assert!(!hosted.host.is_leading());
    assert!(hosted.host.service().log().state().tree.unsaved_size() < 30_000);
    storage.remove_file(&dir.path).unwrap();
    for _ in 0..20 {
        hosted.cluster.node(1).with(|it, effects| hosted.host.keep_short(it, effects).unwrap());
    }
    hosted.lead();
    assert_eq!(hosted.read(), all);
}

#[test]
fn values_that_were_written_in_another_order_cost_one_read_of_each_batch() {
    let mut hosted = Hosted::new();
    for batch in 0..20 {
        let puts = (0..10).map(|key| put(&format!("{key}/{batch:02}"), 40, 0).into());
        hosted.ask(TxnRequest { success: puts.collect(), ..TxnRequest::default() });
    }
    let (store, all) = (hosted.host.service().log().state(), KeyRange::ALL.into());
    let read = |effort| range(store, &all, &mut Effort::new(effort)).map(|it| it.kvs.len());
    assert_eq!(read(200), Err(Error::TOO_MANY_KEYS), "the values are in the log alone");
    assert_eq!(read(200 + 20 * 20), Ok(200));
}

#[test]
fn log_is_due_for_compaction_once_half_of_it_is_obsolete() {
    let mut hosted = Hosted::new();
    for expected in [true, false] {
        (0..10).for_each(|key| drop(hosted.ask(put(&key.to_string(), 500, 0))));
        assert_eq!(hosted.host.is_mostly_live(hosted.cluster.partition(1)), expected);
    }
}

#[test]
fn checkpoint_is_invalid_for_another_log_or_one_compacted_beyond_it() {
    let mut hosted = Hosted::new();
    hosted.fill();
    let log = hosted.cluster.partition(1).view().log();
    let prefix = Prefix::of(log, 50).unwrap();
    assert!(prefix.fits(log, 50) && !prefix.fits(log, 51));
    assert!(!Prefix { epoch: prefix.epoch + 1, ..prefix }.fits(log, 0));
    assert!(!Prefix { end: log.end() + 1, ..prefix }.fits(log, 0));
}

#[test]
fn cold_store_handles_requests_and_timers_without_a_read_on_the_shard() {
    let mut hosted = Hosted::new();
    hosted.ask(LeaseGrantRequest { id: 1, ttl: 600 });
    hosted.fill();
    (0..3).for_each(|_| hosted.turn());
    hosted.restart();
    let storage = hosted.cluster.node(1).storage.clone();
    storage.set_resident(false);
    hosted.cluster.node(1).with(|it, effects| hosted.host.keep_short(it, effects).unwrap());
    (0..2).for_each(|_| hosted.turn());

    let operations = storage.operation_count();
    hosted.host.service_mut().handle_tick(Now::default());
    let lease = LeaseTimeToLiveRequest { id: 1, keys: false }.into();
    let outcomes = [put("key/1", 40, 0).into(), RangeRequest::from(KeyRange::ALL).into(), lease]
        .map(|ask| {
            let (reply, outcome) = Reply::channel();
            hosted.host.service_mut().handle(KvRequest { ask, reply }, Now::default());
            outcome
        });
    hosted
        .cluster
        .node(1)
        .with(|it, effects| hosted.host.propose(it, Now::default(), effects).unwrap());
    assert_eq!(storage.operation_count(), operations, "the shard has read nothing");
    (0..5).for_each(|_| hosted.turn());
    let answers = outcomes.map(|it| it.try_recv().unwrap().into_answer());
    assert!(
        matches!(
            answers,
            [Answer::Put(_), Answer::Range(_), Answer::Lease(LeaseResponse { ttl: 600, .. })]
        ),
        "{answers:?}"
    );
}
