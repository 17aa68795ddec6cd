//! Reaches the registry's leader from any broker, through a failover.

use std::sync::Arc;

use futures_channel::oneshot;
use synod_cluster::controller;
use synod_cluster::metadata::{AdminErrorKind, DEFAULTS_LEVEL, SCHEMAS_TOPIC};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::NotDone;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, CallError, Calls, Target};
use synod_schemas::api::ApiError;
use synod_schemas::{Guid, Schema, SchemaKey};

use crate::content::{Content, Dependency, Entry};
use crate::edit::{Circumstances, Edit, Outcome};
use crate::errors::{NO_LEADER, NOT_PERMITTED, Result, STORE_FAILED, TIMED_OUT, error};
use crate::parsed::Parsed;
use crate::query::{Answer, PAGE_LENGTH, Query, Scope};
use crate::record::Settings;
use crate::service::{Hub, REPLICA_CALL, Read, Served, Write};
use crate::store::{Store, Version};

/// How long a request is repeated. Serializers retry few times, or never.
const TIMEOUT_MS: u64 = 15_000;

const RETRY_PAUSE_MS: u64 = 50;

/// How long another replica may take to respond in place of the leader.
const REPLICA_TIMEOUT_MS: u64 = 500;

/// A broker's access to the registry. Its futures need no particular runtime.
#[derive(Clone, Debug)]
pub struct Client {
    calls: Calls,
    hub: Arc<Hub>,
    pub(crate) parsed: Arc<Parsed>,
    timeout_ms: u64,
}

/// Why one attempt has no result.
enum Failure {
    /// Nothing was changed.
    NotDone(String),
    Unknown,
    Final(ApiError),
}

impl Client {
    /// `hub` is that of this broker's replica.
    pub fn new(calls: Calls, hub: Arc<Hub>) -> Client {
        Client { calls, hub, parsed: Arc::default(), timeout_ms: TIMEOUT_MS }
    }

