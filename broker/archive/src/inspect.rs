//! The commands that need only the store, for when its cluster is lost.

use serde_json::{Value, json};
use synod_cluster::config::StoreAccess;
use synod_wire::backup::BackupCommand;

use crate::fault::{Fault, Result};
use crate::format::names;
use crate::limits::Limits;
use crate::objects::{Host, Objects};
use crate::store::Store;

/// Lists or verifies backups, with the same response as a broker. It never changes the store.
///
/// # Errors
/// The store has failed, the backup does not exist, or the command needs a cluster.
pub async fn inspect(
    store: Box<dyn Store>,
    host: Box<dyn Host>,
    command: BackupCommand,
) -> Result<Value> {
    let hub = std::sync::Arc::default();
    let objects = Objects::new(store, host, hub, StoreAccess::ReadOnly, Limits::default(), 0);
    match command {
        BackupCommand::ListBackups => {
            let files = objects.list(names::BACKUPS).await?;
            let backups = objects.read_entries(&files, Vec::new()).await?;
            Ok(backups.iter().map(|backup| json!(backup.info)).collect())
        }
        BackupCommand::ListBackupTopics { backup } => {
            let backup = objects.find_backup(&backup, Vec::new()).await?;
            Ok(json!(objects.contents(&backup).await?.topic_infos()))
        }
        BackupCommand::VerifyBackup { backup, from, .. } => {
            let backup = objects.find_backup(&backup, Vec::new()).await?;
            Ok(json!(objects.verify(&backup, from).await?))
        }
        _ => Err(Fault::Rejected("this command needs a running cluster".into())),
    }
}
