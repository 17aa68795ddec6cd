//! The topics that get a transaction's marker.
//!
//! A transaction knows its topics by name. Its records may be in a soft-deleted topic of that name,
//! which needs the marker in case it is restored. So every stored topic of the name is a target.

use std::sync::Arc;

use synod_cluster::metadata::{MetadataImage, TopicId, TopicImage};
use synod_wire::{Str, Uuid};

/// The stored topics of a name.
pub(super) fn targets<'a>(
    image: &'a MetadataImage,
    name: &str,
) -> impl Iterator<Item = &'a Arc<TopicImage>> + use<'a> {
    image.topic(name).into_iter().chain(image.deleted_topics_named(name))
}

/// What a coordinator's WriteTxnMarkers has in place of a topic's name, if that is ambiguous.
pub(super) fn alias(image: &MetadataImage, topic: &TopicImage) -> Option<Str> {
    image.deleted_topics_named(&topic.name).next()?;
    Some(format!("{}/{}", topic.label(), topic.id).into())
}

/// The topic of a name or an alias. There is none if the coordinator's image disagrees on whether
/// the topic is deleted. It may then have missed a target, and must try again.
pub(super) fn resolve<'a>(image: &'a MetadataImage, name: &str) -> Option<&'a Arc<TopicImage>> {
    let topic = match name.split_once('/') {
        Some((_, id)) => image.stored_topic(TopicId::from_bytes(id.parse::<Uuid>().ok()?.0))?,
        None => image.topic(name)?,
    };
    (alias(image, topic).as_deref().unwrap_or(&topic.name) == name).then_some(topic)
}
