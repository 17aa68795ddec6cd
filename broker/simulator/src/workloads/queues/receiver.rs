//! A queue client without a session, as of the SQS API. It sends, receives, extends, releases and
//! deletes messages. Until the faults end it also uses any broker, loses responses, purges the
//! queue, cancels and hastens single messages, and uses late, repeated and forged receipts.

use std::sync::mpsc::{self, TryRecvError};

use bytes::Bytes;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Request;
use synod_log::key::PartitionKey;
use synod_queues::deduplication::{AppendRequest, Offsets};
use synod_queues::queues::{
    self, Acquired, Action, Change, QueueError, QueueRequest, Receipt, ReceiptKey, Receive, Updated,
};
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};
use synod_wire::jobs::{DEDUPLICATION_ID, Outcome};

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::{Checked, Violation};
use crate::cluster::process::Input;
use crate::invariants::s26_queues::Log;
use crate::invariants::s29_receipts::{Messages, Span};
use crate::world::{Event, World};

pub(super) const MESSAGES_KEY: PartitionKey =
    PartitionKey { topic: *b"queue's messages", partition: 0 };

/// The name of the topic and of the group.
pub(crate) const MESSAGES: &str = "messages";

#[derive(Debug)]
enum Response {
    Sent(Bytes, Offsets),
    Received(queues::Receiver, Result<Acquired, QueueError>),
    Updated(Change, Result<Updated, QueueError>),
}

#[derive(Debug, Default)]
pub(super) struct Receiver {
    in_flight: Option<(Micros, mpsc::Receiver<Response>)>,
    /// A receive whose response was lost.
    unanswered: Option<queues::Receiver>,
    held: Vec<Receipt>,
}

impl World {
    pub(crate) fn run_receiver(&mut self, index: usize) -> Checked {
        let mut client = std::mem::take(&mut self.queues.receivers[index]);
        match client.in_flight.take().map(|(at, it)| (at, it.try_recv(), it)) {
            Some((at, Err(TryRecvError::Empty), it)) if self.now < at + SECOND => {
                client.in_flight = Some((at, it))
            }
            Some((at, Ok(response), _)) if !self.misbehaves(5) => {
                self.trace.say(self.now, format_args!("receiver {index}: {response:?}"));
                self.handle_response(&mut client, Span(at, self.now), response)?;
            }
            Some(_) => {}
            None => self.send_request(&mut client)?,
        }
        let longest =
            if client.in_flight.is_none() && self.misbehaves(2) { SECOND } else { 12 * MS };
        self.queues.receivers[index] = client;
        self.agenda.add(self.now + self.queues.random.range(MS, longest), Event::Receive(index));
        Ok(())
    }

    fn send_request(&mut self, client: &mut Receiver) -> Checked {
        let any = self.queues.random.index(self.machines.len());
        let broker = if self.misbehaves(10) { Some(any) } else { self.leader(MESSAGES_KEY) };
        let process = broker.and_then(|it| Some((it, self.machines[it].process.as_ref()?)));
        let Some((broker, _)) =
            process.filter(|it| !it.1.image().group_configs(MESSAGES).is_empty())
        else {
            return Ok(());
        };
        let (reply, response) = Reply::channel();
        let request: Box<dyn Request> = if self.misbehaves(12) {
            Box::new(self.new_message(reply)?)
        } else if let Some(change) = self.next_change(client) {
            let sent = change.clone();
            let action =
                Action::Update { change, reply: reply.map(|it| Response::Updated(sent, it)) };
            Box::new(QueueRequest { key: MESSAGES_KEY, group: MESSAGES.into(), action })
        } else {
            let random = &mut self.queues.random;
            let (id, lock_ms) = (1 + random.below(1 << 60), Some(random.pick(&[0, 100, 1500])));
            let new = queues::Receiver {
                id,
                is_repeated: false,
                lock_ms,
                new_key: ReceiptKey([id; 2]),
                takes_runs: false,
            };
            let receiver = client.unanswered.unwrap_or(new);
            client.unanswered = Some(queues::Receiver { is_repeated: true, ..receiver });
            let call = Receive {
                group: MESSAGES.into(),
                max_records: random.pick(&[1, 10]),
                max_bytes: 1 << 20,
                receiver,
            };
            Box::new(
                call.request(MESSAGES_KEY, reply.map(move |it| Response::Received(receiver, it))),
            )
        };
        client.in_flight = Some((self.now, response));
        let input = Input::Serve(MESSAGES_KEY, request);
        self.agenda.add(self.now + 100, Event::Input { broker, pid: self.pid(broker), input });
        Ok(())
    }

