//! Selects the source topics to copy, and adds them and their partitions to the mirror.

use std::collections::BTreeMap;

use synod_client::cluster::Topic;
use synod_cluster::controller::Ask;
use synod_cluster::controller::mirrors::{MirrorRequest, SourceTopic};
use synod_cluster::controller::request::{CreatePartitions, MorePartitions, NewTopic};
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_cluster::text::shown;
use synod_mirror::Fault;
use synod_server::random_topic_id;
use synod_wire::mirror::{MirrorState, MirroredTopicStatus, SourceQuery};

use super::{Notes, Scan, settings};

/// Most topics in one request to the controller.
const TOPIC_COUNT: usize = 100;

/// For each partition: the end of the source's copy, and when that was last complete.
type Shared = Vec<(u64, i64)>;

/// The topics to add; a topic that continues a local one comes with that and with what they share.
#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) new: Vec<&'a Topic>,
    pub(super) reversed: Vec<(&'a Topic, TopicId, Shared)>,
}

impl Scan<'_> {
    /// The source's topic from which a local one is or was copied by this mirror.
    pub(super) fn source_of(&self, local: &TopicImage) -> Option<&Topic> {
        let mirrored =
            local.mirror.as_ref().filter(|mirrored| mirrored.mirror == self.mirror.id)?;
        let topic = self.source.topic(&local.name)?;
        [[0; 16], topic.id.0].contains(&mirrored.source_id.bytes()).then_some(topic)
    }

    /// The local topics that are being copied, each with its source.
    pub(super) fn copied(&self) -> Vec<(&TopicImage, &Topic)> {
        let topics = self.image.topics().filter(|topic| topic.mirror_state().is_some());
        topics.filter_map(|local| Some((&**local, self.source_of(local)?))).collect()
    }

    /// The source's copies of this cluster's topics, by name.
    pub(super) fn copies_at_source(&self) -> BTreeMap<&str, &MirroredTopicStatus> {
        let copies = self.reverse.iter().flat_map(|mirror| &mirror.topics).filter(|copy| {
            self.image.topic_id(&copy.name).is_some_and(|id| id.to_string() == copy.source_topic_id)
        });
        copies.map(|copy| (copy.name.as_str(), copy)).collect()
    }
}

pub(super) fn plan<'a>(scan: &'a Scan<'_>, notes: &mut Notes) -> Plan<'a> {
    let mut plan = Plan::default();
    let copies = scan.copies_at_source();
    scan.selection.topics.warn_of_unused(
        "--topics",
        scan.source.topics().map(|topic| &*topic.name),
        notes,
    );
    let selected = scan.source.topics().filter(|topic| scan.selection.has_topic(topic));
    for topic in selected.filter(|topic| !scan.mirror.excluded.contains(&*topic.name)) {
        let Some(local) = scan.image.topic(&topic.name) else {
            plan.new.push(topic);
            continue;
        };
        let reason = match copies.get(&*topic.name) {
            _ if local
                .mirror
                .as_ref()
                .is_some_and(|mirrored| mirrored.mirror == scan.mirror.id) =>
            {
                continue;
            }
            Some(copy) if copy.state != MirrorState::Promoted => {
                "the source copies it from this cluster, so this would be a loop; promote it there \
                 first, or leave it out with --exclude-topics"
            }
            Some(copy) if scan.mirror.settings.reverse => {
                let shared = copy.partitions.iter();
                let shared = shared.map(|partition| {
                    (partition.end.unwrap_or(0), partition.synced_ms.unwrap_or(0))
                });
                plan.reversed.push((topic, local.id, shared.collect()));
                continue;
            }
            Some(_) => {
                "the source once copied it from this cluster; pass --reverse to continue it here"
            }
            None => {
                "a topic with this name exists here already; delete it, or leave it out with \
                 --exclude-topics"
            }
        };
        notes.problem(format!("topic {}", shown(&topic.name)), reason);
    }
    plan
}

pub(super) async fn copy(scan: &Scan<'_>, notes: &mut Notes) -> Result<(), Fault> {
    let Plan { new, reversed } = plan(scan, notes);
    let mut added = Vec::new();
    for (topic, described) in settings::describe(scan, &new, notes).await? {
        let configs =
            described.overrides.into_iter().map(|(name, value)| (name.into(), Some(value)));
        let id = random_topic_id().map_err(Fault::passing)?;
        let new = NewTopic {
            partition_count: Some(topic.partitions.len().try_into().unwrap_or(i32::MAX)),
            replication_factor: scan.mirror.settings.replication_factor,
            configs: configs.collect(),
            ..NewTopic::with_defaults(id, &*topic.name)
        };
        let protections = described.protections;
        added.push(SourceTopic { protections, ..SourceTopic::new(new, source_id(topic)) });
    }
    for (topic, id, shared) in reversed {
        let query = SourceQuery::CopiedEpochs { topic: topic.name.to_string() };
        let epochs = scan.link.query(&query).await?.unwrap_or_default();
        let known = SourceTopic::new(NewTopic::with_defaults(id, &*topic.name), source_id(topic));
        added.push(SourceTopic { shared: Some(shared), epochs, ..known });
    }
    for topics in added.chunks(TOPIC_COUNT) {
        let request = MirrorRequest::AddTopics(scan.mirror.id, topics.to_vec());
        let names = topics.iter().map(|added| added.topic.name.as_str());
        ask(scan, Ask::Mirrors(request), names, notes).await;
    }
    let grown = scan
        .copied()
        .into_iter()
        .filter(|(own, source)| source.partitions.len() > own.partitions.len());
    let grown = grown.map(|(_, source)| MorePartitions {
        name: source.name.to_string(),
        count: source.partitions.len().try_into().unwrap_or(i32::MAX),
        assignments: None,
    });
    for topics in grown.collect::<Vec<_>>().chunks(TOPIC_COUNT) {
        let more = CreatePartitions { topics: topics.to_vec(), validate_only: false };
        let request = MirrorRequest::AddPartitions(scan.mirror.id, more);
        ask(scan, Ask::Mirrors(request), topics.iter().map(|topic| topic.name.as_str()), notes)
            .await;
    }
    Ok(())
}

/// Sends a request about these topics to the controller, and notes what fails.
pub(super) async fn ask(
    scan: &Scan<'_>,
    ask: Ask,
    names: impl Iterator<Item = &str>,
    notes: &mut Notes,
) {
    let outcomes = scan.host.ask(ask).await.unwrap_or_else(|error| vec![Err(error)]);
    for (name, outcome) in names.zip(outcomes) {
        if let Err(error) = outcome {
            notes.problem(format!("topic {}", shown(name)), error.message);
        }
    }
}

pub(super) fn source_id(topic: &Topic) -> TopicId {
    TopicId::of(synod_log::key::PartitionKey { topic: topic.id.0, partition: 0 })
}