    pub(crate) fn with_timeout(&self, timeout_ms: u64) -> Client {
        Client { timeout_ms, ..self.clone() }
    }

    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.calls.image().cluster_id().map(|id| id.to_string())
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.calls.ticked_ms()
    }

    /// Runs slow work on a thread that no shard waits for.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let done = wait(|reply| self.calls.spawn(move || reply.send(work()))).await;
        done.ok_or_else(|| error(STORE_FAILED, "The broker is stopping. Use another one."))
    }

    /// Sees all edits that were acknowledged before it, on whichever broker.
    pub(crate) async fn query(&self, query: Query) -> Result<Answer> {
        self.repeat(true, async || {
            let Some(key) = self.partition().await? else {
                return query.answer(&Store::default()).map_err(Failure::Final);
            };
            match self.call(key, Read(query.clone())).await {
                Err(failure @ (Failure::NotDone(_) | Failure::Unknown)) => {
                    self.ask_replicas(&query).await.ok_or(failure)
                }
                result => result,
            }
        })
        .await
    }

    /// Sends a query to the leader once, and does not wait.
    pub(crate) fn query_later(&self, query: Query, then: impl FnOnce(Answer) + Send + 'static) {
        let Some(topic) = self.calls.image().topic_id(SCHEMAS_TOPIC) else { return };
        let reply = Reply::new(|served: Result<Served<Answer>, _>| {
            if let Ok(Ok(Ok(answer))) = served {
                then(answer);
            }
        });
        self.calls.call(topic.partition(0), Read(query), reply);
    }

    pub(crate) async fn edit(&self, edit: Edit) -> Result<Outcome> {
        if edit.is_recent() && !self.calls.image().has_level(DEFAULTS_LEVEL) {
            let message = format!(
                "This request needs cluster version {DEFAULTS_LEVEL}. Run `synod cluster upgrade`."
            );
            return Err(error(NOT_PERMITTED, message));
        }
        self.repeat(edit.is_repeatable(), async || {
            if let Some(key) = self.partition().await? {
                return self.call(key, Write(edit.clone())).await;
            }
            // The topic is created only for an edit that would write to it.
            let edit = edit.clone();
            let tried = self.offload(|| edit.decide(&Store::default(), &Circumstances::default()));
            match tried.await.map_err(Failure::Final)? {
                (records, outcome) if records.is_empty() => outcome.map_err(Failure::Final),
                _ => Err(self.create_topic().await),
            }
        })
        .await
    }

    async fn repeat<T>(
        &self,
        is_repeatable: bool,
        attempt: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T> {
        // The clock stands still on a broker that is stopping, so the pauses count too.
        let deadline_ms = self.now_ms() + self.timeout_ms;
        let mut pauses_left = self.timeout_ms / RETRY_PAUSE_MS;
        loop {
            let reason = match attempt().await {
                Ok(result) => return Ok(result),
                Err(Failure::Final(fault)) => return Err(fault),
                Err(Failure::NotDone(reason)) => reason,
                Err(Failure::Unknown) if is_repeatable => CallError::Unknown.to_string(),
                Err(Failure::Unknown) => {
                    let message =
                        "The registry's leader did not respond. Check whether the change was made.";
                    return Err(error(TIMED_OUT, message));
                }
            };
            if self.now_ms() >= deadline_ms || pauses_left == 0 {
                return Err(error(
                    NO_LEADER,
                    format!("The schema registry is unavailable: {reason}."),
                ));
            }
            pauses_left -= 1;
            wait(|reply| _ = self.calls.after(RETRY_PAUSE_MS, || reply.send(()))).await;
        }
    }

    async fn call<T, C: Call<Response = Served<T>>>(
        &self,
        key: PartitionKey,
        call: C,
    ) -> Result<T, Failure>
    where
        T: Send + 'static,
    {
        match wait(|reply| self.calls.call(key, call, reply)).await {
            Some(Ok(Ok(result))) => result.map_err(Failure::Final),
            None | Some(Err(CallError::Unknown) | Ok(Err(NotDone::Unknown))) => {
                Err(Failure::Unknown)
            }
            Some(Ok(Err(fault @ NotDone::DiskFull))) => {
                Err(Failure::Final(error(STORE_FAILED, fault)))
            }
            Some(Ok(Err(reason))) => Err(Failure::NotDone(reason.to_string())),
            Some(Err(reason)) => Err(Failure::NotDone(reason.to_string())),
        }
    }

    async fn ask_replicas(&self, query: &Query) -> Option<Answer> {
        if let Some(answer) = self.hub.answer(query) {
            return Some(answer);
        }
        let image = self.calls.image();
        let mut body = REPLICA_CALL.to_be_bytes().to_vec();
        postcard::to_extend(query, &mut body).ok()?;
        let replicas = image.topic(SCHEMAS_TOPIC)?.partition(0)?.replicas.iter().copied();
        for broker in
            replicas.filter(|broker| *broker != self.calls.broker() && image.is_live(*broker))
        {
            let target =
                Target { broker, partition: None, timeout_ms: REPLICA_TIMEOUT_MS, grace_ms: 0 };
            let response =
                wait(|reply| self.calls.exchange(target, body.clone().into(), reply)).await;
            if let Some(answer) =
                response.and_then(|body| postcard::from_bytes(&body.ok()?).ok()?)
            {
                return Some(answer);
            }
        }
        None
    }

    /// `None` if the registry was never used. This broker may just not know the topic yet, so the
    /// controller is asked whether it could be created.
    async fn partition(&self) -> Result<Option<PartitionKey>, Failure> {
        let image = self.calls.image();
        match image.topic_id(SCHEMAS_TOPIC) {
            Some(topic) => Ok(Some(topic.partition(0))),
            None => match self.ask_to_create(true).await? {
                Some(AdminErrorKind::TopicExists) => {
                    Err(Failure::NotDone("this broker is catching up".into()))
                }
                _ => Ok(None),
            },
        }
    }

    async fn create_topic(&self) -> Failure {
        match self.ask_to_create(false).await {
            Ok(None | Some(AdminErrorKind::TopicExists)) => {
                Failure::NotDone("its topic is being created".into())
            }
            Ok(Some(kind)) => {
                Failure::NotDone(format!("cannot create the topic {SCHEMAS_TOPIC} ({kind:?})"))
            }
            Err(failure) => failure,
        }
    }

    /// The controller's objection, if it has one.
    async fn ask_to_create(&self, validate_only: bool) -> Result<Option<AdminErrorKind>, Failure> {
        let request = self.calls.internal_topic_request(SCHEMAS_TOPIC, validate_only);
        match wait(|reply| self.calls.ask(request, reply)).await {
            Some(Ok(controller::Answer::TopicsCreated(outcomes))) => {
                Ok(outcomes.into_iter().find_map(Result::err).map(|fault| fault.kind))
            }
            _ => Err(Failure::NotDone("the controller does not respond".into())),
        }
    }
}

