//! Transactions: producers that begin, write to several partitions, commit or abort, time out and
//! retry, or are replaced by another of the same transactional id.
//!
//! Requests can be delayed so long that they arrive during a later transaction.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::sync::mpsc::{self, TryRecvError};

use synod_log::batch::Batch;
use synod_log::key::PartitionKey;
use synod_wire::Str;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use crate::agenda::{MS, Micros, SECOND};
use crate::cluster::process::Input;
use crate::cluster::process::machine_of;
use crate::world::{Event, World, budget_share};
use synod_cluster::reply::Reply;
use synod_groups::groups::{TopicPartition, partition_of};
use synod_groups::transactions::{
    End, Ended, Init, Next, Outcome, Producer, TransactionError, TransactionRequest, Verification,
};
use synod_log::random::Random;
use synod_replica::partition::{
    Acks, AppendError, AppendItem, AppendOutcome, AppendReply, AppendRequest, Verified,
};

/// The topic that has the coordinators' logs.
pub(crate) const STATE_ID: [u8; 16] = *b"transaction logs";

/// The topic that is written in transactions.
pub(crate) const DATA_ID: [u8; 16] = *b"transacted topic";
pub(crate) const DATA_TOPIC: &str = "transacted";

/// Partitions of each of the two.
pub(crate) const PARTITIONS: u32 = 2;

const IDS: usize = 2;

/// After this time without an answer a client connects again and repeats its request.
const TIMEOUT: Micros = 300 * MS;

/// Whether a partition is a log of coordinators of transactions.
pub(crate) fn is_of_transactions(key: PartitionKey) -> bool {
    key.topic == STATE_ID
}

/// Whether a partition is written in transactions.
pub(crate) fn is_transacted(key: PartitionKey) -> bool {
    key.topic == DATA_ID
}

pub(crate) fn data_partition(partition: u32) -> TopicPartition {
    TopicPartition { topic: DATA_TOPIC.into(), partition: partition as i32 }
}

pub(crate) fn data_key(partition: u32) -> PartitionKey {
    PartitionKey { topic: DATA_ID, partition }
}

/// The log of a transactional id's coordinator.
pub(crate) fn state_key(id: &str) -> PartitionKey {
    PartitionKey { topic: STATE_ID, partition: partition_of(id, PARTITIONS) }
}

pub(crate) type Answer<T> = mpsc::Receiver<Result<T, TransactionError>>;

/// What a producer does, and what it waits for.
#[derive(Debug)]
enum Doing {
    Out,
    Beginning(Answer<Producer>),
    Adding(Answer<u64>),
    /// It is to write the next batch.
    Writing,
    Verifying(Answer<u64>, Verified),
    Written(mpsc::Receiver<Vec<AppendOutcome>>),
    Ending(Answer<Producer>, Outcome),
}

/// A producer with a transactional id. The one that takes over goes on in its place.
#[derive(Debug)]
struct Writer {
    id: Str,
    /// It gets a newer epoch with each transaction, as clients of `transaction.version` 2 do.
    has_own_epochs: bool,
    who: Option<Producer>,
    /// The transaction in hand; each has a number of its own in the run.
    number: u64,
    partitions: Vec<u32>,
    /// Batches that it has yet to write, by partition.
    left: Vec<u32>,
    sequences: [i32; PARTITIONS as usize],
    acked: u32,
    /// It gave up a batch that may come yet, and goes on with a new epoch.
    is_unsure: bool,
    connection: u64,
    doing: Doing,
    asked_at: Micros,
}

/// A batch whose client has given up while its leader waits for the coordinator's word.
#[derive(Debug)]
struct Forsaken {
    answer: Answer<u64>,
    item: AppendItem,
}

/// How a transaction ended, as its client was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) number: u64,
    pub(crate) outcome: Outcome,
    /// Batches that were acknowledged.
    pub(crate) acked: u32,
}

/// All producers and markers in flight.
#[derive(Debug)]
pub(crate) struct Transactions {
    writers: Vec<Writer>,
    forsaken: Vec<Forsaken>,
    /// Each is alive for as long as a coordinator sends its markers.
    pub(crate) marking: Vec<Weak<Ended>>,
    pub(crate) told: Vec<Told>,
    /// The ids and epochs with which producers began.
    pub(crate) begun: Vec<Producer>,
    /// The batches of each transaction whose client asked for a commit.
    pub(crate) to_commit: BTreeMap<u64, u32>,
    count: u64,
    next_id: i64,
    random: Random,
}

