//! The transaction coordinator of one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::config::TransactionConfig;
use synod_cluster::metadata::internal_topics::{TRANSACTIONS_TOPIC, coordinator_key};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Request, Service, StateLog, Unserved};
use synod_replica::calls::Port;
use synod_replica::host::TopicService;
use synod_replica::memory::Budgets;
use synod_wire::Str;

use super::error::TransactionError;
use super::expiry::Expiry;
use super::marker_sender::MarkerSender;
use super::marking::{Marking, check_adding};
use super::memory::TransactionMemory;
use super::record::TransactionRecord;
use super::request::{End, Ended, Next, TransactionRequest};
use super::rules::{self, Step};
use super::state::{Outcome, Phase, Producer, Transaction, TransactionsState};
use crate::groups::{OFFSETS_TOPIC, TopicPartition};

/// How long whoever begins too early waits for the last transaction to be over.
pub(super) const EARLY_MS: u64 = 1000;

/// Is shown each transaction whose markers begin to be sent. The sender keeps its reference until
/// all partitions have theirs.
#[cfg(any(test, feature = "simulator"))]
struct Observer(Box<dyn Fn(Arc<Ended>) + Send>);

#[cfg(any(test, feature = "simulator"))]
impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Observer")
    }
}

/// The partitions of an ended transaction that have no marker yet.
#[derive(Debug)]
struct Unmarked {
    number: u64,
    producer: Producer,
    partitions: BTreeSet<TopicPartition>,
}

/// The client connections that a transactional id has used.
#[derive(Clone, Copy, Debug)]
struct Connections {
    newest: u64,
    /// The connection of the last request, if that request was an EndTxn.
    last_end: Option<u64>,
}

/// Coordinates transactions. It is made for one leadership of its log and given up with it; its
/// owner is a [`Host`](synod_replica::host::Host).
#[derive(Debug)]
pub struct Coordinator {
    log: StateLog<TransactionsState>,
    config: Arc<TransactionConfig>,
    /// `None` until it is connected.
    markers: Option<MarkerSender>,
    #[cfg(any(test, feature = "simulator"))]
    observer: Option<Observer>,
    round: u32,
    now: Now,
    /// Open transactions with their deadlines in monotonic time, so that no jump of the wall clock
    /// aborts any while this coordinator lasts.
    open: BTreeMap<Str, u64>,
    /// Transactions whose outcome is decided, and not yet that all partitions know.
    ended: BTreeMap<Str, Unmarked>,
    /// How many there were in this round.
    ended_count: u64,
    expiry: Expiry,
    memory: Arc<TransactionMemory>,
    /// Who begins the next transaction while partitions are still told of the last one, and when
    /// that was: each is served as soon as they know.
    early: BTreeMap<Str, Vec<(u64, TransactionRequest)>>,
    connections: BTreeMap<Str, Connections>,
    /// Producers whose next transaction could not be opened yet, with the partitions it asked for.
    unopened: BTreeMap<Str, (Producer, BTreeSet<TopicPartition>)>,
    /// Open transactions that an earlier coordinator began.
    inherited: BTreeSet<Str>,
    /// Transactions that have added a group, whose coordinator has not verified them since.
    awaiting_offsets: BTreeSet<Str>,
}

impl Service for Coordinator {
    type State = TransactionsState;

    fn log(&self) -> &StateLog<TransactionsState> {
        &self.log
    }

    fn log_mut(&mut self) -> &mut StateLog<TransactionsState> {
        &mut self.log
    }

    /// Begins to serve: whoever coordinated before may have sent no marker, or not all.
    fn begin(&mut self, round: u32, now: Now) {
        (self.round, self.now) = (round, now);
        let all = self.log.state().iter();
        let is_forgotten = is_planted(PlantedBug::PreparedForgotten);
        let unfinished = |it: &Transaction| match it.phase {
            Phase::Ongoing => true,
            Phase::Prepared(_) => !is_forgotten,
            Phase::Empty | Phase::Complete(_) => false,
        };
        let all: Vec<_> =
            all.filter(|(_, it)| unfinished(it)).map(|(id, it)| (id.clone(), it.clone())).collect();
        for (id, transaction) in all {
            self.follow(&id, &transaction);
            // Only the wall clock knows how long it was open under earlier coordinators.
            if let Some(deadline_ms) = self.open.get_mut(&id) {
                let age_ms =
                    transaction.started_ms.map_or(0, |it| now.earliest_ms().saturating_sub(it));
                *deadline_ms = deadline_ms.saturating_sub(u64::try_from(age_ms).unwrap_or(0));
            }
        }
        self.inherited = self.open.keys().cloned().collect();
    }

