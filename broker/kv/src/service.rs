//! The service on the store's leader: handles requests, expires leases, sweeps compacted history.

use std::sync::{Arc, mpsc};

use arc_swap::ArcSwapOption;
use synod_cluster::config::KvConfig;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Service, StateLog, Unserved};
use synod_etcd::Error;
use synod_etcd::messages::{Quota, QuotaRequest, QuotaResponse, StatusResponse};
use synod_replica::host::TopicService;

use super::ask::{Answer, Ask, KvRequest, Outcome, Written};
use super::changes::{ChangesRequest, changes};
use super::check::check;
use super::effort::Effort;
use super::expiry::Expiry;
use super::keys::Garbage;
use super::limits::{POLL_MS, TXN_READ_KEYS};
use super::range::range;
use super::record::{Place, Record, Restore};
use super::txn::Draft;
use super::{Store, leases, pages, restore, snapshot, space};

/// Serves the store while its replica leads.
#[derive(Debug)]
pub struct KvService {
    log: StateLog<Store>,
    store_size: u64,
    history_size: u64,
    shown: Arc<ArcSwapOption<Usage>>,
    /// The latest time that was handed in.
    now_ms: u64,
    expiry: Expiry,
    /// Questions for a revision that is still to come, and until when each waits.
    polls: Vec<(u64, ChangesRequest, Reply<Outcome>)>,
    /// Up to which revision history is being swept. It follows compaction by a second or two, so
    /// that a watch which keeps up loses nothing.
    swept: i64,
    /// What `swept` becomes at the next maintenance run.
    next_swept: i64,
    /// No garbage lies before this.
    first_garbage: Garbage,
    /// Versions that were decided since the last look for a chore.
    added: usize,
    /// The expiry and sweeping that is in progress. If it is decided, it reports the first garbage.
    chore: Option<mpsc::Receiver<Option<Garbage>>>,
}

/// What the store holds, for metrics.
#[derive(Debug)]
pub struct Usage {
    pub revision: i64,
    pub compacted: i64,
    pub key_count: usize,
    pub lease_count: usize,
    pub size: u64,
    pub max_size: u64,
    pub history_size: u64,
    pub quotas: Arc<Vec<Quota>>,
}

impl KvService {
    /// While it leads, it leaves its usage in `shown` at each maintenance run.
    pub fn new(log: StateLog<Store>, config: &KvConfig, shown: Arc<ArcSwapOption<Usage>>) -> Self {
        KvService {
            log,
            store_size: config.store_size.0,
            history_size: config.history_size.0,
            shown,
            now_ms: 0,
            expiry: Expiry::default(),
            polls: Vec::new(),
            swept: 0,
            next_swept: 0,
            first_garbage: Garbage::default(),
            added: 0,
            chore: None,
        }
    }

    /// Runs `write`, unless a restore begins while it waits.
    fn write(
        &mut self,
        reply: Reply<Outcome>,
        write: impl FnOnce(&Store) -> Written + Send + 'static,
    ) {
        self.submit(reply, |it| if it.is_restoring() { Err(Error::RESTORING) } else { write(it) });
    }

    fn submit(
        &mut self,
        reply: Reply<Outcome>,
        write: impl FnOnce(&Store) -> Written + Send + 'static,
    ) {
        self.log.submit(
            |store| store.vouch(write(store)).unwrap_or_else(|error| (Vec::new(), error.into())),
            |answer| reply.send(answer.map_or_else(Outcome::from, Outcome::Ready)),
        );
    }