    /// A third of them repeat an id.
    fn new_message(&mut self, reply: Reply<Response>) -> Result<AppendRequest, Violation> {
        let queues = &mut self.queues;
        queues.message_count += 1;
        let is_repeated = queues.random.chance(33);
        let number = if is_repeated {
            queues.random.below(queues.message_count)
        } else {
            queues.message_count
        };
        let (id, key) = (Bytes::from(number.to_string()), [(number % 5) as u8]);
        let (mut builder, headers) =
            (BatchBuilder::new(), &[(DEDUPLICATION_ID.into(), Some(id.clone()))]);
        let batch =
            builder.append(&NewRecord { timestamp: 0, key: Some(&key), value: Some(&id), headers });
        let batch = batch.and_then(|_| builder.build(Compression::None, ProducerStamp::NONE));
        let batch = batch.map_err(|error| Violation::new("simulator", error.to_string()))?;
        Ok(AppendRequest(batch, reply.map(|it| Response::Sent(id, it))))
    }

    fn next_change(&mut self, client: &mut Receiver) -> Option<Change> {
        if self.misbehaves(1) && self.misbehaves(20) {
            let end = self.invariants.messages.end();
            self.invariants.messages.remove(0..end, None);
            return Some(Change::Finish(0..end));
        }
        if self.misbehaves(4) {
            let age = 1 + self.queues.random.below(4);
            let offset = self.invariants.messages.end().checked_sub(age)?;
            if self.queues.random.chance(50) {
                return Some(Change::MakeDue(offset));
            }
            self.invariants.messages.remove(offset..offset + 1, None);
            return Some(Change::Cancel(offset));
        }
        let receipt = client.held.pop()?;
        let outcome = match self.misbehaves(40).then(|| self.queues.random.below(3)) {
            None => Outcome::Accept,
            Some(0) => Outcome::Release { delay_ms: Some(0), error: None },
            Some(_) => Outcome::Extend { lock_ms: Some(700) },
        };
        if outcome == Outcome::Accept && self.misbehaves(10) {
            client.held.insert(0, receipt);
        }
        self.invariants.messages.settling(receipt, &outcome);
        let forged = (Receipt { offset: receipt.offset + 1, ..receipt }, Outcome::Accept);
        Some(Change::Settle(vec![(receipt, outcome), forged]))
    }

    fn handle_response(
        &mut self,
        client: &mut Receiver,
        span: Span,
        response: Response,
    ) -> Checked {
        let messages = &mut self.invariants.messages;
        match response {
            Response::Sent(id, Ok(offsets)) => messages.sent(id, offsets[0])?,
            Response::Received(receiver, Ok(Acquired { batches, ranges, receipt_key })) => {
                client.unanswered = None;
                let (log, lock) =
                    (Log::parse(batches, Vec::new())?, receiver.lock_ms.unwrap_or(0) * MS);
                for range in ranges {
                    for receipt in
                        range.offsets.map(|it| receipt_key.sign(it, range.delivery_count))
                    {
                        let key = log.records[&receipt.offset].key.clone();
                        let key = key.filter(|_| self.queues.groups[0].is_ordered);
                        messages.delivered(span, (receiver.id, lock), receipt, key)?;
                        client.held.push(receipt);
                    }
                }
            }
            Response::Updated(Change::Finish(offsets), Ok(_)) => {
                messages.remove(offsets, Some(span.1))
            }
            Response::Updated(Change::Cancel(offset), Ok(Updated { finished_count: 1, .. })) => {
                messages.remove(offset..offset + 1, Some(span.1))
            }
            Response::Updated(Change::Settle(sent), Ok(Updated { results, .. })) => {
                messages.settled(span, sent[0].0, &sent[0].1, results[0])?;
                Messages::forged(results[1])?;
            }
            _ => {}
        }
        Ok(())
    }
}