impl Transactions {
    pub(crate) fn new(seed: u64) -> Transactions {
        let writer = |index| Writer {
            id: format!("tx {index}").into(),
            has_own_epochs: index == 1,
            who: None,
            number: 0,
            partitions: Vec::new(),
            left: Vec::new(),
            sequences: [0; PARTITIONS as usize],
            acked: 0,
            is_unsure: false,
            connection: 0,
            doing: Doing::Out,
            asked_at: 0,
        };
        Transactions {
            writers: (0..IDS).map(writer).collect(),
            forsaken: Vec::new(),
            marking: Vec::new(),
            told: Vec::new(),
            begun: Vec::new(),
            to_commit: BTreeMap::new(),
            count: 0,
            next_id: 1 << 40,
            random: Random::of(seed, 11),
        }
    }

    /// Whether nobody has anything open any more, and all partitions know.
    pub(crate) fn are_done(&self) -> bool {
        let idle = self.writers.iter().all(|writer| matches!(writer.doing, Doing::Out));
        idle && self.marking.iter().all(|ended| ended.strong_count() == 0)
    }

    /// What producers and coordinators still do, for the report of a failed run.
    pub(crate) fn unfinished(&self) -> Vec<String> {
        let writers = self.writers.iter().filter(|it| !matches!(it.doing, Doing::Out));
        let writers = writers.map(|it| format!("{}: {:?}", it.id, it.doing));
        let markings = self.marking.iter().filter_map(Weak::upgrade).map(|it| format!("{it:?}"));
        writers.chain(markings).collect()
    }
}

impl World {
    /// Has all producers begin.
    pub(crate) fn begin_transactions(&mut self) {
        for writer in 0..IDS {
            let at = self.now + self.transactions.random.below(300 * MS);
            self.agenda.add(at, Event::Transact(writer));
        }
    }

    /// A producer looks at the answer that came, and does the next thing.
    pub(crate) fn transact(&mut self, index: usize) {
        self.write_forsaken();
        let doing = std::mem::replace(&mut self.transactions.writers[index].doing, Doing::Out);
        let next = self.go_on(index, doing);
        let is_out = matches!(next, Doing::Out);
        self.transactions.writers[index].doing = next;
        if is_out && self.clients.quiet && self.transactions.writers[index].who.is_none() {
            return;
        }
        let pause = self.transactions.random.range(MS, 15 * MS);
        self.agenda.add(self.now + pause, Event::Transact(index));
    }

