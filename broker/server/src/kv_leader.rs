//! Requests to the leader of the KV store, retried until they succeed or time out.

use std::time::Duration;

use synod_cluster::metadata::{BrokerId, MetadataImage};
use synod_etcd::Error;
use synod_kv::forward::{LARGE_SIZE, REQUEST_TIMEOUT_MS};
use synod_kv::{Answer, Ask, KV_TOPIC};
use tokio::time::{Instant, timeout, timeout_at};

use crate::broker::Broker;
use crate::handles::response::answer;

/// How long a request may take, the search for a leader included; as in etcd.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(REQUEST_TIMEOUT_MS);

/// First and longest pause before a request is asked again.
const PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));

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
        let (reply, response) = answer();
        broker.kv().ask(broker.calls(), ask.clone(), reply);
        let response = timeout_at(deadline, response).await.unwrap_or(Ok(Error::TIMED_OUT.into()));
        match response.unwrap_or(Error::STOPPED.into()) {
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

/// Waits until the leader assignment differs from this one.
async fn succeeded(broker: &Broker, leader: Option<(BrokerId, u32)>) {
    let mut images = broker.image_reader().clone();
    while images.look(assigned) == leader {
        if images.changed().await.is_none() {
            return std::future::pending().await;
        }
    }
}
