//! A member of a share group. It accepts, releases, rejects and renews records. Until the faults
//! end it also crashes, stalls, forgets records, and acknowledges late or twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError};

use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_queues::queues::Worker::Member;
use synod_queues::queues::{
    Ack, AckKind, Acquired, Action, Fetch, FetchLimits, Fetched, QueueError, QueueRequest,
};
use synod_wire::batch::Record;

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::{Checked, Violation};
use crate::cluster::process::Input;
use crate::invariants::s26_queues::{Exchange, Ledger, Log, Rules};
use crate::world::{Event, World};

/// The longest wait of a fetch for records.
const MAX_WAIT: Micros = 80 * MS;

/// After this time without a response, a worker continues as a new member.
const TIMEOUT: Micros = SECOND;

/// One in so many values cannot be processed by any worker of a group with dead letters.
const POISON: u8 = 41;

/// The acquired offsets. One without a record has been compacted.
type Jobs = BTreeMap<u64, Option<Record>>;

#[derive(Debug)]
enum Doing {
    Nothing,
    Fetching(Arc<Fetch>, Receiver<Fetched>),
    Working(Jobs),
    /// The jobs remain after a renewal.
    Acknowledging(Vec<Ack>, Jobs, Receiver<Result<(), QueueError>>),
}

/// A worker stays with its broker until a request fails, even if that broker is deposed.
#[derive(Clone, Debug)]
struct Session {
    member: Arc<str>,
    broker: usize,
    pid: Option<u64>,
    is_new: bool,
}

#[derive(Debug)]
pub(super) struct Worker {
    group: usize,
    key: PartitionKey,
    session: Option<Session>,
    doing: Doing,
    /// When the last request was sent, and the round in which its broker led then.
    sent: (Micros, Option<u32>),
    /// Set by a script: it rejects every record.
    pub(super) rejects_all: bool,
}

impl Worker {
    pub(super) fn new(group: usize, key: PartitionKey) -> Worker {
        Worker {
            group,
            key,
            session: None,
            doing: Doing::Nothing,
            sent: (0, None),
            rejects_all: false,
        }
    }

    /// The same worker, as if it had fetched from this process before.
    pub(super) fn with_session(self, broker: usize, pid: Option<u64>) -> Worker {
        let session = Session { member: "earlier member".into(), broker, pid, is_new: false };
        Worker { session: Some(session), ..self }
    }
}

impl World {
    /// A worker looks for its response, and sends the next request.
    pub(crate) fn run_worker(&mut self, index: usize) -> Checked {
        let doing = std::mem::replace(&mut self.queues.workers[index].doing, Doing::Nothing);
        let next = match self.queues.workers[index].session.clone() {
            Some(session) => self.advance(index, &session, doing)?,
            None => self.open_session(index),
        };
        let lock = self.queues.groups[self.queues.workers[index].group].lock;
        let longest = match next {
            Doing::Working(_) if self.misbehaves(4) => 2 * lock,
            // Its next fetch may reach a leader that was deposed meanwhile.
            Doing::Nothing if self.misbehaves(1) => 3 * SECOND,
            Doing::Nothing => 20 * MS,
            _ => 8 * MS,
        };
        self.queues.workers[index].doing = next;
        self.agenda.add(self.now + self.queues.random.range(MS, longest), Event::Work(index));
        Ok(())
    }

    pub(super) fn misbehaves(&mut self, percent: u64) -> bool {
        self.healed_at.is_none() && self.queues.random.chance(percent)
    }

    fn open_session(&mut self, index: usize) -> Doing {
        // A broker that does not know the group's configs yet would start at the end of the log.
        let broker = self.leader(self.queues.workers[index].key).filter(|broker| {
            let process = self.machines[*broker].process.as_ref();
            process.is_some_and(|it| self.queues.are_configured(&it.image()))
        });
        self.queues.member_count += 1;
        let member = format!("member {}", self.queues.member_count).into();
        self.queues.workers[index].session =
            broker.map(|broker| Session { member, broker, pid: self.pid(broker), is_new: true });
        Doing::Nothing
    }

