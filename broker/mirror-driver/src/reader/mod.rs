//! Serves the reads of this broker's partitions from one source.

mod fetcher;
pub(super) mod locate;
mod session;
mod throttle;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use synod_cluster::metadata::mirror::Mirror;
use synod_cluster::reply::Reply;
use synod_mirror::{Fault, Located, Place, Read};
use synod_wire::ErrorCode;
use tokio::sync::mpsc;

use self::fetcher::Fetcher;
use self::locate::{Locator, Wanted};
use self::session::Fetch;
use self::throttle::Throttle;
use super::Task;
use super::host::Host;
use super::link::Link;

/// How long the source may take to read records that it has. Kafka up to 3.7 cancels a read from
/// tiered storage when the fetch's wait ends.
pub(super) const BACKLOG_WAIT_MS: i32 = 15_000;

/// Most partitions that are located together.
const LOCATE_COUNT: usize = 2000;

/// A topic and a partition of the source.
type Key = (Arc<str>, u32);

/// The fetcher of each partition that has been located.
type Routes = Rc<RefCell<BTreeMap<Key, mpsc::UnboundedSender<(Key, Fetch)>>>>;

type Locate = (Wanted, Reply<Result<Located, Fault>>);

pub(super) struct Reader {
    locates: mpsc::UnboundedSender<Locate>,
    routes: Routes,
    _task: Task,
}

impl Reader {
    pub(super) fn start(host: &Rc<Host>, mirror: &Mirror, link: &Rc<Link>) -> Reader {
        let ((locates, waiting), routes) = (mpsc::unbounded_channel(), Routes::default());
        let throttle = Rc::new(Throttle::new(host, mirror));
        let fetcher = Fetcher { link: link.clone(), memory: host.memory.clone(), throttle };
        Reader {
            locates,
            routes: routes.clone(),
            _task: Task::spawn(run(fetcher, waiting, routes)),
        }
    }

    pub(super) fn read(&self, place: Place, read: Read) {
        let Place { topic, topic_id, partition, .. } = place;
        match read {
            Read::Locate { epoch, reply } => {
                drop(self.locates.send((Wanted { topic, topic_id, partition, epoch }, reply)));
            }
            Read::Fetch { leader_epoch, offset, reply } => {
                let key = (topic, partition);
                if let Some(fetcher) = self.routes.borrow().get(&key) {
                    drop(fetcher.send((key, Fetch { topic_id, leader_epoch, offset, reply })));
                }
            }
        }
    }
}

/// Locates partitions, and starts a fetcher for each broker that leads one.
async fn run(fetcher: Fetcher, mut waiting: mpsc::UnboundedReceiver<Locate>, routes: Routes) {
    let (mut batch, mut fetchers) = (Vec::new(), BTreeMap::new());
    let mut locator = Locator::new(fetcher.link.clone());
    while waiting.recv_many(&mut batch, LOCATE_COUNT).await > 0 {
        let (wanted, replies): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let outcomes = locator.locate(&wanted).await;
        for ((wanted, reply), outcome) in wanted.into_iter().zip(replies).zip(outcomes) {
            reply.send(outcome.map(|(address, located)| {
                let (sender, _) = fetchers.entry(address.clone()).or_insert_with(|| {
                    let (sender, fetches) = mpsc::unbounded_channel();
                    (sender, Task::spawn(fetcher.clone().run(address, fetches)))
                });
                routes.borrow_mut().insert((wanted.topic, wanted.partition), sender.clone());
                located
            }));
        }
        fetchers.retain(|_, (sender, _)| sender.strong_count() > 1);
    }
}

/// What the error code of a source's partition means for its copy.
pub(super) fn check(code: ErrorCode) -> Result<(), Fault> {
    match code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => Err(Fault::lasting(
            "the source denies access; allow the mirror's user to read this topic",
        )),
        // Locating the partition again finds the cause.
        code => Err(Fault::passing(format!("the source responds with {}", code.name()))),
    }
}