    /// It is given up with its leadership, by [`TopicService::stop`].
    fn end(&mut self) {}

    fn handle_applied(&mut self, records: Option<&[TransactionRecord]>) {
        self.memory.charge(self.log.state());
        if !self.log.is_leading() {
            return;
        }
        for record in records.unwrap_or_default() {
            match record {
                TransactionRecord::Known { id, transaction } => self.follow(id, transaction),
                TransactionRecord::Forgotten { id } => {
                    assert!(!self.ended.contains_key(id), "an unfinished transaction stays");
                    self.connections.remove(id);
                    self.unopened.remove(id);
                    self.awaiting_offsets.remove(id);
                }
                TransactionRecord::Unknown => {}
            }
        }
    }
}

impl TopicService for Coordinator {
    type Request = TransactionRequest;

    fn connect(&mut self, port: Port) {
        self.markers = Some(MarkerSender::new(port));
    }

    fn step(&mut self, now: Now) {
        self.now = now;
        let marked = self.markers.as_mut().map(|markers| markers.step(now));
        marked.into_iter().flatten().for_each(|request| self.serve(request));
    }

    fn next_timer_ms(&self) -> Option<u64> {
        self.markers.as_ref()?.next_timer_ms()
    }

    fn handle(&mut self, request: TransactionRequest, now: Now) {
        self.now = now;
        let request = match request {
            TransactionRequest::Add(id, who, partitions, connection, reply) => {
                if let Err(error) = self.may_add(&id, &partitions) {
                    return reply.send(Err(error));
                }
                TransactionRequest::Add(id, who, partitions, connection, reply)
            }
            other => other,
        };
        match &request {
            TransactionRequest::Init(id, ..) | TransactionRequest::Add(id, ..)
                if self.ended.contains_key(id) && !is_planted(PlantedBug::NextBeforeMarkers) =>
            {
                self.early.entry(id.clone()).or_default().push((now.mono_ms, request));
            }
            _ => self.serve(request),
        }
    }

    fn handle_tick(&mut self, now: Now) {
        self.now = now;
        let is_late = |(since_ms, _): &mut (u64, _)| now.mono_ms >= *since_ms + EARLY_MS;
        let late = self.early.values_mut().flat_map(|early| early.extract_if(.., is_late));
        for (_, request) in late.collect::<Vec<_>>() {
            // It is told to come again.
            self.serve(request);
        }
        self.early.retain(|_, early| !early.is_empty());
    }

    /// Aborts what is open for too long, tries again what the log would not take, and forgets ids
    /// that nobody uses.
    fn handle_maintenance(&mut self, now: Now) {
        self.now = now;
        let open = self.open.iter().filter(|(_, deadline_ms)| now.mono_ms >= **deadline_ms);
        let open =
            open.filter_map(|(id, _)| Some((id.clone(), self.log.state().get(id)?.producer)));
        for (id, who) in open.collect::<Vec<_>>() {
            let ignored = Reply::new(drop);
            self.decide(id, ignored, move |known| rules::expire(known, who, now.wall_ms));
        }
        let marked = self.ended.iter().filter(|(_, unmarked)| unmarked.partitions.is_empty());
        let marked: Vec<_> = marked.map(|(id, it)| (id.clone(), it.producer)).collect();
        marked.into_iter().for_each(|(id, who)| self.complete(id, who));
        // The log may have rejected records that were charged for.
        self.memory.charge(self.log.state());
        self.expiry.step(&mut self.log, self.config.id_expiration, now);
    }

    /// Whoever waits for the log is answered by the log.
    fn stop(self, reason: Unserved) {
        let early = self.early.into_values().flatten();
        early.for_each(|(_, request)| Box::new(request).refuse(reason));
    }
}

impl Coordinator {
    /// A coordinator of a log. It does not begin yet.
    #[must_use]
    pub fn new(log: StateLog<TransactionsState>, config: Arc<TransactionConfig>) -> Self {
        Self {
            log,
            config,
            markers: None,
            #[cfg(any(test, feature = "simulator"))]
            observer: None,
            round: 0,
            now: Now::default(),
            open: BTreeMap::new(),
            ended: BTreeMap::new(),
            ended_count: 0,
            expiry: Expiry::default(),
            memory: Arc::new(TransactionMemory::new(&Budgets::default())),
            early: BTreeMap::new(),
            connections: BTreeMap::new(),
            unopened: BTreeMap::new(),
            inherited: BTreeSet::new(),
            awaiting_offsets: BTreeSet::new(),
        }
    }

    /// Shares the broker's memory budgets instead of having its own.
    #[must_use]
    pub fn with_budgets(self, budgets: &Budgets) -> Self {
        Self { memory: Arc::new(TransactionMemory::new(budgets)), ..self }
    }

