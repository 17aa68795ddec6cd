//! The work of a partition's leader. It proceeds in steps whose results are durable, in the
//! metadata or in the log, so the next leader continues where this one stopped.

mod append;
mod plan;
mod repair;
mod restore;
mod retention;
mod save;
mod tiering;
mod upload;

use std::rc::Rc;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::Shared;
pub(crate) use restore::unfinished_transactions;
pub(crate) use save::Scope;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::metadata::archive::Archived;
use synod_cluster::metadata::{DEFAULTS_LEVEL, TopicId};
use synod_log::PartitionKey;
use synod_replica::partition::PartitionView;
pub(crate) use tiering::Tiering;

use crate::context::{Archive, Task, request, unless};
use crate::fault::{Result, unavailable};
use crate::peers::Progress;

/// A replica in one round of its leadership.
#[derive(Clone)]
pub(crate) struct Leader {
    archive: Rc<Archive>,
    view: Arc<PartitionView>,
    round: u32,
    /// Identifies this process in the names of its uploads.
    uploader: u32,
}

impl Leader {
    pub(crate) fn of(archive: &Rc<Archive>, key: PartitionKey) -> Result<Leader> {
        let led = archive.calls.view(key).and_then(|view| Some((view.leading_round()?, view)));
        let (round, view) = led.ok_or_else(|| unavailable("the partition has no leader"))?;
        // After a takeover, it also differs from a copy of this process's memory.
        let identity = [archive.random, archive.fence().token.term].map(u64::to_be_bytes);
        let uploader = crc32fast::hash(identity.as_flattened());
        Ok(Leader { archive: archive.clone(), view, round, uploader })
    }

    fn topic(&self) -> TopicId {
        TopicId::of(self.view.key())
    }

    fn leads(&self) -> bool {
        self.view.leading_round() == Some(self.round)
    }

    fn archived(&self) -> Archived {
        self.view.archived().as_deref().cloned().unwrap_or_default()
    }

    /// Starts a step that needs no caller to go on. If one is running, it returns that instead.
    fn start<F: Future<Output = Result> + 'static>(
        &self,
        step: impl FnOnce(Leader) -> F,
    ) -> Shared<Task<Result>> {
        let archive = self.archive.clone();
        let key = self.view.key();
        let mut steps = self.archive.steps.borrow_mut();
        let start = || {
            let step = step(self.clone());
            let (sender, result) = tokio::sync::oneshot::channel();
            self.archive.spawn(async move {
                drop(sender.send(step.await));
                archive.steps.borrow_mut().remove(&key);
            });
            result.map(|received| received.map_err(unavailable)?).boxed_local().shared()
        };
        steps.entry(key).or_insert_with(start).clone()
    }

    /// Takes steps until the work is done, or it is time to report the progress.
    async fn drive<F: Future<Output = Result> + 'static>(
        &self,
        progress: impl Fn() -> Result<Progress>,
        step: impl Fn(Leader) -> F,
    ) -> Result<Progress> {
        let steps = async {
            while self.leads() && matches!(progress()?, Progress::At(_)) {
                self.start(&step).await?;
            }
            Ok(())
        };
        unless(self.archive.sleep(self.archive.limits.period_ms), steps).await.unwrap_or(Ok(()))?;
        progress()
    }

    /// Has the controller decide the version after that of `next`, and waits until it is in force.
    async fn commit(&self, mut next: Archived) -> Result {
        let version = next.version + 1;
        if self.archive.image().has_level(DEFAULTS_LEVEL) {
            next.uploaders.add(version, self.uploader);
        }
        let index = self.view.key().partition;
        let next = Arc::new(Archived { version, round: self.round, ..next });
        self.archive
            .decide(ArchiveRequest::SetPartition(self.topic(), index, next))
            .await
            .map_err(unavailable)?;
        self.wait(|| self.archived().version >= version).await
    }

    /// Waits for something that replication is about to bring, while this replica leads.
    async fn wait(&self, condition: impl Fn() -> bool) -> Result {
        self.archive.expect(|| condition() || !self.leads()).await?;
        self.leads().then_some(()).ok_or_else(|| unavailable("the leader has changed"))
    }

    /// Waits until the log of a round is decided up to an offset.
    pub(crate) async fn wait_until_decided(self, round: u32, end: u64) -> Result {
        let leader = Leader { round, ..self };
        leader.wait(|| leader.view.high_watermark() >= end).await
    }

    async fn delete_local(&self, before: u64) -> Result {
        if before > self.view.log().start() {
            let deleted =
                request(|reply| self.archive.calls.delete_local(self.view.key(), before, reply));
            deleted.await?.map_err(unavailable)?;
        }
        Ok(())
    }
}
