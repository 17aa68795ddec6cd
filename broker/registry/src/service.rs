//! Serves the registry on its partition's leader, and shows each replica's state to its broker.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use serde::{Deserialize, Serialize};
use synod_cluster::metadata::{MetadataImage, SCHEMAS_TOPIC};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{self, NotDone, Now, Service, StateLog, Unserved};
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls, Route};
use synod_replica::host::{Kind, TopicService};
use synod_replica::memory::{Budget, Charge};

use crate::edit::{Circumstances, Edit, Outcome};
use crate::errors::Result;
use crate::ids::History;
use crate::query::{Answer, Query};
use crate::record::Record;
use crate::store::Store;

/// The kind of the call that any replica serves. Its body is a [`Query`].
pub(crate) const REPLICA_CALL: i16 = -52;

/// The result of the request, or why the leader has none.
pub(crate) type Served<T> = Result<Result<T>, NotDone>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Read(pub(crate) Query);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Write(pub(crate) Edit);

#[derive(Debug)]
enum Request {
    Read(Query, Reply<Served<Answer>>),
    Write(Edit, Reply<Served<Outcome>>),
}

impl Call for Read {
    const KIND: i16 = -50;
    /// A replica may respond after that.
    const TIMEOUT_MS: u64 = 1500;

    type Response = Served<Answer>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, Request::Read(self.0, reply));
    }
}

impl Call for Write {
    const KIND: i16 = -51;
    const TIMEOUT_MS: u64 = 10_000;

    type Response = Served<Outcome>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, Request::Write(self.0, reply));
    }
}

impl state_log::Request for Request {
    fn refuse(self: Box<Self>, _: Unserved) {
        match *self {
            Request::Read(_, reply) => reply.send(Err(NotDone::NotLeading)),
            Request::Write(_, reply) => reply.send(Err(NotDone::NotLeading)),
        }
    }
}

/// The state of this broker's replica, if it has one. Any thread may read it.
#[derive(Debug, Default)]
pub struct Hub(ArcSwapOption<Store>);

impl Hub {
    /// The calls that a broker serves for the registry.
    pub fn routes(self: &Arc<Self>) -> [Route; 3] {
        let hub = self.clone();
        let of_replica = Route::new(REPLICA_CALL, move |_, incoming, reply| {
            let query = postcard::from_bytes(&incoming.body[size_of::<i16>()..]).ok();
            let answer = query.and_then(|query| hub.answer(&query));
            reply.send(postcard::to_vec(&answer).unwrap_or_default().into());
        });
        [Route::of::<Read>(), Route::of::<Write>(), of_replica]
    }

    /// The answer of this broker's replica, if it holds although the replica may lag.
    pub(crate) fn answer(&self, query: &Query) -> Option<Answer> {
        let answer = query.answer(self.0.load().as_deref()?).ok();
        answer.filter(|answer| query.is_settled_by(answer))
    }
}

/// The registry as a kind of replicated state. Its followers apply the log too.
pub fn kind(hub: Arc<Hub>, budget: Arc<Budget>) -> Kind {
    let serve = move |_, log| RegistryService {
        log,
        hub: hub.clone(),
        published: None,
        charge: Charge::new(&budget),
        circumstances: Circumstances { budget: Some(budget.clone()), ..Circumstances::default() },
    };
    Kind::new(SCHEMAS_TOPIC, serve).with_standbys()
}

#[derive(Debug)]
struct RegistryService {
    log: StateLog<Store>,
    hub: Arc<Hub>,
    /// What this replica last gave to the hub.
    published: Option<Arc<Store>>,
    charge: Charge,
    circumstances: Circumstances,
}

impl Service for RegistryService {
    type State = Store;

    fn log(&self) -> &StateLog<Store> {
        &self.log
    }

    fn log_mut(&mut self) -> &mut StateLog<Store> {
        &mut self.log
    }

    fn begin(&mut self, _: u32, _: Now) {}

    fn end(&mut self) {}

    fn handle_applied(&mut self, _: Option<&[Record]>) {
        self.charge.set(self.log.state().size() as u64);
        self.published = Some(Arc::new(self.log.state().clone()));
        self.hub.0.store(self.published.clone());
    }
}

/// A replica that has moved away would miss all later deletions.
impl Drop for RegistryService {
    fn drop(&mut self) {
        self.hub.0.compare_and_swap(&self.published, None);
    }
}

impl TopicService for RegistryService {
    type Request = Request;

    fn handle_image(&mut self, image: &Arc<MetadataImage>, _: Now) {
        self.circumstances.history = History::of(image);
    }

    fn handle(&mut self, request: Request, now: Now) {
        match request {
            Request::Read(query, reply) => {
                let answer = query.answer(self.log.state());
                if is_planted(PlantedBug::SchemaReadUnconfirmed) {
                    return reply.send(Ok(answer));
                }
                self.log.read(|confirmed| reply.send(confirmed.map(|()| answer)));
            }
            Request::Write(edit, reply) => {
                let circumstances =
                    Circumstances { wall_ms: now.wall_ms, ..self.circumstances.clone() };
                self.log.submit(
                    move |store| edit.decide(store, &circumstances),
                    |served| reply.send(served),
                );
            }
        }
    }

    fn stop(self, _: Unserved) {
        self.hub.0.store(None);
    }
}