    #[cfg(any(test, feature = "simulator"))]
    #[must_use]
    pub fn with_observer(self, observe: impl Fn(Arc<Ended>) + Send + 'static) -> Self {
        Self { observer: Some(Observer(Box::new(observe))), ..self }
    }

    fn may_add(
        &self,
        id: &str,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), TransactionError> {
        let Some(markers) = &self.markers else { return Ok(()) };
        let image = markers.calls().image();
        let log = coordinator_key(&image, TRANSACTIONS_TOPIC, id);
        check_adding(&image, (log.ok_or(TransactionError::NotCoordinator)?, self.round), partitions)
    }

    fn serve(&mut self, request: TransactionRequest) {
        let now_ms = self.now.wall_ms;
        match request {
            TransactionRequest::Init(id, init, reply) => {
                let longest = self.config.max_timeout.as_millis();
                if !u128::try_from(init.timeout_ms).is_ok_and(|ms| ms > 0 && ms <= longest) {
                    return reply.send(Err(TransactionError::InvalidTimeout));
                }
                self.decide(id, reply, move |known| rules::init(known, &init, now_ms));
            }
            TransactionRequest::Add(id, who, partitions, connection, reply) => {
                self.note_connection(&id, connection, false);
                if has_offsets(&partitions) && self.log.state().get(&id).is_some() {
                    self.awaiting_offsets.insert(id.clone());
                }
                match self.ended.contains_key(&id) {
                    true => self.unopened.insert(id.clone(), (who, partitions.clone())),
                    false => self.unopened.remove(&id),
                };
                let last_marker = self.last_marker();
                self.decide(id, reply, move |known| {
                    let (next, answer) = rules::add(known, who, &partitions, now_ms);
                    (next, answer.map(|()| last_marker))
                });
            }
            TransactionRequest::Verify(id, who, partitions, reply) => {
                if has_offsets(&partitions) {
                    self.awaiting_offsets.remove(&id);
                }
                // No earlier transaction can end any more once this one is open.
                let last_marker = self.last_marker();
                self.decide(id, reply, move |known| {
                    (None, rules::verify(known, who, &partitions).map(|()| last_marker))
                });
            }
            TransactionRequest::End(id, end, reply) => {
                if self.may_be_late(&id, &end) || !self.open_for_abort(&id, &end) {
                    return reply.send(Err(TransactionError::Concurrent));
                }
                if is_planted(PlantedBug::MarkerBeforeDecision)
                    && let (Some(next), _) =
                        rules::end(self.log.state().get(&id).map(|it| &**it), &end, now_ms)
                {
                    self.send_markers(&id, &next, end.outcome);
                }
                self.decide(id, reply, move |known| rules::end(known, &end, now_ms));
            }
            TransactionRequest::Abort(id, started_ms, reply) => {
                self.decide(id, reply, move |known| rules::abort(known, started_ms, now_ms));
            }
            TransactionRequest::Marked(id, number, partitions) => {
                self.handle_marked(&id, number, &partitions);
            }
            TransactionRequest::Describe(id, reply) => {
                let transaction = self.log.state().get(&id).cloned();
                self.log.read(|outcome| {
                    reply.send(outcome.map(|()| transaction).map_err(TransactionError::from));
                });
            }
            TransactionRequest::AwaitsOffsets(id, reply) => {
                reply.send(Ok(self.awaiting_offsets.contains(&id)));
            }
            TransactionRequest::List(reply) => reply.send(Ok(self.log.state().clone())),
        }
    }

    /// Opens a transaction that is aborted before it could be opened: the abort would otherwise
    /// contradict the outcome of the one before. False while that one's markers are missing.
    fn open_for_abort(&mut self, id: &Str, end: &End) -> bool {
        let is_abort = end.outcome == Outcome::Abort && end.next == Next::SameEpoch;
        let Some((who, partitions)) =
            self.unopened.get(id).filter(|it| is_abort && it.0 == end.who)
        else {
            return true;
        };
        let (who, partitions, reply) = (*who, partitions.clone(), Reply::new(drop));
        self.serve(TransactionRequest::Add(id.clone(), who, partitions, end.connection, reply));
        !self.ended.contains_key(id)
    }

    /// Notes the connection of a request. Returns what was known before it.
    fn note_connection(&mut self, id: &Str, connection: u64, is_end: bool) -> Option<Connections> {
        self.log.state().get(id)?;
        let newest = self.connections.get(id).map_or(connection, |it| connection.max(it.newest));
        let last_end = is_end.then_some(connection);
        self.connections.insert(id.clone(), Connections { newest, last_end })
    }