/// The queries, each with the type of its answer.
impl Client {
    pub(crate) async fn entries(&self, keys: &[SchemaKey]) -> Result<Vec<Option<Entry>>> {
        match self.query(Query::Entries(keys.iter().take(PAGE_LENGTH).copied().collect())).await? {
            Answer::Entries(entries) => Ok(entries),
            _ => Err(unexpected()),
        }
    }

    pub(crate) async fn entry(&self, key: SchemaKey) -> Result<Option<Entry>> {
        Ok(self.entries(&[key]).await?.pop().flatten())
    }

    /// The inner error says why the schema is invalid.
    pub(crate) async fn schema(&self, entry: &Entry) -> Result<Result<Arc<Schema>>> {
        self.parsed.of(self, entry).await
    }

    /// The inner error says why the references are invalid.
    pub(crate) async fn dependencies(&self, content: &Content) -> Result<Result<Vec<Dependency>>> {
        let references = content.extras().references.clone();
        if references.is_empty() {
            return Ok(Ok(Vec::new()));
        }
        match self.query(Query::Dependencies(references)).await {
            Ok(Answer::Dependencies(dependencies)) => Ok(Ok(dependencies)),
            Err(invalid) if invalid.status() < 500 => Ok(Err(invalid)),
            other => other.and(Err(unexpected())),
        }
    }

    pub(crate) async fn version(
        &self,
        subject: &str,
        number: Option<u32>,
        includes_deleted: bool,
    ) -> Result<(Version, Entry)> {
        match self
            .query(Query::Version { subject: subject.into(), number, includes_deleted })
            .await?
        {
            Answer::Version(version, entry) => Ok((version, entry)),
            _ => Err(unexpected()),
        }
    }

    /// Reads pages until `is_enough` holds for a version of one. Soft-deleted ones are included.
    pub(crate) async fn versions_until(
        &self,
        scope: Scope,
        is_enough: impl Fn(&Version) -> bool,
    ) -> Result<Vec<(Version, Option<Guid>)>> {
        let mut all: Vec<(Version, _)> = Vec::new();
        loop {
            let from = all.last().map(|(last, _)| (last.subject.clone(), last.number + 1));
            let query = Query::Versions { scope: scope.clone(), from: from.unwrap_or_default() };
            let Answer::Versions(page) = self.query(query).await? else { return Err(unexpected()) };
            let is_last =
                page.len() < PAGE_LENGTH || page.iter().any(|(version, _)| is_enough(version));
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    pub(crate) async fn versions(&self, scope: Scope) -> Result<Vec<(Version, Option<Guid>)>> {
        self.versions_until(scope, |_| false).await
    }

    /// Those of the subject, and of the whole registry.
    pub(crate) async fn settings(&self, subject: &str) -> Result<[Settings; 2]> {
        match self.query(Query::Settings(subject.into())).await? {
            Answer::Settings(rows) if rows.len() == 2 => Ok([rows[0].1, rows[1].1]),
            _ => Err(unexpected()),
        }
    }

    pub(crate) async fn all_settings(&self) -> Result<Vec<(Arc<str>, Settings)>> {
        let mut all: Vec<(Arc<str>, Settings)> = Vec::new();
        loop {
            let query = Query::SettingsAfter(all.last().map(|last| last.0.clone()));
            let Answer::Settings(page) = self.query(query).await? else { return Err(unexpected()) };
            let is_last = page.len() < PAGE_LENGTH;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }
}

pub(crate) fn unexpected() -> ApiError {
    error(STORE_FAILED, "Internal error: the registry's leader sent a response of another kind.")
}

/// `None` if the reply is dropped.
async fn wait<T: Send + 'static>(start: impl FnOnce(Reply<T>)) -> Option<T> {
    let (sender, receiver) = oneshot::channel();
    start(Reply::new(move |value| drop(sender.send(value))));
    receiver.await.ok()
}