    fn go_on(&mut self, index: usize, doing: Doing) -> Doing {
        // Now and then a producer dies, and another takes over.
        if self.healed_at.is_none() && self.transactions.random.below(150) == 0 {
            self.transactions.writers[index].who = None;
            return self.begin_producer(index);
        }
        let is_late = self.now > self.transactions.writers[index].asked_at + TIMEOUT;
        match doing {
            Doing::Out => self.begin_producer(index),
            Doing::Beginning(answer) => match answer.try_recv() {
                Err(TryRecvError::Empty) if !is_late => Doing::Beginning(answer),
                Ok(Ok(who)) => {
                    self.transactions.begun.push(who);
                    let writer = &mut self.transactions.writers[index];
                    (writer.who, writer.sequences) = (Some(who), [0; PARTITIONS as usize]);
                    // The last one of a run has nothing open any more.
                    if self.clients.quiet { self.retire(index) } else { self.begin_next(index) }
                }
                _ => self.begin_producer(index),
            },
            Doing::Adding(answer) => match answer.try_recv() {
                Err(TryRecvError::Empty) if !is_late => Doing::Adding(answer),
                Ok(Ok(_)) => Doing::Writing,
                Ok(Err(error)) if is_final(error) => self.begin_producer(index),
                _ => self.add(index),
            },
            Doing::Writing => self.write(index),
            Doing::Verifying(answer, verified) => self.hear_verified(index, answer, verified),
            Doing::Written(answer) => match answer.try_recv().map(|all| all.first().copied()) {
                Err(TryRecvError::Empty) if !is_late => Doing::Written(answer),
                Ok(Some(Ok(_))) => self.handle_written(index),
                Ok(Some(Err(
                    AppendError::NoTransaction
                    | AppendError::InvalidProducerEpoch
                    | AppendError::OutOfOrderSequence,
                ))) => self.end_transaction(index, Outcome::Abort),
                Ok(Some(Err(AppendError::SequenceReused))) => self.give_up(index),
                _ if is_late && self.transactions.random.chance(30) => self.give_up(index),
                // The very same again.
                _ => Doing::Writing,
            },
            Doing::Ending(answer, outcome) => match answer.try_recv() {
                Err(TryRecvError::Empty) if !is_late => Doing::Ending(answer, outcome),
                Ok(Ok(who)) => {
                    let writer = &mut self.transactions.writers[index];
                    let Writer { number, acked, is_unsure, .. } = *writer;
                    if writer.has_own_epochs {
                        (writer.who, writer.sequences) = (Some(who), [0; PARTITIONS as usize]);
                    }
                    self.transactions.told.push(Told { number, outcome, acked });
                    match (self.clients.quiet, is_unsure) {
                        (true, _) => self.retire(index),
                        (false, true) => self.begin_producer(index),
                        (false, false) => self.begin_next(index),
                    }
                }
                Ok(Err(error)) if is_final(error) || error == TransactionError::InvalidState => {
                    self.begin_producer(index)
                }
                Ok(Err(TransactionError::Concurrent)) => self.end_transaction(index, outcome),
                _ => {
                    self.transactions.writers[index].connection += 1;
                    // Some clients do not insist.
                    match self.transactions.random.below(10) {
                        0 | 1 => self.end_transaction(index, Outcome::Abort),
                        2 | 3 => self.begin_producer(index),
                        _ => self.end_transaction(index, outcome),
                    }
                }
            },
        }
    }

    fn hear_verified(&mut self, index: usize, answer: Answer<u64>, verified: Verified) -> Doing {
        let is_late = self.now > self.transactions.writers[index].asked_at + TIMEOUT;
        match answer.try_recv() {
            Err(TryRecvError::Empty) if !is_late => Doing::Verifying(answer, verified),
            Ok(Ok(_)) => self.send_batch(index, Some(verified)),
            Err(TryRecvError::Empty) => {
                let item = self.next_batch(index, Some(verified));
                self.transactions.forsaken.extend(item.map(|item| Forsaken { answer, item }));
                self.doubt(index);
                let gives_up = self.transactions.random.chance(30);
                if gives_up { self.give_up(index) } else { Doing::Writing }
            }
            Ok(Err(error)) if is_final(error) || error == TransactionError::InvalidState => {
                self.end_transaction(index, Outcome::Abort)
            }
            _ => Doing::Writing,
        }
    }

    /// Aborts while a batch is in flight that may come yet. Only a newer epoch keeps it out of the
    /// next transaction.
    fn give_up(&mut self, index: usize) -> Doing {
        self.doubt(index);
        self.end_transaction(index, Outcome::Abort)
    }

    fn doubt(&mut self, index: usize) {
        let writer = &mut self.transactions.writers[index];
        writer.is_unsure = !writer.has_own_epochs;
    }

    /// Nothing more is written under this id.
    fn retire(&mut self, index: usize) -> Doing {
        self.transactions.writers[index].who = None;
        Doing::Out
    }

    fn begin_producer(&mut self, index: usize) -> Doing {
        let transactions = &mut self.transactions;
        transactions.next_id += 1;
        let was = transactions.writers[index].who.filter(|_| transactions.random.chance(50));
        let init = Init { timeout_ms: 2_000, was, fresh_id: transactions.next_id };
        let asked =
            self.ask_for_transaction(index, |id, reply| TransactionRequest::Init(id, init, reply));
        // One that could not go on as it was begins as another.
        self.transactions.writers[index].who = None;
        Doing::Beginning(asked)
    }

    fn begin_next(&mut self, index: usize) -> Doing {
        let transactions = &mut self.transactions;
        transactions.count += 1;
        let random = &mut transactions.random;
        let partitions = match random.below(3) {
            2 => vec![0, 1],
            one => vec![one as u32],
        };
        let left = (0..random.range(1, 4)).map(|_| random.pick(&partitions)).collect();
        let writer = &mut transactions.writers[index];
        (writer.number, writer.partitions, writer.left) = (transactions.count, partitions, left);
        (writer.acked, writer.is_unsure) = (0, false);
        if writer.has_own_epochs { Doing::Writing } else { self.add(index) }
    }

