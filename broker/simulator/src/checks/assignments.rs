//! Checks that no automatic move undoes a reassignment that the administrator has requested.

use std::collections::{BTreeMap, BTreeSet};

use synod_cluster::metadata::BASE_LEVEL;
use synod_cluster::metadata::{BrokerId, MetadataImage, MetadataRecord, TopicId};
use synod_log::key::PartitionKey;

use crate::checks::violation::{Checked, demand};

const NAME: &str = "an operator's assignment wins over automatic moves";

/// The replicas that requests have chosen, as the metadata log shows them.
#[derive(Debug, Default)]
pub(crate) struct Chosen {
    replicas: BTreeMap<PartitionKey, Vec<BrokerId>>,
    /// The numbers of the brokers whose replicas may have had to move, at any time of the run.
    impaired: BTreeSet<u32>,
}

impl Chosen {
    /// A broker's disk is low on space.
    pub(crate) fn note_low_disk(&mut self, number: u32) {
        self.impaired.insert(number);
    }

    /// Takes a decided record, with the image that includes it.
    pub(crate) fn apply(&mut self, record: &MetadataRecord, image: &MetadataImage) {
        let leaving = image.brokers().filter(|broker| broker.lost || image.is_drained(broker.id));
        self.impaired.extend(leaving.map(|broker| broker.id.number()));
        match record {
            MetadataRecord::LeadersPinned { topic, partitions }
                if image.version() >= BASE_LEVEL =>
            {
                for index in partitions.clone() {
                    let Some(known) = image.partition(*topic, index) else { continue };
                    self.replicas.insert(topic.partition(index), known.target().to_vec());
                }
            }
            MetadataRecord::LeadersUnpinned { topic } => {
                self.replicas.retain(|key, _| TopicId::of(*key) != *topic);
            }
            _ => {}
        }
    }

    /// After each batch, the chosen replicas on healthy brokers are still in their places.
    pub(crate) fn check(&self, image: &MetadataImage) -> Checked {
        for (key, chosen) in &self.replicas {
            let Some(known) = image.partition(TopicId::of(*key), key.partition) else { continue };
            let target = known.target();
            let is_kept = chosen.iter().zip(target).all(|(wanted, found)| {
                wanted == found
                    || self.impaired.contains(&wanted.number())
                    || !image.is_live(*wanted)
            });
            // Internal topics gain replicas up to their configured replication factor.
            demand(NAME, is_kept && target.len() >= chosen.len(), || {
                format!("{key} was assigned to {chosen:?}, and is moving to {target:?}")
            })?;
        }
        Ok(())
    }
}
