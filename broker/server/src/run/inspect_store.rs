//! Reads the backups in an object store without running a broker.

use std::path::Path;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use serde_json::Value;
use synod_archive::Host;
use synod_cluster::config::ObjectStoreConfig;
use synod_cluster::state_log::Now;
use synod_wire::backup::BackupCommand;

struct Process;

impl Host for Process {
    fn now(&self) -> Now {
        crate::clock::now()
    }

    fn sleep(&self, ms: u64) -> LocalBoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }
}

/// Lists or verifies backups, and changes nothing.
///
/// # Errors
/// The settings name no usable store, it fails, or it lacks the backup.
pub async fn inspect_store(
    config: &ObjectStoreConfig,
    command: BackupCommand,
) -> Result<Value, String> {
    let url = config.url.as_deref().ok_or("the configuration does not set object_store.url")?;
    if let Some(path) = url.strip_prefix("file://") {
        Path::new(path).read_dir().map_err(|error| format!("cannot read {path}: {error}"))?;
    }
    let store = synod_object_store::open(config)?;
    synod_archive::inspect(store, Box::new(Process), command).await.map_err(|it| it.to_string())
}
