//! Checks that all brokers can use the object store.

use synod_client_core::admin::Admin;
use synod_wire::backup::{ArchiveStatus, BackupCommand};

use super::cluster_finding;
use super::finding::{Finding, Status};
use crate::commands::backup::send;
use crate::terminal::output::Failure;

/// Finds nothing in a cluster without a store.
pub(super) async fn examine(admin: &Admin) -> Vec<Finding> {
    let Ok(ArchiveStatus { url: Some(url), .. }) = send(admin, BackupCommand::ArchiveStatus).await
    else {
        return Vec::new();
    };
    let problems = match send(admin, BackupCommand::CheckObjectStore).await {
        Ok(problems) => problems,
        Err(Failure::Failed(reason)) => vec![reason],
        Err(_) => vec!["the check has failed".into()],
    };
    let ok = problems.is_empty().then(|| {
        (Status::Ok, format!("all running brokers can write, list, read and delete in {url}"))
    });
    let all = problems.into_iter().map(|it| (Status::Problem, it)).chain(ok);
    all.map(|(status, detail)| cluster_finding("object-store", status, detail)).collect()
}