    fn advance(
        &mut self,
        index: usize,
        session: &Session,
        doing: Doing,
    ) -> Result<Doing, Violation> {
        let waited = self.now - self.queues.workers[index].sent.0;
        let timeout = TIMEOUT * self.queues.slowness;
        Ok(match doing {
            Doing::Nothing => self.fetch_jobs(index, session),
            Doing::Fetching(fetch, response) => match response.try_recv().map(|mut it| it.pop()) {
                Err(TryRecvError::Empty) if waited < timeout => {
                    // The server does this, and a paused one does not.
                    if waited > MAX_WAIT && self.machines[session.broker].paused_until <= self.now {
                        fetch.close();
                    }
                    Doing::Fetching(fetch, response)
                }
                Ok(None) if self.round(index, session).is_some() => Doing::Nothing,
                Ok(Some((_, Ok(acquired)))) => self.receive(index, session, acquired)?,
                _ => {
                    fetch.close();
                    self.close_session(index, session)
                }
            },
            Doing::Working(jobs) => self.process_jobs(index, session, jobs),
            Doing::Acknowledging(acks, jobs, response) => match response.try_recv() {
                Err(TryRecvError::Empty) if waited < timeout => {
                    Doing::Acknowledging(acks, jobs, response)
                }
                Ok(result @ (Ok(()) | Err(QueueError::InvalidRecordState))) => {
                    let exchange = self.exchange(index, session);
                    self.trace.say(self.now, format_args!("{exchange:?}: {result:?}"));
                    let (ledger, rules) = self.ledger(index);
                    ledger.responded(rules, &exchange, &acks, result.is_ok())?;
                    match jobs.is_empty() {
                        false => Doing::Working(jobs),
                        true if self.misbehaves(10) => self.acknowledge(index, session, acks, jobs),
                        true => Doing::Nothing,
                    }
                }
                _ => self.close_session(index, session),
            },
        })
    }

    fn fetch_jobs(&mut self, index: usize, session: &Session) -> Doing {
        let random = &mut self.queues.random;
        let limits = FetchLimits {
            max_records: random.pick(&[1, 4, 500]),
            max_bytes: random.pick(&[100, 1 << 20]),
            min_bytes: 1,
            is_exact: random.chance(50),
            may_wait: random.chance(80),
        };
        let (reply, response) = Reply::channel();
        let fetch = Fetch::new(
            Member(session.member.clone()),
            limits,
            &[self.queues.workers[index].key],
            reply,
        );
        self.request(
            index,
            session,
            Action::Acquire { fetch: fetch.clone(), is_new: session.is_new },
        );
        self.queues.workers[index].session = Some(Session { is_new: false, ..session.clone() });
        Doing::Fetching(fetch, response)
    }

    fn receive(
        &mut self,
        index: usize,
        session: &Session,
        it: Acquired,
    ) -> Result<Doing, Violation> {
        let exchange = self.exchange(index, session);
        self.trace.say(self.now, format_args!("{exchange:?} acquires {:?}", it.ranges));
        let mut records = Log::parse(it.batches, Vec::new())?.records;
        let mut jobs = Jobs::new();
        for offset in it.ranges.into_iter().flat_map(|it| it.offsets) {
            self.trace.note(offset);
            let record = records.remove(&offset);
            let (ledger, rules) = self.ledger(index);
            ledger.delivered(rules, &exchange, offset, record.as_ref())?;
            jobs.insert(offset, record);
        }
        self.check_in_flight(self.queues.workers[index].group)?;
        Ok(Doing::Working(jobs))
    }

