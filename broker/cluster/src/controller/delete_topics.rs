//! Deleting topics.

use std::collections::BTreeSet;

use super::ControllerContext;
use super::deletion_protection::check_deletable;
use super::draft::Draft;
use super::mirrors::exclusions;
use super::undelete::deletion;
use crate::controller::request::{DeletedTopic, Outcomes, TopicRef};
use crate::metadata::{
    MetadataImage, MetadataRecord,
    error::{AdminError, AdminErrorKind as Kind},
};

/// Makes the records that delete topics.
#[must_use]
pub fn delete_topics(
    image: &MetadataImage,
    topics: &[TopicRef],
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<DeletedTopic>) {
    let mut draft = Draft::new(image);
    let mut deleted = BTreeSet::new();
    let outcomes = topics
        .iter()
        .map(|topic| {
            let found = find(image, topic)?;
            // Named twice, once by name and once by id: the second finds nothing more to do.
            if deleted.insert(found.id) {
                let known = image.topic_by_id(found.id);
                let mut records =
                    Vec::from_iter(known.and_then(|it| exclusions(draft.image(), it)));
                records.extend(known.and_then(|topic| MetadataImage::retirement(topic)));
                records.extend(known.map(|it| deletion(image, it, context)));
                draft.add(records)?;
            }
            Ok(found)
        })
        .collect();
    (draft.finish(false), outcomes)
}

fn find(image: &MetadataImage, topic: &TopicRef) -> Result<DeletedTopic, AdminError> {
    let found = match topic {
        TopicRef::Name(name) => image.topic(name).ok_or_else(unknown_topic),
        TopicRef::Id(id) => image.topic_by_id(*id).ok_or_else(|| {
            AdminError::new(Kind::UnknownTopicId, "This server does not host this topic ID.")
        }),
    }?;
    check_deletable(found)?;
    Ok(DeletedTopic { id: found.id, name: found.name.to_string() })
}

/// No topic has that name.
pub(super) fn unknown_topic() -> AdminError {
    AdminError::new(Kind::UnknownTopic, "This server does not host this topic-partition.")
}
