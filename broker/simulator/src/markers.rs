//! The markers that coordinators send to the partitions of ended transactions.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, TryRecvError};
use std::sync::{Arc, Mutex, PoisonError};

use synod_node::groups::TopicPartition;
use synod_node::partition::{AppendError, AppendItem, AppendOutcome};
use synod_node::reply::Reply;
use synod_node::transactions::{Ended, Marking};
use synod_wire::ErrorCode;

use super::agenda::{MS, Micros};
use super::invariants::s11_transactions;
use super::process::Input;
use super::transactions::{TIMEOUT, data_key, state_key};
use super::violation::Checked;
use super::world::{Event, World};

/// The markers of one transaction on their way.
#[derive(Debug)]
pub(super) struct Sending {
    broker: usize,
    pid: u64,
    pub(super) marking: Marking,
    asked: BTreeMap<TopicPartition, (Micros, mpsc::Receiver<Vec<AppendOutcome>>)>,
}

impl World {
    /// A coordinator on a broker has transactions marked.
    pub(crate) fn mark_all(&mut self, broker: usize, pid: u64, all: Vec<Ended>) {
        for ended in all {
            let (marking, asked) = (Marking::new(ended), BTreeMap::new());
            let number = self.transactions.markings.len();
            self.transactions.markings.push(Some(Sending { broker, pid, marking, asked }));
            self.agenda.add(self.now, Event::Mark(number));
        }
    }

    /// Goes on with the markers of one transaction.
    pub(crate) fn mark(&mut self, number: usize) -> Checked {
        let Some(mut sending) = self.transactions.markings[number].take() else { return Ok(()) };
        let Sending { broker, pid, marking, asked } = &mut sending;
        let key = state_key(marking.id());
        let process = self.machines[*broker].process.as_ref().filter(|it| it.pid == *pid);
        let Some(process) = process else { return Ok(()) };
        let coordinator =
            process.replica(key).filter(|it| marking.is_wanted(it.view().leading_round()));
        let Some(coordinator) = coordinator else { return Ok(()) };
        let log = self.invariants.compaction.entry(key).or_default();
        s11_transactions::check_marking(log, coordinator.decided_end(), marking)?;
        let mut answers = BTreeMap::new();
        asked.retain(|partition, (at, answer)| match answer.try_recv() {
            Ok(all) => {
                answers.insert(partition.clone(), code_of(all[0]));
                false
            }
            Err(error) => error == TryRecvError::Empty && self.now < *at + TIMEOUT,
        });
        if let Some(request) = marking.handle_answers(&process.image(), &answers) {
            let input = Input::Serve(key, Box::new(request));
            let (broker, pid) = (*broker, Some(*pid));
            self.agenda.add(self.now + 100, Event::Input { broker, pid, input });
        }
        for partition in marking.partitions() {
            let key = data_key(partition.partition as u32);
            let leader = self.leader(key).filter(|_| !asked.contains_key(partition));
            let Some(leader) = leader else { continue };
            let batch = marking.marker().batch(0);
            let item = AppendItem::new(key, batch);
            let (reply, answer) = Reply::channel();
            self.append(leader, item, reply);
            asked.insert(partition.clone(), (self.now, answer));
        }
        if !marking.partitions().is_empty() {
            self.transactions.markings[number] = Some(sending);
            let pause = self.transactions.random.range(MS, 10 * MS);
            self.agenda.add(self.now + pause, Event::Mark(number));
        }
        Ok(())
    }
}

/// The answer to a marker as it comes over the wire.
fn code_of(outcome: AppendOutcome) -> ErrorCode {
    match outcome {
        Ok(_) => ErrorCode::NONE,
        Err(AppendError::InvalidProducerEpoch) => ErrorCode::INVALID_PRODUCER_EPOCH,
        Err(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
    }
}

/// Where coordinators on one broker leave what is to be marked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outgoing(Arc<Mutex<Vec<Ended>>>);

impl Outgoing {
    pub(crate) fn push(&self, ended: Ended) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(ended);
    }

    pub(crate) fn take(&self) -> Vec<Ended> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