    /// Whether an EndTxn may be meant for the previous transaction, which had the same epoch. A
    /// client that still waits shows that by repeating it on the same connection. An
    /// AddPartitionsToTxn in front of it proves nothing: librdkafka pipelines the two.
    fn may_be_late(&mut self, id: &Str, end: &End) -> bool {
        match self.note_connection(id, end.connection, true) {
            _ if end.next != Next::SameEpoch || is_planted(PlantedBug::LateEndObeyed) => false,
            Some(before) if before.last_end == Some(end.connection) => false,
            Some(before) if before.newest > end.connection => true,
            // Only an earlier coordinator may know of a newer one.
            _ => self.inherited.contains(id),
        }
    }

    /// Has decided what `rule` makes of a transaction as it is when all before is decided, and
    /// answers then.
    fn decide<T: Send + 'static>(
        &mut self,
        id: Str,
        reply: Reply<Result<T, TransactionError>>,
        rule: impl FnOnce(Option<&Transaction>) -> Step<T> + Send + 'static,
    ) {
        let memory = self.memory.clone();
        let handler = move |state: &TransactionsState| {
            let (next, answer) = rule(state.get(&id).map(|known| &**known));
            if let Some(Err(error)) = next.as_ref().map(|next| memory.admit(state, &id, next)) {
                return (Vec::new(), Err(error));
            }
            let record = next.map(|transaction| {
                let transaction = Arc::new(transaction);
                TransactionRecord::Known { id, transaction }
            });
            (record.into_iter().collect(), answer)
        };
        self.log.submit(handler, |outcome| {
            reply.send(outcome.map_err(TransactionError::from).flatten());
        });
    }

    /// Goes on with a transaction that was just decided to stand so.
    fn follow(&mut self, id: &Str, transaction: &Transaction) {
        if transaction.phase == Phase::Ongoing {
            let timeout_ms = u64::try_from(transaction.timeout_ms).unwrap_or(0);
            self.open.entry(id.clone()).or_insert(self.now.mono_ms + timeout_ms);
        } else {
            self.open.remove(id);
            self.inherited.remove(id);
            self.awaiting_offsets.remove(id);
        }
        let Phase::Prepared(outcome) = transaction.phase else {
            self.ended.remove(id);
            let early = self.early.remove(id).unwrap_or_default();
            early.into_iter().for_each(|(_, request)| self.serve(request));
            return;
        };
        assert!(!self.ended.contains_key(id), "an outcome is decided once");
        let number = self.send_markers(id, transaction, outcome);
        let Transaction { producer, partitions, .. } = transaction.clone();
        self.ended.insert(id.clone(), Unmarked { number, producer, partitions });
        if transaction.partitions.is_empty() {
            self.complete(id.clone(), producer);
        }
    }

    /// Has the partitions of a transaction marked. Returns the number of the markers.
    fn send_markers(&mut self, id: &Str, transaction: &Transaction, outcome: Outcome) -> u64 {
        self.ended_count += 1;
        let Transaction { producer, partitions, .. } = transaction.clone();
        let (id, number, coordinator_round) = (id.clone(), self.last_marker(), self.round);
        if !partitions.is_empty() {
            let ended =
                Arc::new(Ended { id, number, producer, outcome, coordinator_round, partitions });
            #[cfg(any(test, feature = "simulator"))]
            if let Some(Observer(observe)) = &self.observer {
                observe(ended.clone());
            }
            if let Some(markers) = &mut self.markers {
                markers.add(Marking::new(ended, transaction.started_ms));
            }
        }
        number
    }

    /// The number of the markers that were sent last.
    fn last_marker(&self) -> u64 {
        u64::from(self.round) << 32 | self.ended_count
    }

    fn handle_marked(&mut self, id: &Str, number: u64, marked: &BTreeSet<TopicPartition>) {
        // News of an earlier transaction says nothing of this one.
        let Some(unmarked) = self.ended.get_mut(id).filter(|it| it.number == number) else {
            return;
        };
        let was_done = unmarked.partitions.is_empty();
        unmarked.partitions.retain(|partition| !marked.contains(partition));
        if is_planted(PlantedBug::MarkedByOne) {
            unmarked.partitions.clear();
        }
        if unmarked.partitions.is_empty() && !was_done {
            let who = unmarked.producer;
            self.complete(id.clone(), who);
        }
    }

    fn complete(&mut self, id: Str, who: Producer) {
        let now_ms = self.now.wall_ms;
        self.decide(id, Reply::new(drop), move |known| rules::complete(known, who, now_ms));
    }
}

fn has_offsets(partitions: &BTreeSet<TopicPartition>) -> bool {
    partitions.iter().any(|partition| &*partition.topic == OFFSETS_TOPIC)
}
