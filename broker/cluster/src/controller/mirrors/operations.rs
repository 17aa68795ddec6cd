//! Administrative operations on mirrors.

use synod_wire::mirror::{MirrorOperation as Operation, MirrorSettings, MirrorState as State};

use super::{Records, set};
use crate::controller::create_topics::validate_topic_name;
use crate::controller::deletion_protection::check_deletable;
use crate::controller::operations::refused;
use crate::metadata::mirror::{Mirror, MirrorChange, PRODUCER_ID_RANGE};
use crate::metadata::{AdminError, MetadataImage, MetadataRecord, TopicImage};
use crate::text::shown;

/// Most mirrors of one cluster.
const MIRROR_COUNT: usize = 64;

/// Ranges of producer ids below 2^53, which is as far as JavaScript's numbers are exact.
const RANGE_COUNT: u64 = (1 << 53) / PRODUCER_ID_RANGE;

pub(super) fn operate(
    image: &MetadataImage,
    name: &str,
    operation: &Operation,
    source_cluster_id: &str,
) -> Records {
    let known = image.mirrors().iter().find(|it| it.name == name);
    let mirror = match (operation, known) {
        (Operation::Create(settings), None) => {
            return create(image, name, settings, source_cluster_id);
        }
        (Operation::Create(_), Some(_)) => {
            return Err(refused(format!("The mirror {name} already exists.")));
        }
        (_, Some(mirror)) => Mirror::clone(mirror),
        (_, None) => return Err(refused(format!("The mirror {} does not exist.", shown(name)))),
    };
    match operation {
        Operation::Alter(_) if source_cluster_id != mirror.source_cluster_id => {
            Err(refused(format!(
                "That address belongs to cluster {}, but the source of {name} is cluster {}.",
                shown(source_cluster_id),
                mirror.source_cluster_id
            )))
        }
        Operation::Alter(settings) => {
            Ok(vec![set(Mirror { settings: settings.clone(), ..mirror })])
        }
        Operation::Pause => Ok(vec![set(Mirror { is_paused: true, ..mirror })]),
        Operation::Resume => {
            let topics = change_state(image, &mirror, &[], &[State::Draining], State::Mirroring)?;
            let state =
                if mirror.state == State::Draining { State::Mirroring } else { mirror.state };
            Ok(vec![topics, set(Mirror { is_paused: false, state, ..mirror })])
        }
        Operation::Promote(_) if mirror.is_paused => {
            Err(refused(format!("The mirror is paused; run `synod mirror resume {name}` first.")))
        }
        Operation::Promote(names) => {
            let topics = change_state(image, &mirror, names, &[State::Mirroring], State::Draining)?;
            let is_whole = names.is_empty() && mirror.state == State::Mirroring;
            let state = if is_whole { State::Draining } else { mirror.state };
            Ok(vec![topics, set(Mirror { state, ..mirror })])
        }
        Operation::Failover(names) => {
            let from = [State::Mirroring, State::Draining];
            let topics = change_state(image, &mirror, names, &from, State::FailingOver)?;
            let state = if names.is_empty() { State::Promoted } else { mirror.state };
            Ok(vec![topics, set(Mirror { state, ..mirror })])
        }
        Operation::Delete(with_topics) => delete(image, &mirror, *with_topics),
        _ => Err(refused("The controller does not support this operation.")),
    }
}

fn create(
    image: &MetadataImage,
    name: &str,
    settings: &MirrorSettings,
    source_cluster_id: &str,
) -> Records {
    let own_id = image.cluster_id().map_or("", |it| it);
    if validate_topic_name(name).is_err() {
        return Err(refused(
            "A mirror's name has 1 to 249 ASCII letters, digits, '.', '_' and '-'.",
        ));
    }
    if own_id == source_cluster_id {
        return Err(refused("The source is this cluster itself."));
    }
    if image.mirrors().len() >= MIRROR_COUNT {
        return Err(refused(format!("A cluster can have at most {MIRROR_COUNT} mirrors.")));
    }
    let mirror = Mirror {
        id: image.end(),
        name: name.into(),
        settings: settings.clone(),
        source_cluster_id: source_cluster_id.into(),
        ..Mirror::default()
    };
    let first_id = producer_id_range(own_id, source_cluster_id) * PRODUCER_ID_RANGE;
    Ok(vec![set(mirror), MirrorChange::ProducerIdsSkipped(first_id).into()])
}

/// The range from which a cluster with a mirror hands out producer ids. If both clusters would get
/// the same, the one with the greater id takes the next.
fn producer_id_range(own_id: &str, source_id: &str) -> u64 {
    let range = |id: &str| 1 + u64::from(crc32fast::hash(id.as_bytes())) % (RANGE_COUNT - 2);
    range(own_id) + u64::from(range(own_id) == range(source_id) && own_id > source_id)
}

/// Changes the state of those of the named topics, or of all, that are in one of the states `from`.
fn change_state(
    image: &MetadataImage,
    mirror: &Mirror,
    names: &[String],
    from: &[State],
    to: State,
) -> Result<MetadataRecord, AdminError> {
    let named = names.iter().map(|name| {
        let topic = image.topic(name).and_then(|it| Some((&**it, **it.mirror.as_ref()?)));
        let unknown = || refused(format!("{} is not a topic of this mirror.", shown(name)));
        topic.filter(|(_, it)| it.mirror == mirror.id).ok_or_else(unknown)
    });
    let topics = match names {
        [] => image.mirrored_topics(mirror.id),
        _ => named.collect::<Result<_, _>>()?,
    };
    let ids = topics.iter().filter(|(_, it)| from.contains(&it.state)).map(|(topic, _)| topic.id);
    Ok(MirrorChange::StateSet(ids.collect(), to).into())
}

fn delete(image: &MetadataImage, mirror: &Mirror, with_topics: bool) -> Records {
    let mut topics = image.mirrored_topics(mirror.id);
    topics.retain(|(_, it)| it.state != State::Promoted);
    topics.iter().filter(|_| with_topics).try_for_each(|(topic, _)| check_deletable(topic))?;
    if let Some((first, _)) = topics.first().filter(|_| !with_topics) {
        return Err(refused(format!(
            "{} of its topics, such as {}, are not promoted. Keep them with `synod mirror promote` \
             or `synod mirror failover`, or pass --delete-topics.",
            topics.len(),
            first.name
        )));
    }
    let deleted = topics.iter().map(|(topic, _)| MetadataRecord::TopicDeleted { topic: topic.id });
    let retired = topics.iter().filter_map(|(topic, _)| MetadataImage::retirement(topic));
    Ok(retired.chain(deleted).chain([MirrorChange::MirrorDeleted(mirror.id).into()]).collect())
}

/// The record that keeps a promoted topic from being copied again when it is deleted.
pub(in crate::controller) fn exclusions(
    image: &MetadataImage,
    topic: &TopicImage,
) -> Option<MetadataRecord> {
    let promoted = topic.mirror.as_ref().filter(|it| it.state == State::Promoted)?;
    let mut mirror = Mirror::clone(image.mirror(promoted.mirror)?);
    mirror.excluded.insert(topic.name.to_string());
    (mirror.state != State::Promoted).then(|| set(mirror))
}
