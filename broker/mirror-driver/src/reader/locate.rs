//! Finds the leaders of a source's partitions, and queries their offsets and leader epochs.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_client::cluster::Broker;
use synod_client::{Connection, Error};
use synod_cluster::metadata::TopicId;
use synod_mirror::{Fault, Located};
use synod_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use synod_wire::messages::metadata::{MetadataResponse, MetadataResponseTopic};
use synod_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use synod_wire::{ErrorCode, Request, Str};

use super::check;
use crate::link::{Link, fault};

/// A slow broker holds up the others' partitions for at most this time.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The timestamps that stand for the log start and the high watermark.
const START: i64 = -2;
const END: i64 = -1;

#[derive(Debug)]
pub(crate) struct Wanted {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: TopicId,
    pub(crate) partition: u32,
    /// The leader epoch whose end is wanted.
    pub(crate) epoch: Option<i32>,
}

/// The leader's address and what it has.
type Outcome = Result<(Rc<str>, Located), Fault>;

/// A partition with its place in the caller's list and its current leader epoch.
type Led<'a> = (usize, &'a Wanted, i32);

/// An error code, a leader epoch and an offset, by topic and partition.
type Offsets = BTreeMap<(Str, i32), (ErrorCode, i32, i64)>;

pub(crate) struct Locator {
    link: Rc<Link>,
    connections: BTreeMap<Rc<str>, Connection>,
}

impl Locator {
    pub(crate) fn new(link: Rc<Link>) -> Locator {
        Locator { link, connections: BTreeMap::new() }
    }