    /// Makes the next revision, if `revise` changes anything.
    fn revise<R: Into<Answer>>(
        &mut self,
        reply: Reply<Outcome>,
        revise: impl FnOnce(&mut Draft<'_>) -> Result<R, Error> + Send + 'static,
    ) {
        let store_size = self.store_size;
        self.write(reply, move |store| {
            let mut draft = Draft::new(store, Effort::new(TXN_READ_KEYS));
            let response = revise(&mut draft)?;
            Ok((draft.finish(store_size)?, response.into()))
        });
    }

    /// Reads what is decided, and answers when a quorum has confirmed that this is all.
    fn read<R: Into<Answer>>(
        &mut self,
        reply: Reply<Outcome>,
        read: impl Fn(&Store, Effort) -> Result<R, Error> + Send + 'static,
    ) {
        let outcome = self.look(read);
        if is_planted(PlantedBug::ReadUnconfirmed) {
            return reply.send(outcome);
        }
        self.log.read(|confirmed| reply.send(confirmed.map_or_else(Outcome::from, |()| outcome)));
    }

    /// Reads what is decided.
    fn look<R: Into<Answer>>(
        &self,
        read: impl Fn(&Store, Effort) -> Result<R, Error> + Send + 'static,
    ) -> Outcome {
        let answer = |result: Result<R, Error>| result.map_or_else(Answer::from, Into::into);
        let read = move |store: &Store, effort| store.vouch(read(store, effort));
        let store = self.log.state();
        let brief = if store.tree.is_cold() {
            Err(Error::TOO_MANY_KEYS)
        } else {
            read(store, Effort::brief())
        };
        match brief {
            Err(error) if error == Error::TOO_MANY_KEYS => {
                let store = store.clone();
                Outcome::Long(Box::new(move || answer(read(&store, Effort::long()))))
            }
            result => Outcome::Ready(answer(result)),
        }
    }

    /// Events are facts, whoever leads. That there are none needs a quorum's word.
    fn tell_changes(&mut self, request: ChangesRequest, reply: Reply<Outcome>) {
        let has_news = (1..=self.log.state().revision()).contains(&request.from);
        let swept = self.swept;
        let read = move |store: &Store, mut effort| changes(store, &request, swept, &mut effort);
        if has_news { reply.send(self.look(read)) } else { self.read(reply, read) }
    }

    fn answer_polls(&mut self) {
        let (revision, now_ms) = (self.log.state().revision(), self.now_ms);
        let due =
            self.polls.extract_if(.., |(until, it, _)| it.from <= revision || *until <= now_ms);
        for (_, request, reply) in due.collect::<Vec<_>>() {
            self.tell_changes(request, reply);
        }
    }

    fn begin_chore(&mut self) {
        if self.chore.is_some() {
            return;
        }
        let (due, swept) = (self.expiry.poll_due(self.now_ms), self.swept);
        let added = std::mem::take(&mut self.added);
        let first = self.first_garbage;
        if first.0 <= swept || !due.is_empty() {
            let (reply, decided) = Reply::channel();
            self.chore = Some(decided);
            let chore = move |store: &Store| {
                let to_come = (store.revision() + 1, Place::default());
                let first =
                    store.garbage_from(first).next().map_or(to_come, |it| it.0.min(to_come));
                let removals = space::sweep(store, first, swept, added);
                ([leases::expire(store, &due), removals].concat(), first)
            };
            self.tidy(chore, |first| reply.send(first));
        }
    }

    /// Writes records that no client has requested. `done` gets the result if they are decided.
    fn tidy<R: Send + 'static>(
        &mut self,
        write: impl FnOnce(&Store) -> (Vec<Record>, R) + Send + 'static,
        done: impl FnOnce(Option<R>) + Send + 'static,
    ) {
        self.log.submit(
            |store| {
                let written =
                    if store.is_restoring() { Err(Error::RESTORING) } else { Ok(write(store)) };
                store.vouch(written).map_or((Vec::new(), None), |(records, it)| (records, Some(it)))
            },
            |outcome| done(outcome.ok().flatten()),
        );
    }

    /// Starts the timers of all leases, and ends the watches of compacted revisions at once.
    fn take_over(&mut self) {
        let store = self.log.state();
        self.expiry = Expiry::new(self.now_ms);
        (self.swept, self.next_swept) = (store.totals.compacted, store.totals.compacted);
    }

    fn handle_restore(&mut self, restore: &Restore) {
        self.take_over();
        let Store { totals, .. } = self.log.state();
        if restore.is_finished {
            let (keys, revision) = (totals.key_count, totals.last_revision);
            tracing::info!(keys, revision, "restored the KV store from a snapshot");
        } else if restore.is_cleared {
            tracing::warn!("cleared the KV store; it rejects requests until the restore finishes");
        }
    }

    fn show_usage(&self) {
        let store = self.log.state();
        let usage = Usage {
            revision: store.revision(),
            compacted: store.totals.compacted,
            key_count: store.totals.key_count as usize,
            lease_count: store.totals.lease_count as usize,
            size: store.size(),
            max_size: self.store_size,
            history_size: store.totals.history_size,
            quotas: store.quotas.clone(),
        };
        let before = self.shown.swap(Some(Arc::new(usage))).map_or(0, |it| it.size);
        if (before..store.size()).contains(&(self.store_size / 5 * 4)) {
            tracing::warn!(
                size = store.size(),
                "the KV store uses more than 80% of kv.store_size; delete keys or raise the setting"
            );
        }
    }
}

impl Service for KvService {
    type State = Store;

    fn log(&self) -> &StateLog<Store> {
        &self.log
    }

    fn log_mut(&mut self) -> &mut StateLog<Store> {
        &mut self.log
    }

    fn begin(&mut self, _: u32, now: Now) {
        self.now_ms = now.mono_ms;
        self.first_garbage = Garbage::default();
        self.take_over();
    }

    fn end(&mut self) {
        (self.expiry, self.chore) = (Expiry::default(), None);
        self.polls.drain(..).for_each(|(.., reply)| reply.send(Error::NO_LEADER.into()));
        self.shown.store(None);
    }

    fn handle_applied(&mut self, records: Option<&[Record]>) {
        let Some(records) = records.filter(|_| self.log.is_leading()) else { return };
        for record in records {
            self.added += usize::from(matches!(record, Record::Version(_, Some(_))));
            match record {
                Record::Lease(id, lease) => {
                    self.expiry.handle_record(*id, lease.as_ref(), self.now_ms)
                }
                Record::Restore(restore) => self.handle_restore(restore),
                _ => {}
            }
        }
        self.answer_polls();
    }

