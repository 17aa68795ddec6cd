//! Resolves a request's topic and partition to a local replica that may serve the request.

use std::sync::Arc;

use synod_wire::ErrorCode;

use super::succession::taken_over;
use crate::context::Context;
use crate::fetch_sessions::TopicKey;
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_replica::partition::PartitionView;

/// Finds partitions by the names in one request, all in the same image.
#[derive(Debug)]
pub(crate) struct Lookup<'a> {
    context: &'a Context,
    image: Arc<MetadataImage>,
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(context: &'a Context) -> Lookup<'a> {
        Lookup { context, image: context.image() }
    }

    /// The name of a topic.
    ///
    /// # Errors
    /// There is none with this id.
    pub(crate) fn name<'b>(&'b self, topic: &'b TopicKey) -> Result<&'b str, ErrorCode> {
        match topic {
            TopicKey::Name(name) => Ok(name),
            TopicKey::Id(_) => {
                let topic = topic.find(&self.image).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
                Ok(&topic.name)
            }
        }
    }

    /// The partition's view, if it is hosted here.
    ///
    /// # Errors
    /// The code for a topic or partition that does not exist, or is hosted elsewhere.
    pub(crate) fn hosted(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Arc<PartitionView>, ErrorCode> {
        let topic = self.image.topic(topic).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let known = u32::try_from(partition).ok().filter(|&index| topic.partition(index).is_some());
        let index = known.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let hosted = self.context.partitions().partition(topic.id, index);
        hosted.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    /// The view of a partition that is led here, and its round. A leader assignment that is about
    /// to be carried out is waited for.
    ///
    /// `current_leader_epoch` is what the client believes; negative is "does not say".
    ///
    /// # Errors
    /// As [`Lookup::hosted`], and the codes for another leader or another leader epoch.
    pub(crate) async fn led(
        &self,
        topic: &str,
        partition: i32,
        current_leader_epoch: i32,
    ) -> Result<(Arc<PartitionView>, u32), ErrorCode> {
        let view = self.hosted(topic, partition)?;
        let believed = u32::try_from(current_leader_epoch).ok();
        taken_over(self.context, &view, believed.unwrap_or_default()).await;
        let round = view.leading_round().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        check_epoch(believed, round)?;
        Ok((view, round))
    }

    /// The view of a partition that another broker leads; `None` if this replica leads, is about
    /// to, or cannot serve.
    ///
    /// # Errors
    /// As [`Lookup::led`].
    pub(crate) fn followed(
        &self,
        topic: &str,
        partition: i32,
        current_leader_epoch: i32,
    ) -> Result<Option<Arc<PartitionView>>, ErrorCode> {
        let view = self.hosted(topic, partition)?;
        let key = view.key();
        let known = self.image.partition(TopicId::of(key), key.partition);
        let led = known.filter(|known| known.leader != self.context.broker().id());
        match led.filter(|_| view.leading_round().is_none() && view.is_intact()) {
            None => Ok(None),
            Some(led) => {
                check_epoch(u32::try_from(current_leader_epoch).ok(), led.round)?;
                Ok(Some(view))
            }
        }
    }
}

/// Compares the leader epoch that a client believes in, if it says, with the present one.
fn check_epoch(believed: Option<u32>, round: u32) -> Result<(), ErrorCode> {
    match believed {
        Some(believed) if believed < round => Err(ErrorCode::FENCED_LEADER_EPOCH),
        Some(believed) if believed > round => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
        _ => Ok(()),
    }
}
