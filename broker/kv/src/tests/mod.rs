//! Test harness: the KV service on a single-replica log. Tests control time and decisions.

mod batches;
mod checkpoints;
mod leases;
mod pages;
mod restore;
mod space;
mod watches;

use std::sync::{Arc, mpsc};

use bytes::Bytes;
use synod_cluster::config::KvConfig;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{AppliedState, EncodedRecord, Now, Service, StateLog};
use synod_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, Done, LeaseGrantRequest, LeaseResponse, PutRequest,
    PutResponse,
};
use synod_etcd::{Error, KeyRange};
use synod_replica::host::TopicService;

use super::{Answer, Ask, KvRequest, KvService, Outcome, Store};

struct Leader {
    service: KvService,
    now: Now,
    decided: Vec<EncodedRecord>,
}

impl Leader {
    fn new() -> Leader {
        Leader::with(&KvConfig::default())
    }

    fn with(config: &KvConfig) -> Leader {
        let service = KvService::new(StateLog::new(AppliedState::new(0)), config, Arc::default());
        let mut leader = Leader { service, now: Now::default(), decided: Vec::new() };
        leader.next_round();
        leader
    }

    fn store(&self) -> &Store {
        self.service.log().state()
    }

    fn next_round(&mut self) {
        self.service.log_mut().handle_lost_leadership();
        self.service.end();
        self.service.log_mut().handle_leading();
        self.service.begin(1, self.now);
    }

    /// Decides one proposal; false if there is none.
    fn decide(&mut self) -> bool {
        let proposal = self.service.poll_proposal();
        self.service.log_mut().reads_mut().confirm_now();
        let Some(proposal) = proposal else { return self.service.handle_answered() };
        self.service.handle_decided(proposal.base_offset, &proposal.records).unwrap();
        self.decided.extend_from_slice(&proposal.records);
        true
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now.mono_ms += 1000;
            self.service.handle_maintenance(self.now);
            self.service.handle_tick(self.now);
            while self.decide() {}
        }
    }

    fn send(&mut self, ask: impl Into<Ask>) -> mpsc::Receiver<Outcome> {
        let (reply, outcome) = Reply::channel();
        self.service.handle(KvRequest { ask: ask.into(), reply }, self.now);
        outcome
    }

    fn ask<R>(&mut self, ask: impl Into<Ask>) -> Result<R, Error>
    where
        Option<R>: From<Answer>,
    {
        let outcome = self.send(ask);
        while self.decide() {}
        outcome.try_recv().unwrap().into_answer().into_result()
    }

    fn put(&mut self, key: &str, value_size: usize, lease: i64) -> Result<(), Error> {
        self.ask::<PutResponse>(put(key, value_size, lease)).map(drop)
    }

    fn grant(&mut self, id: i64, ttl: i64) {
        self.ask::<LeaseResponse>(LeaseGrantRequest { id, ttl }).unwrap();
    }

    fn compact(&mut self, revision: i64) {
        self.ask::<Done>(CompactionRequest { revision }).unwrap();
    }
}

fn put(key: &str, value_size: usize, lease: i64) -> PutRequest {
    let (key, value) = (Bytes::from(key.to_owned()), vec![b'v'; value_size].into());
    PutRequest { key, value, lease, ..PutRequest::default() }
}

fn delete(prefix: &str) -> DeleteRangeRequest {
    let KeyRange { key, end } = KeyRange::prefixed(prefix.as_bytes());
    DeleteRangeRequest { key, range_end: end, prev_kv: false }
}
