//! The broker's client for the sources of mirrors. It runs on a thread of its own, which starts
//! with the first mirror. The rules for partitions are in [`synod_mirror`].
//!
//! | module | owns |
//! |---|---|
//! | `host` | requests to this broker's cluster |
//! | `link` | connections to a source, its credentials and its identity |
//! | `reader` | the reads of this broker's partitions from one source |
//! | `supervisor` | on the controller: topics, settings, groups, ACLs, quotas and promotions |
//! | `operations` | operators' commands |

mod host;
mod link;
mod operations;
mod reader;
mod supervisor;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use synod_cluster::metadata::AdminError;
use synod_cluster::metadata::mirror::Mirror;
use synod_cluster::reply::Reply;
use synod_mirror::{Operator, Place, Read, Source};
use synod_server::MirrorHost;
use synod_wire::mirror::MirrorOperation;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use self::host::Host;
use self::link::Link;
use self::reader::Reader;

/// Unoptimized futures need more than the default of 2 MiB.
const STACK_SIZE: usize = 16 << 20;

/// Makes this client serve the mirrors of a broker.
pub fn install(host: MirrorHost) {
    let hub = host.hub.clone();
    let driver = Arc::new(Driver { host, jobs: OnceLock::new() });
    drop((hub.source.set(driver.clone()), hub.operator.set(driver)));
}

/// Each partition has at most one read in flight, and each client one operation.
enum Job {
    Read(Place, Read),
    Operate(String, MirrorOperation, Reply<Result<Bytes, AdminError>>),
    Reconcile,
}

#[derive(Debug)]
struct Driver {
    host: MirrorHost,
    jobs: OnceLock<mpsc::UnboundedSender<Job>>,
}

impl Driver {
    /// If the thread cannot start, jobs are dropped, which fails them.
    fn submit(&self, job: Job) {
        let start = || {
            let (host, (sender, jobs)) = (self.host.clone(), mpsc::unbounded_channel());
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let thread = std::thread::Builder::new().name("mirror".into()).stack_size(STACK_SIZE);
            let started = runtime.and_then(|runtime| {
                thread.spawn(move || LocalSet::new().block_on(&runtime, serve(host, jobs)))
            });
            if let Err(error) = started {
                tracing::error!(%error, "cannot start the thread for mirrors; restart the broker");
            }
            sender
        };
        drop(self.jobs.get_or_init(start).send(job));
    }
}

impl Source for Driver {
    fn read(&self, place: Place, read: Read) {
        self.submit(Job::Read(place, read));
    }
}

impl Operator for Driver {
    fn operate(
        &self,
        name: String,
        operation: MirrorOperation,
        reply: Reply<Result<Bytes, AdminError>>,
    ) {
        self.submit(Job::Operate(name, operation, reply));
    }

    fn handle_image(&self) {
        if self.jobs.get().is_some() || !self.host.calls.image().mirrors().is_empty() {
            self.submit(Job::Reconcile);
        }
    }
}

/// Aborts its task when it is dropped.
struct Task(JoinHandle<()>);

impl Task {
    fn spawn(future: impl Future<Output = ()> + 'static) -> Task {
        Task(spawn_local(future))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The tasks of one mirror. They are replaced when its settings change.
struct Running {
    mirror: Arc<Mirror>,
    link: Rc<Link>,
    reader: Reader,
    /// With the round in which this broker is the controller.
    supervisor: Option<(u32, Task)>,
}

async fn serve(host: MirrorHost, mut jobs: mpsc::UnboundedReceiver<Job>) {
    let (host, mut running) = (Rc::new(Host::new(host)), BTreeMap::new());
    while let Some(job) = jobs.recv().await {
        match job {
            Job::Read(place, read) => {
                if !running.contains_key(&place.mirror.id) {
                    reconcile(&host, &mut running);
                }
                if let Some(Running { reader, .. }) = running.get(&place.mirror.id) {
                    reader.read(place, read);
                }
            }
            Job::Operate(name, operation, reply) => {
                let host = host.clone();
                spawn_local(async move {
                    reply.send(operations::operate(&host, name, operation).await);
                });
            }
            Job::Reconcile => reconcile(&host, &mut running),
        }
    }
}

fn reconcile(host: &Rc<Host>, running: &mut BTreeMap<u64, Running>) {
    let image = host.image();
    running
        .retain(|id, it| image.mirror(*id).is_some_and(|now| now.settings == it.mirror.settings));
    let round = image.controller_round().filter(|_| image.controller_id() == Some(host.id()));
    for mirror in image.mirrors() {
        let it = running.entry(mirror.id).or_insert_with(|| {
            let link = Link::new(host, mirror.settings.clone(), Some(&mirror.source_cluster_id));
            let link = Rc::new(link);
            let reader = Reader::start(host, mirror, &link);
            Running { mirror: mirror.clone(), link, reader, supervisor: None }
        });
        let is_same = std::mem::replace(&mut it.mirror, mirror.clone()).state == mirror.state;
        let round = round.filter(|_| !mirror.is_paused);
        let kept = it.supervisor.take().filter(|(known, _)| is_same && Some(*known) == round);
        let start = |round| (round, supervisor::start(host, mirror, &it.link));
        it.supervisor = kept.or_else(|| round.map(start));
    }
    let is_supervised = |id: &u64| running.get(id).is_some_and(|it| it.supervisor.is_some());
    host.hub().status().findings.retain(|id, _| is_supervised(id));
    host.changed.notify_waiters();
}
