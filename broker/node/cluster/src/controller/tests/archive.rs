//! Jobs of the object store.

use super::*;
use crate::controller::archive::{ArchiveRequest, handle};
use crate::metadata::ARCHIVE_LEVEL;
use crate::metadata::archive::Task;

#[test]
fn deleting_a_backup_cancels_only_its_own_job() {
    let mut cluster = Cluster::of(1);
    cluster.take(vec![MetadataRecord::VersionRaised { version: ARCHIVE_LEVEL }]);
    let mut job_after = |request| {
        cluster.take(handle(&cluster.image, &request, &cluster.context).unwrap());
        cluster.image.catalog().state.job.as_ref().map(|it| it.status.id)
    };
    let task = Task::Backup { name: "b".into(), is_full: false, is_scheduled: false };
    let id = job_after(ArchiveRequest::Begin(Box::new(task))).unwrap();
    assert_eq!(job_after(ArchiveRequest::DeleteBackup(id - 1)), Some(id));
    assert_eq!(job_after(ArchiveRequest::DeleteBackup(id)), None);
}
