//! Replaces and cancels scheduled records, in whichever partition another client has put them.

use synod_wire::jobs::Command;
use synod_wire::schedule::SCHEDULE_ID;
use synod_wire::{ErrorCode, partition_for_key};

use super::{Producer, ProducerRecord, Receipt};
use crate::Error;
use crate::admin::Admin;

impl Producer {
    /// Writes a record with the header `synod-schedule-id`, so that it replaces the pending record
    /// with that id in any partition, or in its own if it names one. Without a value, it cancels
    /// that record.
    ///
    /// Also returns whether such a record was pending just before. That is `None` below cluster
    /// version 8, where only the partition of the record's key or id is affected.
    ///
    /// ```no_run
    /// # use synod_client::producer::{Producer, ProducerRecord};
    /// # async fn example(producer: Producer) -> Result<(), synod_client::Error> {
    /// let id = Some("trial-42".into());
    /// let cancellation = ProducerRecord::new("reminders-later").header("synod-schedule-id", id);
    /// let (_, has_matched) = producer.write_scheduled(cancellation).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Producer::write`], or a partition of the topic has no leader.
    pub async fn write_scheduled(
        &self,
        mut record: ProducerRecord,
    ) -> Result<(Receipt, Option<bool>), Error> {
        let has_matched = self.route_scheduled(&mut record).await?;
        Ok((self.write(record).await?, has_matched))
    }

    /// Gives a record the partition in which its schedule id is pending, and cancels the id in any
    /// others. A record without an id stays as it is.
    pub async fn route_scheduled(
        &self,
        record: &mut ProducerRecord,
    ) -> Result<Option<bool>, Error> {
        let header = record.headers.iter().rfind(|(name, _)| *name == SCHEDULE_ID);
        let Some(id) = header.and_then(|(_, id)| id.clone()) else { return Ok(None) };
        let (admin, topic) = (Admin::new(self.handle.shared.cluster.clone()), record.topic.clone());
        let find = Command::FindScheduled { topic: topic.to_string(), id: id.to_vec() };
        let pending: Option<Vec<i32>> = match admin.job_command(&topic, &find).await {
            Err(
                Error::Unsupported { .. }
                | Error::Broker {
                    code:
                        ErrorCode::INVALID_REQUEST
                        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                        | ErrorCode::GROUP_ID_NOT_FOUND,
                    ..
                },
            ) => None,
            found => Some(found?),
        };
        if let Some(partition) = record.partition {
            return Ok(pending.map(|it| it.contains(&partition)));
        }
        if let Some((first, others)) = pending.as_ref().and_then(|it| it.split_first()) {
            record.partition = Some(*first);
            for partition in others {
                let cancellation = ProducerRecord::new(topic.clone()).partition(*partition);
                self.write(cancellation.header(SCHEDULE_ID, Some(id.clone()))).await?;
            }
        } else if record.key.is_none() {
            let count = admin.cluster().topic(&topic, false).await?.partitions.len().max(1);
            record.partition = Some(partition_for_key(&id, count as u32).cast_signed());
        }
        Ok(pending.map(|it| !it.is_empty()))
    }
}
