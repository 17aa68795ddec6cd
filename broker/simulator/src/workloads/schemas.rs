//! Clients of the schema registry. They race to register, and resolve each other's ids.
//!
//! Each request runs the registry's own REST code with the calls of some broker.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use serde_json::{Value, json};
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_registry::Client;
use synod_registry::rest::{self, Response, User};
use synod_wire::security::Operation;

use crate::agenda::{MS, Micros, SECOND};
use crate::checks::violation::Checked;
use crate::cluster::process::Input;
use crate::invariants::s31_schemas::{Registered, Schema};
use crate::world::{Event, World};

pub(crate) const SCHEMAS_KEY: PartitionKey =
    PartitionKey { topic: *b"subjects and ids", partition: 0 };

const CLIENT_COUNT: usize = 5;

/// A request to a broker that has died never ends.
const TIMEOUT: Micros = SECOND;

/// The subject whose versions are deleted, so that its log has tombstones. The others follow it.
const DELETED_SUBJECT: u64 = 0;

#[derive(Clone, Copy, Debug)]
enum Action {
    Register(Schema),
    Resolve(u64),
    Delete { is_permanent: bool },
}

struct InFlight {
    action: Action,
    broker: usize,
    began: Micros,
    is_woken: Arc<Flag>,
    response: LocalBoxFuture<'static, Response>,
}

pub(crate) struct Schemas {
    random: Random,
    in_flight: Vec<InFlight>,
    registered: Registered,
    /// The acknowledged ids that must resolve, in order. At the end each is taken once it has.
    ids: Vec<u64>,
    has_begun: bool,
}

impl Schemas {
    pub(crate) fn new(seed: u64) -> Schemas {
        let random = Random::of(seed, 81);
        Schemas {
            random,
            in_flight: Vec::new(),
            registered: Registered::default(),
            ids: Vec::new(),
            has_begun: false,
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.in_flight.is_empty() && self.ids.is_empty()
    }

    fn next_action(&mut self, now: Micros, is_over: bool) -> Option<Action> {
        if is_over {
            return self.ids.iter().rev().nth(self.in_flight.len()).copied().map(Action::Resolve);
        }
        let recent = self.ids.len().saturating_sub(1 + self.random.index(2));
        Some(match (self.random.below(10), self.ids.get(recent)) {
            (0, _) => Action::Delete { is_permanent: self.random.chance(50) },
            (1..=5, Some(id)) => Action::Resolve(*id),
            _ => Action::Register(Schema {
                subject: self.random.below(3),
                field: now / (100 * MS),
                is_text: self.random.chance(50),
            }),
        })
    }

    fn handle_response(
        &mut self,
        action: Action,
        (status, body): Response,
        is_over: bool,
    ) -> Checked {
        let body: Value = serde_json::from_str(&body).unwrap_or_default();
        match (action, body["id"].as_u64().zip(body["version"].as_u64())) {
            (Action::Register(schema), Some((id, version))) => {
                self.registered.note_id(id, schema)?;
                if schema.subject != DELETED_SUBJECT {
                    self.registered.note_version(version, schema)?;
                    self.ids.retain(|known| *known != id);
                    self.ids.push(id);
                }
            }
            (Action::Resolve(id), _) => {
                self.registered.check_resolved(
                    id,
                    status,
                    body["schema"].as_str().unwrap_or_default(),
                )?;
                self.ids.retain(|known| !(is_over && status == 200 && *known == id));
            }
            _ => {}
        }
        Ok(())
    }
}

impl World {
    pub(crate) fn begin_schemas(&mut self) {
        if !std::mem::replace(&mut self.schemas.has_begun, true) {
            self.agenda.add(self.now, Event::UseSchemas);
        }
    }

    pub(crate) fn use_schemas(&mut self) -> Checked {
        let is_over = self.clients.quiet;
        // A lone replica that could not read its log serves no more in that round.
        if is_over && self.options.replica_count == 1 {
            self.schemas.ids.clear();
        }
        if self.schemas.in_flight.len() < CLIENT_COUNT
            && (is_over || self.schemas.random.chance(30))
        {
            let broker = self.schemas.random.index(self.machines.len());
            if let Some(action) = self.schemas.next_action(self.now, is_over) {
                self.begin_request(broker, action);
            }
        }
        for mut request in std::mem::take(&mut self.schemas.in_flight) {
            if request.is_woken.0.swap(false, Ordering::Relaxed) {
                let waker = Waker::from(request.is_woken.clone());
                if let Poll::Ready(response) =
                    request.response.poll_unpin(&mut Context::from_waker(&waker))
                {
                    self.trace.say(self.now, format_args!("{:?}: {response:?}", request.action));
                    self.schemas.handle_response(request.action, response, is_over)?;
                    continue;
                }
                // The broker takes a turn, which sends the request's call.
                let input = Input::Call(Reply::new(drop));
                self.agenda
                    .add(self.now, Event::Input { broker: request.broker, pid: None, input });
            }
            self.schemas.in_flight.extend((self.now < request.began + TIMEOUT).then_some(request));
        }
        if !(is_over && self.schemas.is_done()) {
            self.agenda.add(self.now + 2 * MS, Event::UseSchemas);
        }
        Ok(())
    }

    /// A broker opens its ports only when it has the metadata.
    fn begin_request(&mut self, broker: usize, action: Action) {
        let Some(process) = &self.machines[broker].process else { return };
        if process.calls.image().cluster_id().is_none() {
            return;
        }
        let client = Client::new(process.calls.clone(), process.outbox.registry.clone());
        let (method, target, body) = match action {
            Action::Register(schema) => (
                "POST",
                format!("/subjects/{}/versions", schema.subject),
                json!({"schema": schema.text()}),
            ),
            Action::Resolve(id) => ("GET", format!("/schemas/ids/{id}"), Value::Null),
            Action::Delete { is_permanent } => (
                "DELETE",
                format!("/subjects/{DELETED_SUBJECT}?permanent={is_permanent}"),
                Value::Null,
            ),
        };
        let response =
            async move { rest::respond(&client, &Anyone, method, &target, body.to_string()).await };
        let is_woken = Arc::new(Flag(AtomicBool::new(true)));
        self.schemas.in_flight.push(InFlight {
            action,
            broker,
            began: self.now,
            is_woken,
            response: response.boxed_local(),
        });
    }
}

struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Anyone;

impl User for Anyone {
    fn is_allowed(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }

    fn may_describe(&self, _: Option<&str>) -> bool {
        true
    }

    fn note_change(&self, _: &str) {}
}

impl fmt::Debug for Schemas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Schemas({} ids)", self.ids.len())
    }
}
