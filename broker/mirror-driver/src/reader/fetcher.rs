//! Fetches from one broker of a source, with one request in flight.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use synod_client::Connection;
use synod_mirror::Fault;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, timeout_at};

use super::Key;
use super::session::{Fetch, Session};
use super::throttle::Throttle;
use crate::host::FETCHED_SIZE;
use crate::link::{Link, fault};

/// While a response is late, the source's leaders are looked up this often.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a fetch waits for the partitions that are still appending their last response.
const GATHER: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub(super) struct Fetcher {
    pub(super) link: Rc<Link>,
    pub(super) memory: Arc<Semaphore>,
    pub(super) throttle: Rc<Throttle>,
}

type Fetches = UnboundedReceiver<(Key, Fetch)>;

impl Fetcher {
    pub(super) async fn run(self, address: Rc<str>, mut fetches: Fetches) {
        while let Some((key, fetch)) = fetches.recv().await {
            let mut session = Session::default();
            session.add(key, fetch, Instant::now());
            let outcome = async {
                self.serve(&self.link.open(&address).await?, &mut session, &mut fetches).await
            };
            if let Err(fault) = outcome.await {
                take(&mut session, &mut fetches);
                session.fail(&fault);
            }
        }
    }

    /// Returns when a partition of the session has a newer leader. A short timeout would instead
    /// end the large responses on a slow network.
    async fn until_replaced(&self, session: &Session) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let epochs = BTreeMap::from_iter(
                session.epochs().map(|(at, it)| ((&*at.0, at.1.cast_signed()), it)),
            );
            let mut topics = Vec::from_iter(epochs.keys().map(|(topic, _)| *topic));
            topics.dedup();
            for topic in self.link.describe(&topics).await.into_iter().flat_map(|it| it.topics) {
                let known = |index| epochs.get(&(topic.name.as_deref()?, index)).copied();
                if topic.partitions.iter().any(|it| {
                    known(it.partition_index).is_some_and(|epoch| epoch < it.leader_epoch)
                }) {
                    return;
                }
            }
        }
    }

    async fn serve(
        &self,
        connection: &Connection,
        session: &mut Session,
        fetches: &mut Fetches,
    ) -> Result<(), Fault> {
        loop {
            let size = self.throttle.admit().await;
            take(session, fetches);
            let deadline = Instant::now() + GATHER;
            while !session.is_ready() {
                let next = match session.has_fetches() {
                    true => timeout_at(deadline, fetches.recv()).await.ok().flatten(),
                    false => {
                        Some(fetches.recv().await.ok_or(Fault::passing("the mirror has changed"))?)
                    }
                };
                let Some((key, fetch)) = next else { break };
                session.add(key, fetch, Instant::now());
            }
            take(session, fetches);
            let sent = Instant::now();
            let request = session.request(size, sent);
            let response = tokio::select! {
                response = connection.send_up_to(session.version(), &request) => {
                    response.map_err(fault)?
                }
                () = self.until_replaced(session) => {
                    return Err(Fault::passing("the source's leader has stopped responding"));
                }
            };
            let partitions = response.responses.iter().flat_map(|it| &it.partitions);
            let size: usize = partitions.map(|it| it.records.size()).sum();
            self.throttle.charge(size);
            let share = self.memory.clone().acquire_many_owned(size.min(FETCHED_SIZE) as u32).await;
            take(session, fetches);
            session.handle_response(response, &(Arc::new(share) as _), (sent, Instant::now()))?;
        }
    }
}

fn take(session: &mut Session, fetches: &mut Fetches) {
    while let Ok((key, fetch)) = fetches.try_recv() {
        session.add(key, fetch, Instant::now());
    }
}
