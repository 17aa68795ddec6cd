//! The thread for the object store, and the restore of a cluster at its startup.

use std::time::Duration;

use synod_archive::format::BackupKeys;
use synod_archive::{Fault, Limits, Parts, Store};
use synod_cluster::config::Config;
use synod_cluster::controller::request::SecurityItem;
use synod_cluster::metadata::archive::Task;
use tokio::time::{Instant, sleep};

use super::{ServeError, runtime};
use crate::broker::Broker;
use crate::handles::response::answer;
use crate::http::{Health, Readiness};
use crate::security::read_file;

/// Threads that read and write the objects of a directory.
const BLOCKING_THREADS: usize = 16;

/// Time between two log lines about a restore, and between two attempts to begin it.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The object store of a broker, with the keys for its backups.
pub(super) struct OpenStore {
    store: Box<dyn Store>,
    keys: BackupKeys,
}

/// `None`: the broker has no object store.
pub(super) fn open(config: &Config) -> Result<Option<OpenStore>, String> {
    if config.object_store.url.is_none() {
        return Ok(None);
    }
    let keys = config.backup.key_file.as_deref().map(|path| read_file(path, str::parse));
    let keys = keys.transpose().map_err(|error| format!("backup.key_file: {error}"))?;
    let store = synod_object_store::open(&config.object_store)?;
    Ok(Some(OpenStore { store, keys: keys.unwrap_or_default() }))
}

/// Must be called before the shards start.
pub(super) fn start(broker: &Broker, OpenStore { store, keys }: OpenStore) -> std::io::Result<()> {
    let run = synod_archive::run(Parts {
        hub: broker.archive().clone(),
        calls: broker.calls().clone(),
        store,
        config: broker.config().clone(),
        statics: broker.statics().clone(),
        clock: Box::new(crate::clock::now),
        random: u128::from_be_bytes(crate::random::random_id()?) as u64,
        limits: Limits::default(),
        keys,
    });
    let thread = std::thread::Builder::new().name("archive".into());
    thread
        .spawn(|| match runtime::new("blocking-archive", BLOCKING_THREADS) {
            Ok(runtime) => runtime.block_on(run()),
            Err(error) => {
                tracing::error!(%error, "cannot start the archive thread; restart the broker")
            }
        })
        .map(drop)
}

/// Begins the restore that the settings name, and waits for the end of any restore of the cluster.
pub(super) async fn restore(broker: &Broker, health: &Health) -> Result<(), ServeError> {
    while let Some(name) = &broker.config().backup.restore {
        let (reply, begun) = answer();
        broker.archive().restore_cluster(name.to_string(), reply);
        match begun.await.map_err(|_| ServeError::NotReady)? {
            Ok(()) => break,
            Err(Fault::Unavailable(reason)) => {
                tracing::warn!(reason, "cannot begin the restore; retrying");
                health.set(Readiness::Starting(format!("cannot begin the restore: {reason}")));
                sleep(LOG_INTERVAL).await;
            }
            Err(fault) => return Err(ServeError::Restore(fault.to_string())),
        }
    }
    let (mut images, mut logged) = (broker.image_reader().clone(), None::<Instant>);
    while let Some(job) = images
        .image()
        .catalog()
        .state
        .job
        .clone()
        .filter(|it| matches!(it.task, Task::RestoreCluster(_)))
    {
        let it = job.status;
        let mut text =
            format!("{}: {} of {} MiB", it.title, it.done_bytes >> 20, it.total_bytes >> 20);
        text.extend(
            it.problem.iter().map(|problem| format!("; retrying after an error: {problem}")),
        );
        if logged.is_none_or(|it| it.elapsed() >= LOG_INTERVAL) {
            logged = Some(Instant::now());
            match it.problem {
                Some(_) => tracing::warn!("{text}"),
                None => tracing::info!("{text}"),
            }
        }
        health.set(Readiness::Starting(text));
        drop(tokio::time::timeout(LOG_INTERVAL, images.changed()).await);
    }
    let image = images.image();
    if let Some(status) = image.catalog().state.history.last().filter(|_| logged.is_some()) {
        status.notes.iter().for_each(|note| tracing::warn!("after the {}: {note}", status.title));
        broker.carried_out(image.end(), LOG_INTERVAL).await;
    }
    // A backup lacks the cluster's secret. Even an empty change creates one.
    if image.security().secret.is_none() && image.security().size() > 0 {
        let created = broker.controller().alter_security(vec![SecurityItem::Make(Vec::new())]);
        if let Some(Err(error)) = created.await.pop() {
            tracing::warn!(%error, "cannot create the cluster's secret; restart this broker");
        }
    }
    Ok(())
}
