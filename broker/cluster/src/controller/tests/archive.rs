//! Jobs of the object store.

use synod_wire::backup::{BackupInfo, JobState, JobStatus};

use super::*;
use crate::controller::archive::{ArchiveRequest, JobStep, handle};
use crate::controller::disks::Disks;
use crate::metadata::archive::{Backup, Catalog, Task};

#[test]
fn deleting_a_backup_cancels_only_its_own_job() {
    let mut cluster = Cluster::of(1);
    let mut job_after = |request| {
        cluster.take(handle(&cluster.image, &request, &cluster.context).unwrap());
        cluster.image.catalog().state.job.as_ref().map(|it| it.status.id)
    };
    let task = Task::Backup { name: "b".into(), is_full: false, is_scheduled: false };
    let id = job_after(ArchiveRequest::Begin(Box::new(task))).unwrap();
    assert_eq!(job_after(ArchiveRequest::DeleteBackup(id - 1)), Some(id));
    assert_eq!(job_after(ArchiveRequest::DeleteBackup(id)), None);
}

/// A cluster whose first backup is running.
struct Backups(Cluster);

impl Backups {
    fn new() -> Backups {
        let mut backups = Backups(Cluster::of(1));
        let task = Task::Backup { name: "b".into(), is_full: false, is_scheduled: true };
        backups.decide(ArchiveRequest::Begin(Box::new(task)));
        backups
    }

    fn decide(&mut self, request: ArchiveRequest) -> &Catalog {
        self.0.take(handle(&self.0.image, &request, &self.0.context).unwrap());
        self.0.image.catalog()
    }

    fn status(&self) -> JobStatus {
        self.0.image.catalog().state.job.clone().unwrap().status
    }

    fn step(&mut self, step: JobStep) -> &Catalog {
        let round = self.0.image.controller_round().unwrap();
        self.decide(ArchiveRequest::Step { job: self.status().id, round, step: Box::new(step) })
    }

    fn finish(&mut self, state: JobState, partial: bool) -> &Catalog {
        let info = BackupInfo { id: self.status().id, scheduled: true, ..BackupInfo::default() };
        self.step(JobStep::AddBackup(Backup { info, ..Backup::default() }.into()));
        self.step(JobStep::Report(JobStatus { state, partial, ..self.status() }))
    }
}

#[test]
fn backup_holds_nothing_back_while_it_is_stuck_or_a_disk_is_low() {
    let mut backups = Backups::new();
    backups.step(JobStep::HoldCompaction(true));
    for (is_stuck, free_percent, holds) in
        [(false, 50, true), (true, 50, false), (false, 14, false), (false, 16, true)]
    {
        backups.0.context.disks = Disks::of(1 << 30, &[90, free_percent]);
        let status = JobStatus { problem: is_stuck.then(String::new), ..backups.status() };
        let catalog = backups.step(JobStep::Report(status));
        assert_eq!([catalog.holds_records(), catalog.holds_compaction()], [holds; 2]);
    }
}

#[test]
fn failed_job_keeps_only_a_partial_backup() {
    assert_eq!(Backups::new().finish(JobState::Failed, true).backups.len(), 1);
    assert_eq!(Backups::new().finish(JobState::Failed, false).backups.len(), 0);
}

#[test]
fn corrupt_backup_causes_one_full_upload_and_counts_again_once_it_is_intact() {
    let mut backups = Backups::new();
    let backup = backups.finish(JobState::Succeeded, false).backups[0].info.id;
    for (is_intact, generation) in [(true, 0), (false, 1), (false, 1), (true, 1)] {
        let catalog = backups.decide(ArchiveRequest::SetVerified { backup, is_intact });
        assert_eq!(catalog.state.generation, generation);
        assert_eq!(catalog.state.intact_backup.is_some(), is_intact);
        assert_eq!(catalog.complete_backups().count(), usize::from(is_intact));
    }
}