    fn add(&mut self, index: usize) -> Doing {
        let writer = &self.transactions.writers[index];
        let Some(who) = writer.who else { return Doing::Out };
        let partitions = writer.partitions.iter().map(|it| data_partition(*it)).collect();
        let connection = writer.connection;
        Doing::Adding(self.ask_for_transaction(index, |id, reply| {
            TransactionRequest::Add(id, who, partitions, connection, reply)
        }))
    }

    /// Does what a leader does with a batch of a transaction that it may not have heard of: has the
    /// coordinator say that it may write there.
    fn write(&mut self, index: usize) -> Doing {
        let writer = &self.transactions.writers[index];
        let Some(who) = writer.who else { return Doing::Out };
        let Some(partition) = writer.left.first().copied() else {
            let commit = self.transactions.random.chance(70);
            return self
                .end_transaction(index, if commit { Outcome::Commit } else { Outcome::Abort });
        };
        let Some(broker) = self.leader(data_key(partition)) else { return Doing::Writing };
        let process = self.machines[broker].process.as_ref();
        let replica = process.and_then(|process| process.replica(data_key(partition)));
        let Some(view) = replica.map(|replica| replica.view().clone()) else {
            return Doing::Writing;
        };
        let has_own_epoch = writer.has_own_epochs;
        let Some(item) = self.next_batch(index, None) else { return Doing::Out };
        let verified = match view.verification(item.batch.header(), has_own_epoch) {
            Ok(Some(verified)) => verified,
            Ok(None) => return self.send_batch(index, None),
            Err(_) => return Doing::Writing,
        };
        self.transactions.writers[index].asked_at = self.now;
        let id = self.transactions.writers[index].id.clone();
        Doing::Verifying(self.verify(broker, id, who, partition, verified), verified)
    }

    /// Has a partition's leader ask the coordinator whether a producer may write there.
    pub(crate) fn verify(
        &mut self,
        broker: usize,
        id: Str,
        who: Producer,
        at: u32,
        how: Verified,
    ) -> Answer<u64> {
        let (partition, verify_only) = (data_partition(at), !how.has_own_epoch);
        let verification = Verification { id, who, partition, verify_only };
        let (reply, answer) = Reply::channel();
        let input = Input::Call(Reply::new(move |calls| verification.send(&calls, reply)));
        let at = self.now + self.way();
        self.agenda.add(at, Event::Input { broker, pid: self.pid(broker), input });
        answer
    }

    fn next_batch(&self, index: usize, verified: Option<Verified>) -> Option<AppendItem> {
        let writer = &self.transactions.writers[index];
        let (who, partition) = (writer.who?, writer.left.first().copied()?);
        let stamp = ProducerStamp {
            producer_id: who.id,
            producer_epoch: who.epoch,
            base_sequence: writer.sequences[partition as usize],
        };
        let (key, batch) = (data_key(partition), batch(writer.number, stamp));
        Some(AppendItem { verified, ..AppendItem::new(key, batch) })
    }

    fn send_batch(&mut self, index: usize, verified: Option<Verified>) -> Doing {
        let Some(item) = self.next_batch(index, verified) else { return Doing::Out };
        let Some(broker) = self.leader(item.key) else { return Doing::Writing };
        let (reply, answer) = Reply::channel();
        self.append(broker, item, reply);
        self.transactions.writers[index].asked_at = self.now;
        Doing::Written(answer)
    }

    fn handle_written(&mut self, index: usize) -> Doing {
        let writer = &mut self.transactions.writers[index];
        let partition = writer.left.remove(0);
        writer.sequences[partition as usize] += 1;
        writer.acked += 1;
        writer.is_unsure = false;
        Doing::Writing
    }

    fn end_transaction(&mut self, index: usize, outcome: Outcome) -> Doing {
        let writer = &self.transactions.writers[index];
        let Writer { connection, number, acked, has_own_epochs, .. } = *writer;
        let Some(who) = writer.who else { return Doing::Out };
        if outcome == Outcome::Commit {
            self.transactions.to_commit.insert(number, acked);
        }
        let next = if has_own_epochs { Next::NewEpoch } else { Next::SameEpoch };
        let end = End { who, outcome, connection, next };
        let end = |id, reply| TransactionRequest::End(id, end, reply);
        Doing::Ending(self.ask_for_transaction(index, end), outcome)
    }

