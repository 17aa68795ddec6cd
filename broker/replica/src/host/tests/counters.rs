//! A minimal replicated state for tests: named counters. A new kind of state needs only a file like
//! this one, and a [`Kind`] where the hosts are created.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{
    EncodedRecord, NotDone, Now, Parts, Request, Restate, Service, StateError, StateLog,
    StateMachine, Unserved,
};

use crate::host::{Kind, TopicService};

/// The counters, by name; a record says what one has come to.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Counters(pub(super) BTreeMap<String, u64>);

impl StateMachine for Counters {
    type Record = (String, u64);

    fn apply(&mut self, _: u64, (name, count): &Self::Record) -> Result<(), StateError> {
        self.0.insert(name.clone(), *count);
        Ok(())
    }

    fn encode((name, count): &Self::Record) -> EncodedRecord {
        let (key, value) = (Bytes::from(name.clone()), Bytes::from(count.to_string()));
        EncodedRecord { key: Some(key), value: Some(value) }
    }

    fn decode(record: &EncodedRecord) -> Result<Self::Record, StateError> {
        let text = |bytes: &Option<Bytes>| -> Result<String, StateError> {
            Ok(String::from_utf8(bytes.as_ref().ok_or("nothing")?.to_vec())?)
        };
        Ok((text(&record.key)?, text(&record.value)?.parse()?))
    }

    fn parts(&self) -> Option<Parts<Self>> {
        Some(Box::new(self.0.clone().into_keys().map(|name| -> Restate<Self> {
            Box::new(move |now| now.0.get(&name).map(|count| (name, *count)).into_iter().collect())
        })))
    }
}

/// Adds to a counter, and answers what it has come to.
#[derive(Debug)]
pub(super) struct Add {
    pub(super) name: String,
    pub(super) by: u64,
    pub(super) reply: Reply<Result<u64, Refusal>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Refusal {
    Unserved(Unserved),
    NotDone(NotDone),
}

impl Request for Add {
    fn refuse(self: Box<Self>, reason: Unserved) {
        self.reply.send(Err(Refusal::Unserved(reason)));
    }
}

#[derive(Debug)]
struct Counting(StateLog<Counters>);

impl Service for Counting {
    type State = Counters;

    fn log(&self) -> &StateLog<Counters> {
        &self.0
    }

    fn log_mut(&mut self) -> &mut StateLog<Counters> {
        &mut self.0
    }

    fn begin(&mut self, _: u32, _: Now) {}

    fn end(&mut self) {}
}

impl TopicService for Counting {
    type Request = Add;

    fn handle(&mut self, Add { name, by, reply }: Add, _: Now) {
        let handler = move |counters: &Counters| {
            let sum = counters.0.get(&name).copied().unwrap_or_default() + by;
            // To add nothing is to ask.
            let record = (by > 0).then_some((name, sum));
            (record.into_iter().collect(), sum)
        };
        self.0.submit(handler, |outcome| {
            reply.send(outcome.map_err(Refusal::NotDone));
        });
    }

    fn stop(self, _: Unserved) {}
}

pub(super) fn kind(topic: &'static str) -> Kind {
    Kind::new(topic, |_, log| Counting(log))
}