    fn process_jobs(&mut self, index: usize, session: &Session, jobs: Jobs) -> Doing {
        let has_dead_letters = self.ledger(index).1.has_dead_letters;
        let is_poison = |job: &Record| {
            let last = job.value.as_ref().and_then(|it| it.last());
            has_dead_letters && last.is_some_and(|it| it % POISON == 0)
        };
        if self.misbehaves(if jobs.values().flatten().any(is_poison) { 40 } else { 2 }) {
            return self.close_session(index, session);
        }
        let (mut acks, mut renewed) = (Vec::<Ack>::new(), Jobs::new());
        let renews = self.queues.random.chance(10);
        for (offset, job) in jobs {
            let kind = match (&job, self.queues.random.below(20)) {
                _ if self.misbehaves(2) => continue,
                (None, _) => AckKind::Gap,
                _ if self.queues.workers[index].rejects_all => AckKind::Reject,
                (_, 0..15) if renews => AckKind::Renew,
                (Some(job), _) if is_poison(job) => AckKind::Release,
                (_, 0 | 1) => AckKind::Release,
                (_, 2) => AckKind::Reject,
                _ => AckKind::Accept,
            };
            if kind == AckKind::Renew {
                renewed.insert(offset, job);
            }
            match acks.last_mut().filter(|it| it.kind == kind && it.offsets.end == offset) {
                Some(last) => last.offsets.end += 1,
                None => acks.push(Ack { offsets: offset..offset + 1, kind }),
            }
        }
        self.acknowledge(index, session, acks, renewed)
    }

    fn acknowledge(
        &mut self,
        index: usize,
        session: &Session,
        acks: Vec<Ack>,
        jobs: Jobs,
    ) -> Doing {
        self.trace.say(self.now, format_args!("{} acknowledges {acks:?}", session.member));
        let (member, (reply, response)) = (session.member.clone(), Reply::channel());
        self.ledger(index).0.sent(&member, &acks);
        self.request(index, session, Action::acknowledge(member, acks.clone(), reply));
        Doing::Acknowledging(acks, jobs, response)
    }

    /// The broker may not notice that the worker is gone. Its locks then have to expire.
    fn close_session(&mut self, index: usize, session: &Session) -> Doing {
        if !self.misbehaves(50) {
            self.trace.say(self.now, format_args!("{} closes its session", session.member));
            self.ledger(index).0.closed(&session.member);
            let (member, is_clean) = (session.member.clone(), self.queues.random.chance(30));
            self.request(index, session, Action::Release { member, is_clean });
        }
        self.queues.workers[index].session = None;
        Doing::Nothing
    }

    fn request(&mut self, index: usize, session: &Session, action: Action) {
        self.queues.workers[index].sent = (self.now, self.round(index, session));
        let Worker { group, key, .. } = self.queues.workers[index];
        let request = QueueRequest { key, group: self.queues.groups[group].group.clone(), action };
        let longest = if self.misbehaves(2) { 400 * MS } else { 2 * MS };
        let at = self.now + self.queues.random.range(100, longest);
        let input = Input::Serve(key, Box::new(request));
        self.agenda.add(at, Event::Input { broker: session.broker, pid: session.pid, input });
    }

    /// The round in which the worker's broker believes that it leads.
    fn round(&self, index: usize, session: &Session) -> Option<u32> {
        let process = self.machines[session.broker].process.as_ref();
        let process = process.filter(|it| Some(it.pid) == session.pid)?;
        process.replica(self.queues.workers[index].key)?.view().leading_round()
    }

    fn exchange(&self, index: usize, session: &Session) -> Exchange {
        let (sent_at, round) = self.queues.workers[index].sent;
        let round = round.filter(|_| round == self.round(index, session));
        Exchange { member: session.member.clone(), sent_at, seen_at: self.now, round }
    }

    fn ledger(&mut self, index: usize) -> (&mut Ledger, &Rules) {
        let Worker { group, key, .. } = self.queues.workers[index];
        (self.invariants.queues.entry((group, key)).or_default(), &self.queues.groups[group])
    }
}
