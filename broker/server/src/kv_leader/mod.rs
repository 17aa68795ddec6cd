//! The way from any broker to the leader of the store of keys, and back with the answer.

mod remote;

use std::time::Duration;

use synod_etcd::Error;
use synod_node::kv::{Answer, Ask, KV_TOPIC, KvRequest, Outcome};
use synod_node::metadata::{BrokerId, MetadataImage};
use synod_node::shard::ShardRequest;
use synod_node::state_log::WAITING_REQUESTS;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::remote::{Served, is_call};
use crate::broker::Broker;
use crate::handles::response::answer;

/// How long a request may take, the search for a leader included; as in etcd.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// First and longest pause before a request is asked again.
const PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));

/// How long a leader may still answer when another has been assigned.
const LAST_WORD: Duration = Duration::from_millis(200);

/// An answer of this size is encoded and decoded on a thread where nobody waits.
const LARGE_SIZE: usize = 512 << 10;

/// Requests that are with the service at once. Others queue here, in order, and the service
/// reserves capacity for its own.
static TURNS: Semaphore = Semaphore::const_new(WAITING_REQUESTS - 16);

/// Long reads at once: each takes a core, and keeps a snapshot alive.
static LONG_READS: Semaphore = Semaphore::const_new(2);

/// Who is assigned to lead the store, and in which round.
pub(crate) fn assigned(image: &MetadataImage) -> Option<(BrokerId, u32)> {
    image.topic(KV_TOPIC)?.partition(0).map(|it| (it.leader, it.round))
}

/// As [`answer_to`], for who knows which response to expect.
pub(crate) async fn ask<R>(broker: &Broker, ask: impl Into<Ask>) -> Result<R, Error>
where
    Option<R>: From<Answer>,
{
    answer_to(broker, ask.into()).await.into_result()
}

/// Asks whoever leads, and the next leader again if that cannot do it twice.
pub(crate) async fn answer_to(broker: &Broker, ask: Ask) -> Answer {
    let (deadline, mut pause) = (Instant::now() + REQUEST_TIMEOUT, PAUSES.0);
    loop {
        let leader = broker.image_reader().look(assigned);
        let attempt = timeout_at(deadline, attempt(broker, leader, &ask)).await;
        match attempt.unwrap_or(Error::TIMED_OUT.into()) {
            Answer::Refused(it) if ask.may_repeat(&it) && Instant::now() + pause < deadline => {}
            answer => return answer,
        }
        let _ = timeout(pause, succeeded(broker, leader)).await;
        pause = PAUSES.1.min(2 * pause);
    }
}

/// Does something to so many bytes, on another thread if they are many.
pub(crate) async fn by_size<T: Send + 'static>(
    size: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    match size < LARGE_SIZE {
        true => Ok(work()),
        false => tokio::task::spawn_blocking(work).await.or(Err(Error::STOPPED)),
    }
}

async fn attempt(broker: &Broker, leader: Option<(BrokerId, u32)>, ask: &Ask) -> Answer {
    let Some((id, _)) = leader else { return Error::NO_LEADER.into() };
    if id == broker.id() {
        return ask_here(broker, ask.clone()).await;
    }
    let is_over = async {
        succeeded(broker, leader).await;
        sleep(LAST_WORD).await;
    };
    tokio::select! {
        answer = remote::ask(broker, id, ask) => answer.unwrap_or_else(Answer::from),
        () = is_over => Error::LEADER_CHANGED.into(),
    }
}

/// Waits until the leader assignment differs from this one.
async fn succeeded(broker: &Broker, leader: Option<(BrokerId, u32)>) {
    let mut images = broker.image_reader().clone();
    while images.look(assigned) == leader {
        if images.changed().await.is_none() {
            return std::future::pending().await;
        }
    }
}

async fn ask_here(broker: &Broker, ask: Ask) -> Answer {
    let topic = broker.image_reader().look(|image| Some(image.topic(KV_TOPIC)?.id));
    let Some(view) = topic.and_then(|topic| broker.directory().partition(topic, 0)) else {
        return Error::NO_LEADER.into();
    };
    let (turn, (reply, outcome)) = (TURNS.acquire().await, answer());
    let request =
        ShardRequest::Serve { key: view.key(), request: Box::new(KvRequest { ask, reply }) };
    if !broker.shard(view.shard()).send(request).await {
        return Error::NO_LEADER.into();
    }
    let outcome = outcome.await;
    drop(turn);
    match outcome {
        Ok(Outcome::Ready(answer)) => answer,
        Ok(Outcome::Long(read)) => {
            let turn = LONG_READS.acquire().await;
            let done = tokio::task::spawn_blocking(move || (read(), turn).0);
            done.await.unwrap_or(Error::STOPPED.into())
        }
        Err(_) => Error::LEADER_CHANGED.into(),
    }
}