    /// Leaders take batches that coordinators have allowed, whether or not somebody still waits for
    /// them.
    fn write_forsaken(&mut self) {
        for Forsaken { answer, item } in std::mem::take(&mut self.transactions.forsaken) {
            match answer.try_recv() {
                Err(TryRecvError::Empty) => {
                    self.transactions.forsaken.push(Forsaken { answer, item });
                }
                Ok(Ok(_)) => {
                    if let Some(broker) = self.leader(item.key) {
                        self.append(broker, item, Reply::new(drop));
                    }
                }
                _ => {}
            }
        }
    }

    /// Asks the coordinator of a producer's id.
    fn ask_for_transaction<T: Send + 'static>(
        &mut self,
        index: usize,
        request: impl FnOnce(Str, Reply<Result<T, TransactionError>>) -> TransactionRequest,
    ) -> Answer<T> {
        let id = self.transactions.writers[index].id.clone();
        self.transactions.writers[index].asked_at = self.now;
        let to = self.way_to_coordinator(&id);
        self.ask_for_id(id, to, request)
    }

    fn way_to_coordinator(&mut self, id: &str) -> Option<(usize, Micros)> {
        Some((self.leader(state_key(id))?, self.way()))
    }

    /// Sends a request for a transactional id `to` a broker, with a delay.
    pub(crate) fn ask_for_id<T: Send + 'static>(
        &mut self,
        id: Str,
        to: Option<(usize, Micros)>,
        request: impl FnOnce(Str, Reply<Result<T, TransactionError>>) -> TransactionRequest,
    ) -> Answer<T> {
        let (key, (reply, answer)) = (state_key(&id), Reply::channel());
        if let Some((broker, delay)) = to {
            let (request, at) = (request(id, reply), self.now + delay);
            let (pid, input) = (self.pid(broker), Input::Serve(key, Box::new(request)));
            self.agenda.add(at, Event::Input { broker, pid, input });
        }
        answer
    }

    /// How long a request is on its way: now and then for longer than its client waits.
    pub(crate) fn way(&mut self) -> Micros {
        let random = &mut self.transactions.random;
        let is_slow = self.healed_at.is_none() && random.chance(4);
        if is_slow { random.range(100 * MS, 2 * SECOND) } else { random.range(100, 2 * MS) }
    }

    pub(crate) fn leader(&self, key: PartitionKey) -> Option<usize> {
        Some(machine_of(self.controller.get(key)?.ballot.node.0))
    }

    pub(crate) fn append(
        &mut self,
        broker: usize,
        item: AppendItem,
        reply: Reply<Vec<AppendOutcome>>,
    ) {
        let delay = self.way();
        self.append_after(delay, broker, item, reply);
    }

    pub(crate) fn append_after(
        &mut self,
        delay: Micros,
        broker: usize,
        item: AppendItem,
        reply: Reply<Vec<AppendOutcome>>,
    ) {
        let request = AppendRequest {
            items: vec![item],
            acks: Acks::All,
            reply: AppendReply::Outcomes(reply),
            share: budget_share(),
        };
        let at = self.now + delay;
        let pid = self.pid(broker);
        self.agenda.add(at, Event::Input { broker, pid, input: Input::Append(request) });
    }
}

/// Whether a producer can do nothing more after this error.
fn is_final(error: TransactionError) -> bool {
    matches!(error, TransactionError::Fenced | TransactionError::UnknownProducer)
}

/// A batch whose time is the number of its transaction.
fn batch(number: u64, stamp: ProducerStamp) -> Batch {
    let mut builder = BatchBuilder::new().transactional();
    let record = NewRecord { timestamp: number as i64, key: None, value: Some(b"x"), headers: &[] };
    let added = builder.append(&record);
    let built = added.and_then(|_| builder.build(Compression::None, stamp));
    let bytes = built.unwrap_or_else(|error| unreachable!("a small record: {error}"));
    Batch::parse(bytes).unwrap_or_else(|error| unreachable!("it was built: {error}")).0
}
