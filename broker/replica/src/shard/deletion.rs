//! Deletes the start of a log on request. The log start offset of a tiered partition is in the
//! metadata, so the controller decides it first.

use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::controller::{Answer, Ask};
use synod_cluster::metadata::TopicId;
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;

use super::Shard;
use crate::calls::Calls;
use crate::partition::{DeleteReply, DeletionError, PartitionError};

impl Shard {
    /// As [`Partition::delete`](crate::partition::Partition::delete), for both tiers.
    pub(super) fn delete_records(
        &mut self,
        key: PartitionKey,
        before: Option<u64>,
        reply: Option<DeleteReply>,
    ) -> Result<(), PartitionError> {
        let Some(partition) = self.partitions.activate(&key) else {
            reply.into_iter().for_each(|it| it.send(Err(DeletionError::NotHosted)));
            return Ok(());
        };
        let view = partition.view().clone();
        let end = before.unwrap_or(view.high_watermark());
        let is_rejected = view.leading_round().is_none() || end > view.high_watermark();
        if is_rejected || reply.is_none() && !view.uses_tiering() {
            return partition.delete(before, reply, &mut self.effects);
        }
        let reply = reply.unwrap_or_else(|| Reply::new(drop));
        let calls = self.inbox.calls().clone();
        if view.uses_tiering() {
            delete_tiered(&calls, key, end, reply);
            return Ok(());
        }
        let deleted = move |result| match result {
            // Tiering was enabled meanwhile, and the first upload may have the deleted records.
            Ok(start) if view.uses_tiering() => delete_tiered(&calls, key, start, reply),
            result => reply.send(result),
        };
        partition.delete(before, Some(Reply::new(deleted)), &mut self.effects)
    }
}

fn delete_tiered(calls: &Calls, key: PartitionKey, end: u64, reply: DeleteReply) {
    let reply = reply.or_if_dropped(Err(DeletionError::NotLeader));
    let (first, second) = (calls.clone(), calls.clone());
    let deleted = move |result| match result {
        Ok(_) => respond_when_visible(&second, key, end, reply),
        Err(error) => reply.send(Err(error)),
    };
    let decided = move |response| {
        if response == Ok(Answer::Done(Ok(()))) {
            first.delete_local(key, end, Reply::new(deleted));
        }
    };
    let trim = ArchiveRequest::Trim(TopicId::of(key), key.partition, end);
    calls.ask(Ask::Archive(trim), Reply::new(decided));
}

fn respond_when_visible(calls: &Calls, key: PartitionKey, end: u64, reply: DeleteReply) {
    let Some(view) = calls.view(key).filter(|it| it.leading_round().is_some()) else { return };
    if view.start() >= end {
        return reply.send(Ok(view.start()));
    }
    let later = calls.clone();
    calls.after(1, move || respond_when_visible(&later, key, end, reply));
}
