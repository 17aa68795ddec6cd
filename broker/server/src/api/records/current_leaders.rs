//! Leader hints (KIP-951) for clients that contacted the wrong broker. They save a Metadata
//! request.

use synod_cluster::metadata::{BrokerId, MetadataImage};
use synod_wire::Str;
use synod_wire::messages::produce::{LeaderIdAndEpoch, NodeEndpoint};

use crate::context::Context;
use crate::fetch_sessions::TopicKey;

/// The leaders that one response names, and where they are reached.
#[derive(Debug)]
pub(crate) struct CurrentLeaders<'a> {
    context: &'a Context,
    endpoints: Vec<NodeEndpoint>,
}

impl<'a> CurrentLeaders<'a> {
    pub(crate) fn new(context: &'a Context) -> CurrentLeaders<'a> {
        CurrentLeaders { context, endpoints: Vec::new() }
    }

    /// The leader of a partition, unless it is lost or this broker may have missed its replacement.
    pub(crate) fn of(&mut self, topic: &TopicKey, partition: i32) -> LeaderIdAndEpoch {
        let image = self.context.image();
        let topic = topic.find(&image).zip(u32::try_from(partition).ok());
        let partition = topic.and_then(|(topic, index)| topic.partition(index));
        let is_current = !self.context.is_redirected();
        let Some(partition) = partition.filter(|it| is_current && image.is_live(it.leader)) else {
            return LeaderIdAndEpoch::default();
        };
        self.note(&image, partition.leader);
        let leader_epoch = i32::try_from(partition.round).unwrap_or(i32::MAX);
        LeaderIdAndEpoch { leader_id: partition.leader.as_wire(), leader_epoch }
    }

    fn note(&mut self, image: &MetadataImage, leader: BrokerId) {
        let node_id = leader.as_wire();
        if self.endpoints.iter().any(|known| known.node_id == node_id) {
            return;
        }
        if let Some(broker) = image.broker(leader)
            && let Some((host, port)) = self.context.address_of(broker)
        {
            let rack = broker.rack.as_deref().map(Str::from);
            self.endpoints.push(NodeEndpoint { node_id, host, port, rack });
        }
    }

    /// Where the leaders are that were named.
    pub(crate) fn endpoints(self) -> Vec<NodeEndpoint> {
        self.endpoints
    }
}
