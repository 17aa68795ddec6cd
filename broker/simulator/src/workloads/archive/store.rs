//! A faulty object store: delays, errors, outages, writes that take effect after their error or
//! their sender's death, corrupt downloads, and stale listings in any order.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use synod_archive::{Store, StoreResult};
use synod_cluster::reply::Reply;

use crate::agenda::{MS, SECOND};
use crate::checks::violation::Checked;
use crate::cluster::process::Input;
use crate::world::{Event, World};

/// Dropping a reply fails the request.
#[derive(Debug)]
enum Operation {
    /// `None` deletes the object.
    Write(Option<Bytes>, Option<Reply<()>>),
    /// A write that has taken effect, and whose response is late.
    Respond(Reply<()>),
    Get(Reply<Option<Bytes>>),
    List(Reply<Vec<String>>),
}

#[derive(Debug)]
pub(crate) struct Request {
    broker: usize,
    name: String,
    operation: Operation,
}

/// The requests that brokers have made in this turn.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests(Arc<Mutex<Vec<Request>>>);

struct Client(Requests, usize);

impl Requests {
    pub(crate) fn client(&self, broker: usize) -> Box<dyn Store> {
        Box::new(Client(self.clone(), broker))
    }
}

impl Client {
    fn send<T: Send + 'static>(
        &self,
        name: &str,
        operation: impl FnOnce(Reply<T>) -> Operation,
    ) -> StoreResult<T> {
        let ((sender, response), waker) = (Reply::channel(), Arc::new(AtomicWaker::new()));
        let woken = waker.clone();
        let reply = Reply::new(move |it| {
            sender.send(it);
            woken.wake();
        });
        let operation = operation(reply.or_if_dropped(Err("503 Slow Down".into())).map(Ok));
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner).push(Request {
            broker: self.1,
            name: name.into(),
            operation,
        });
        Box::pin(std::future::poll_fn(move |cx| {
            waker.register(cx.waker());
            response.try_recv().map_or(Poll::Pending, Poll::Ready)
        }))
    }
}

impl Store for Client {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreResult<()> {
        self.send(name, |reply| Operation::Write(Some(parts.concat().into()), Some(reply)))
    }

    fn get(&self, name: &str, _: u64) -> StoreResult<Option<Bytes>> {
        self.send(name, Operation::Get)
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        self.send(&format!("{directory}/"), Operation::List)
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.send(name, |reply| Operation::Write(None, Some(reply)))
    }
}

impl World {
    fn is_store_faulty(&mut self) -> bool {
        self.healed_at.is_none() && self.archive.random.chance(self.archive.fault_percent)
    }

    pub(crate) fn send_store_requests(&mut self) {
        let requests = std::mem::take(
            &mut *self.setting.store_requests.0.lock().unwrap_or_else(PoisonError::into_inner),
        );
        for request in requests {
            let longest = if self.is_store_faulty() { 500 * MS } else { 3 * MS };
            self.agenda.add(
                self.now + self.archive.random.range(200, longest),
                Event::Store(Box::new(request)),
            );
        }
    }

    pub(crate) fn serve_store(&mut self, Request { broker, name, operation }: Request) -> Checked {
        let is_down = self.healed_at.is_none() && self.archive.outage.contains(&self.now);
        let (fails, is_wrong) = (self.is_store_faulty() || is_down, self.is_store_faulty());
        self.agenda.add(self.now, Event::Input { broker, pid: None, input: Input::Wake });
        let (objects, random) = (&mut self.invariants.archive.objects, &mut self.archive.random);
        match operation {
            Operation::Write(content, Some(_)) if fails && random.chance(50) => {
                let late = Request { broker, name, operation: Operation::Write(content, None) };
                self.agenda.add(self.now + random.below(SECOND), Event::Store(Box::new(late)));
            }
            _ if fails => {}
            Operation::Write(content, reply) => {
                self.trace.say(
                    self.now,
                    format_args!("store: {name} = {:?}", content.as_ref().map(Bytes::len)),
                );
                let is_upload = content.is_some() && name.contains("/topics/");
                let delay = self.archive.upload_response_delay;
                objects.write(name.clone(), content)?;
                match reply {
                    Some(reply) if is_upload && delay > 0 => {
                        let late = Request { broker, name, operation: Operation::Respond(reply) };
                        self.agenda.add(self.now + delay, Event::Store(Box::new(late)));
                    }
                    Some(reply) => reply.send(()),
                    None => {}
                }
            }
            Operation::Respond(reply) => reply.send(()),
            Operation::Get(reply) => reply.send(objects.all.get(&name).map(|it| match is_wrong {
                true if random.chance(50) => it.slice(..random.index(it.len())),
                true => {
                    let mut flipped = it.to_vec();
                    flipped[random.index(it.len())] ^= 1;
                    flipped.into()
                }
                false => it.clone(),
            })),
            Operation::List(reply) => {
                let names =
                    objects.all.range(name.clone()..).map_while(|it| it.0.strip_prefix(&name));
                let names = BTreeSet::from_iter(names.filter_map(|it| it.split('/').next()));
                reply.send(
                    names
                        .into_iter()
                        .rev()
                        .filter(|_| !is_wrong || random.chance(50))
                        .map(Into::into)
                        .collect(),
                );
            }
        }
        Ok(())
    }
}
