//! Reads single records on the cluster's shared connections, without a consumer.

use std::time::Duration;

use tokio::time::Instant;

use super::fetch::{self, Asked, Content};
use super::fetched::Fetched;
use super::session::{ENDING, Increment};
use super::{ConsumerConfig, ConsumerRecord};
use crate::cluster::{Isolation, OffsetSpec, PerPartition, TopicPartition};
use crate::{Cluster, Connection, Error};

/// Bytes to request. A broker returns the first batch even if it is larger.
const FETCH_SIZE: i32 = 4096;

const ISOLATION: Isolation = Isolation::ReadUncommitted;

/// The first record at or after `offset`; `None` if only transaction markers follow.
pub(crate) async fn first_record(
    cluster: &Cluster,
    partition: &TopicPartition,
    mut offset: i64,
) -> Result<Option<ConsumerRecord>, Error> {
    let config = ConsumerConfig::default()
        .isolation(ISOLATION)
        .max_fetch_wait(Duration::ZERO)
        .max_partition_fetch_size(FETCH_SIZE);
    loop {
        let request = |connection, _| fetch(connection, &config, partition, offset);
        let content = match cluster.ask_leaders([partition.clone()], request).await.pop_first() {
            Some((_, Ok(Some(content)))) => content,
            Some((_, Err(error))) if fetch::is_out_of_range(&error) => {
                let all = [partition.clone()];
                let start = cluster.list_offsets(all, OffsetSpec::Beginning, ISOLATION).await;
                let start = start.into_values().next().transpose()?.flatten();
                offset = start.map(|it| it.offset).filter(|start| *start > offset).ok_or(error)?;
                continue;
            }
            Some((_, Err(error))) => return Err(error),
            _ => return Ok(None),
        };
        let (before, mut records) = (offset, Vec::new());
        let mut fetched = Fetched::new(partition.clone(), content.batches, Vec::new());
        fetched.read(&mut offset, ISOLATION, config.max_batch_size, 1, &mut records, &mut 0)?;
        if !records.is_empty() || offset == before || offset >= content.high_watermark {
            return Ok(records.pop());
        }
    }
}

/// One fetch request without a session.
async fn fetch(
    connection: Connection,
    config: &ConsumerConfig,
    partition: &TopicPartition,
    offset: i64,
) -> Result<PerPartition<Option<Content>>, Error> {
    let changed = vec![Asked {
        partition: partition.clone(),
        offset,
        leader_epoch: -1,
        last_epoch: -1,
        shared_epoch: -1,
        generation: 0,
        at: Instant::now(),
    }];
    let all = Increment { session_id: 0, session_epoch: ENDING, changed, forgotten: Vec::new() };
    let response = connection.send(&fetch::request(config, &all)).await?;
    let answer = fetch::answers(response, &all.changed, Default::default())?.pop();
    Ok([(partition.clone(), answer.map(|it| it.result).transpose())].into())
}
