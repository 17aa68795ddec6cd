//! Fetches from one broker of a source, with one request in flight.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use synod_client::Connection;
use synod_mirror::Fault;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout_at};

use super::Key;
use super::session::{Fetch, Session};
use super::throttle::Throttle;
use crate::host::FETCHED_SIZE;
use crate::link::{Link, fault};

/// The first version with topic ids, by which a source rejects fetches for a re-created topic.
const FETCH_VERSION: i16 = 13;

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
            let response = connection.send_up_to(FETCH_VERSION, &request).await.map_err(fault)?;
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