    fn handle_answered(&mut self) -> bool {
        let Some(Ok(first)) = self.chore.as_ref().map(|it| it.try_recv()) else {
            return false;
        };
        self.chore = None;
        // What was refused waits for the next tick.
        if let Some(first) = first {
            self.first_garbage = first;
            self.begin_chore();
        }
        true
    }
}

impl TopicService for KvService {
    type Request = KvRequest;

    fn handle(&mut self, KvRequest { ask, reply }: KvRequest, now: Now) {
        if let Err(error) = check(&ask) {
            return reply.send(error.into());
        }
        self.now_ms = now.mono_ms;
        let (store, store_size) = (self.log.state(), self.store_size);
        match ask {
            Ask::Restore(it) => {
                self.submit(reply, move |store| restore::step(store, it, store_size, now.wall_ms));
            }
            Ask::Changes(it) if it.from > store.revision() => {
                self.polls.push((now.mono_ms + POLL_MS, it, reply));
            }
            Ask::Changes(it) => self.tell_changes(it, reply),
            _ if store.is_restoring() => reply.send(Error::RESTORING.into()),
            Ask::Range(it) if it.serializable => {
                reply.send(self.look(move |store, mut effort| range(store, &it, &mut effort)));
            }
            Ask::Range(it) => {
                self.read(reply, move |store, mut effort| range(store, &it, &mut effort))
            }
            Ask::Outline(it) => self.read(reply, move |store, mut effort| {
                pages::outline(store, &it.range, &mut effort)
            }),
            Ask::Page(it) => self
                .read(reply, move |store, mut effort| pages::page(store, &it.range, &mut effort)),
            Ask::Txn(it) if it.is_read_only() => {
                self.read(reply, move |store, effort| Draft::new(store, effort).txn(&it));
            }
            Ask::Txn(it) => self.revise(reply, move |draft| draft.txn(&it)),
            Ask::Put(it) => self.revise(reply, move |draft| draft.put(&it)),
            Ask::DeleteRange(it) => self.revise(reply, move |draft| draft.delete(&it)),
            Ask::Compact(it) => self.write(reply, move |store| space::compact(store, it.revision)),
            Ask::Grant(it) => self.write(reply, move |store| leases::grant(store, &it, store_size)),
            Ask::Revoke(it) => self.write(reply, move |store| leases::revoke(store, it.id)),
            Ask::KeepAlive(it) => {
                let left = self.expiry.renew(store, it.id, now.mono_ms);
                self.write(reply, move |store| leases::keep_alive(store, it.id, left));
            }
            Ask::TimeToLive(it) => {
                let left = self.expiry.left(store, it.id, now.mono_ms);
                self.read(reply, move |store, mut effort| {
                    leases::time_to_live(store, &it, left, &mut effort)
                });
            }
            Ask::Leases(_) => {
                self.read(reply, |store, mut effort| leases::list(store, &mut effort))
            }
            Ask::Snapshot(it) => {
                self.read(reply, move |store, mut effort| snapshot::part(store, &it, &mut effort))
            }
            Ask::Quota(QuotaRequest { set: Some(quota) }) => {
                self.write(reply, |store| space::set_quota(store, quota));
            }
            Ask::Quota(_) => self.read(reply, |store, _| {
                Ok(QuotaResponse { header: store.header(), quotas: store.quotas.to_vec() })
            }),
            Ask::Status(_) => self.read(reply, move |store, _| Ok(status(store, store_size))),
            Ask::Unknown => reply.send(Error::UNKNOWN_METHOD.into()),
        }
    }

    fn handle_tick(&mut self, now: Now) {
        self.now_ms = now.mono_ms;
        self.expiry.adopt(self.log.state());
        self.answer_polls();
        self.begin_chore();
    }

    fn handle_maintenance(&mut self, _: Now) {
        let (store, limit) = (self.log.state(), self.history_size);
        self.swept = std::mem::replace(&mut self.next_swept, store.totals.compacted);
        if store.totals.history_size > limit {
            let first = self.first_garbage;
            self.tidy(move |store| (space::compact_excess(store, first, limit), ()), drop);
        }
        self.show_usage();
    }

    fn stop(mut self, _: Unserved) {
        self.end();
    }
}

/// Nothing is 0: JSON would leave it out, and etcd's tools divide by sizes.
fn status(store: &Store, store_size: u64) -> StatusResponse {
    StatusResponse {
        header: store.header(),
        db_size: store.size().max(1) + store.totals.history_size,
        db_size_in_use: store.size().max(1),
        db_size_quota: store_size,
        raft_index: store.totals.end + 1,
        raft_applied_index: store.totals.end + 1,
        ..StatusResponse::default()
    }
}