    /// Returns an outcome for each partition, in their order.
    pub(crate) async fn locate(&mut self, wanted: &[Wanted]) -> Vec<Outcome> {
        let mut topics: Vec<&str> = wanted.iter().map(|it| &*it.topic).collect();
        topics.sort_unstable();
        topics.dedup();
        let metadata = match self.link.describe(&topics).await {
            Ok(metadata) => metadata,
            Err(fault) => return vec![Err(fault); wanted.len()],
        };
        let topics = metadata.topics.iter().filter_map(|it| Some((it.name.as_deref()?, it)));
        let topics: BTreeMap<_, _> = topics.collect();
        let (mut outcomes, mut by_leader) = (BTreeMap::new(), BTreeMap::<_, Vec<Led<'_>>>::new());
        for (at, it) in wanted.iter().enumerate() {
            match leader(&metadata, topics.get(&*it.topic).copied(), it) {
                Ok((address, epoch)) => by_leader.entry(address).or_default().push((at, it, epoch)),
                Err(fault) => drop(outcomes.insert(at, Err(fault))),
            }
        }
        self.connections.retain(|_, it| !it.is_closed());
        by_leader.values_mut().for_each(|led| led.sort_by_key(|(_, it, _)| &it.topic));
        let asked = join_all(by_leader.iter().map(|(address, led)| self.ask(address, led))).await;
        for ((address, led), asked) in by_leader.into_iter().zip(asked) {
            for (at, it, epoch) in led {
                let offsets = asked.as_ref().map(|(_, offsets)| offsets).map_err(Fault::clone);
                let located = offsets.and_then(|offsets| located(offsets, it, epoch));
                outcomes.insert(at, located.map(|located| (address.clone(), located)));
            }
            self.connections.extend(asked.ok().map(|(connection, _)| (address, connection)));
        }
        outcomes.into_values().collect()
    }

    async fn ask(
        &self,
        address: &str,
        led: &[Led<'_>],
    ) -> Result<(Connection, [Offsets; 3]), Fault> {
        let connection = match self.connections.get(address) {
            Some(connection) => connection.clone(),
            None => self.link.open(address).await?,
        };
        let (starts, ends) = (offsets(&connection, led, START), offsets(&connection, led, END));
        let (starts, ends, epochs) =
            tokio::try_join!(starts, ends, epoch_ends(&connection, led)).map_err(fault)?;
        Ok((connection, [starts, ends, epochs]))
    }
}

/// The address and the epoch of a partition's leader.
fn leader(
    metadata: &MetadataResponse,
    topic: Option<&MetadataResponseTopic>,
    wanted: &Wanted,
) -> Result<(Rc<str>, i32), Fault> {
    let Some(topic) = topic.filter(|it| it.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    else {
        return Err(Fault::lasting(
            "the source no longer has this topic; keep it with `synod mirror failover`, or delete it",
        ));
    };
    check(topic.error_code)?;
    // A source that had no topic ids gets them in an upgrade.
    if ![[0; 16], topic.topic_id.0].contains(&wanted.topic_id.bytes()) {
        return Err(Fault::lasting(
            "the source has deleted this topic and created another with its name; keep the old one \
             with `synod mirror failover`, or delete it here to copy the new one",
        ));
    }
    let index = wanted.partition.cast_signed();
    let is_it = |it: &&synod_wire::messages::metadata::MetadataResponsePartition| {
        it.partition_index == index
    };
    let partition = topic.partitions.get(wanted.partition as usize).filter(is_it);
    let partition = partition.or_else(|| topic.partitions.iter().find(is_it));
    let found = partition.and_then(|partition| {
        let broker = metadata.brokers.iter().find(|it| it.node_id == partition.leader_id)?;
        let broker = Broker { id: 0, host: (*broker.host).into(), port: broker.port, rack: None };
        Some((broker.address().into(), partition.leader_epoch))
    });
    match found {
        Some((_, ..0)) => {
            Err(Fault::lasting("the source reports no leader epochs; it needs Kafka 2.1"))
        }
        found => found.ok_or_else(|| Fault::passing("the partition has no leader at the source")),
    }
}

fn located(all: &[Offsets; 3], wanted: &Wanted, leader_epoch: i32) -> Result<Located, Fault> {
    let key = (Str::from(&*wanted.topic), wanted.partition.cast_signed());
    let found = |offsets: &Offsets| {
        let (code, epoch, offset) =
            offsets.get(&key).copied().unwrap_or((ErrorCode::UNKNOWN_SERVER_ERROR, -1, -1));
        check(code).map(|()| u64::try_from(offset).ok().map(|offset| (epoch, offset)))
    };
    let offset = |offsets| {
        let missing = || Fault::passing("the source reports no offsets for this partition");
        found(offsets)?.map(|(_, offset)| offset).ok_or_else(missing)
    };
    let epoch_end = wanted.epoch.map(|_| found(&all[2])).transpose()?.flatten();
    Ok(Located {
        leader_epoch,
        start: offset(&all[0])?,
        high_watermark: offset(&all[1])?,
        epoch_end,
    })
}

/// Groups the partitions of a request by topic.
fn by_topic<T, P>(
    led: &[Led<'_>],
    partition: impl Fn(&Led<'_>) -> P,
    topic: fn(Str, Vec<P>) -> T,
) -> Vec<T> {
    let topics = led.chunk_by(|a, b| a.1.topic == b.1.topic);
    topics
        .map(|led| topic((*led[0].1.topic).into(), led.iter().map(&partition).collect()))
        .collect()
}

async fn send<R: Request>(connection: &Connection, request: &R) -> Result<R::Response, Error> {
    connection.start(request, TIMEOUT).await?.await
}

async fn offsets(
    connection: &Connection,
    led: &[Led<'_>],
    timestamp: i64,
) -> Result<Offsets, Error> {
    let partition = |&(_, it, current_leader_epoch): &Led<'_>| ListOffsetsPartition {
        partition_index: it.partition.cast_signed(),
        current_leader_epoch,
        timestamp,
    };
    let topics = by_topic(led, partition, |name, partitions| ListOffsetsTopic { name, partitions });
    let request = ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() };
    let found = send(connection, &request).await?.topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |it| {
            ((topic.name.clone(), it.partition_index), (it.error_code, it.leader_epoch, it.offset))
        })
    });
    Ok(found.collect())
}

async fn epoch_ends(connection: &Connection, led: &[Led<'_>]) -> Result<Offsets, Error> {
    let led: Vec<_> = led.iter().filter(|(_, it, _)| it.epoch.is_some()).copied().collect();
    if led.is_empty() {
        return Ok(Offsets::new());
    }
    let partition = |&(_, it, current_leader_epoch): &Led<'_>| OffsetForLeaderPartition {
        partition: it.partition.cast_signed(),
        current_leader_epoch,
        leader_epoch: it.epoch.unwrap_or(-1),
    };
    let topics =
        by_topic(&led, partition, |topic, partitions| OffsetForLeaderTopic { topic, partitions });
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
    let found = send(connection, &request).await?.topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |it| {
            ((topic.topic.clone(), it.partition), (it.error_code, it.leader_epoch, it.end_offset))
        })
    });
    Ok(found.collect())
}
