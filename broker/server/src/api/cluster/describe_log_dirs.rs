//! DescribeLogDirs: partition sizes, and the total and free space of the data directory. Synod's
//! own tools also get the state of each replica.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use serde::Serialize;
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_log::key::PartitionKey;
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_replica::partition::ReplicaStatus;
use synod_wire::health::MetadataFault;
use synod_wire::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest,
    DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use synod_wire::schedule::TARGET;
use synod_wire::{RequestHeader, Str};

use crate::api::listing;
use crate::context::Context;
use crate::metrics::DiskSpace;

/// No number is known.
const UNKNOWN_SIZE: i64 = -1;

pub(crate) async fn handle(
    context: &Context,
    _header: &RequestHeader,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if let Err(error_code) = context.check_cluster() {
        return DescribeLogDirsResponse { error_code, ..Default::default() };
    }
    let statuses =
        if request.synod { context.broker().replica_statuses().await } else { HashMap::new() };
    let (count, context) = (context.image().partition_count(), context.clone());
    listing::build(count, move || describe(&context, &Wanted::of(request.topics), &statuses)).await
}

fn describe(
    context: &Context,
    wanted: &Wanted,
    statuses: &HashMap<PartitionKey, ReplicaStatus>,
) -> DescribeLogDirsResponse {
    let told = |key: &PartitionKey| {
        let status = &visible(context, *key, statuses.get(key)?);
        let is_metadata = *key == METADATA_KEY && status.fault().is_none();
        let metadata_fault = is_metadata.then(|| context.broker().metadata_fault()).flatten();
        serde_json::to_string(&Reported { status, metadata_fault }).ok().map(Str::from)
    };
    let image = context.image();
    let mut topics = BTreeMap::<Str, Vec<DescribeLogDirsPartition>>::new();
    for (id, hosted) in context.partitions().all().iter() {
        // A partition without a topic is being deleted.
        let Some(topic) = image.topic_by_id(id) else { continue };
        for (index, view) in hosted.iter() {
            let index = i32::try_from(*index).unwrap_or(i32::MAX);
            if wanted.contains(&topic.name, index) {
                let partition = DescribeLogDirsPartition {
                    partition_index: index,
                    partition_size: i64::try_from(view.log().size()).unwrap_or(i64::MAX),
                    synod: told(&view.key()).unwrap_or_default(),
                    ..DescribeLogDirsPartition::default()
                };
                topics.entry(Str::from(&*topic.name)).or_default().push(partition);
            }
        }
    }
    if let Some(synod) = told(&METADATA_KEY) {
        let name = Str::from(&*TopicImage::metadata_log().name);
        let partition = DescribeLogDirsPartition { synod, ..DescribeLogDirsPartition::default() };
        topics.insert(name, vec![partition]);
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name, partitions }
    });
    let data_dir = &context.config().data_dir;
    let (total_bytes, usable_bytes) = space(data_dir);
    let shown = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.clone());
    let result = DescribeLogDirsResult {
        log_dir: shown.display().to_string().into(),
        topics: topics.collect(),
        total_bytes,
        usable_bytes,
        is_cordoned: image.is_cordoned(context.broker().id()),
        ..DescribeLogDirsResult::default()
    };
    DescribeLogDirsResponse { results: vec![result], ..DescribeLogDirsResponse::default() }
}

/// A status without what it reveals about schedules of topics that the client may not describe.
fn visible(context: &Context, key: PartitionKey, status: &ReplicaStatus) -> ReplicaStatus {
    let mut status = status.clone();
    status.schedule = status.schedule.take().and_then(|mut schedule| {
        let image = context.image();
        let topic =
            image.topic_by_id(TopicId::of(key)).filter(|it| context.may_describe(&it.name))?;
        if !topic.configs.get(TARGET).is_some_and(|target| context.may_describe(target)) {
            let hidden = "the reason is shown only with Describe on the target topic";
            schedule.blocked = schedule.blocked.map(|_| hidden.into());
        }
        Some(schedule)
    });
    status
}

/// One replica, for Synod's own tools.
#[derive(Serialize)]
struct Reported<'a> {
    #[serde(flatten)]
    status: &'a ReplicaStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata_fault: Option<MetadataFault>,
}

/// Which partitions a client wants to hear of.
enum Wanted {
    All,
    These(BTreeMap<Str, BTreeSet<i32>>),
}

impl Wanted {
    fn of(topics: Option<Vec<DescribableLogDirTopic>>) -> Self {
        let Some(topics) = topics else { return Self::All };
        let mut wanted = BTreeMap::<Str, BTreeSet<i32>>::new();
        for topic in topics {
            wanted.entry(topic.topic).or_default().extend(topic.partitions);
        }
        Self::These(wanted)
    }

    fn contains(&self, topic: &str, partition: i32) -> bool {
        match self {
            Self::All => true,
            Self::These(topics) => topics.get(topic).is_some_and(|set| set.contains(&partition)),
        }
    }
}

/// Bytes of the file system that holds the data directory: all, and those still to be had.
fn space(data_dir: &Path) -> (i64, i64) {
    let Some(space) = DiskSpace::of(data_dir) else { return (UNKNOWN_SIZE, UNKNOWN_SIZE) };
    let bytes = |size: u64| i64::try_from(size).unwrap_or(i64::MAX);
    (bytes(space.total_size), bytes(space.free_size))
}
