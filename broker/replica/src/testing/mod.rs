//! Fixtures for the tests of this package and of the services that are built on it.

pub mod cluster;

use std::collections::BTreeSet;

use synod_cluster::metadata::{BrokerId, MetadataImage, MetadataRecord, TopicId};
use synod_log::key::PartitionKey;

use crate::host::PartitionTable;
use crate::partition::Partition;
use crate::partition::lone::KEY;

/// The partition [`KEY`] is one of this topic.
pub fn image(name: &str) -> MetadataImage {
    let topic = TopicId::of(KEY);
    let (leader, replicas) = (BrokerId(1), vec![BrokerId(1)]);
    let partitions = (0..=KEY.partition).map(|partition| MetadataRecord::PartitionCreated {
        topic,
        partition,
        replicas: replicas.clone(),
        leader,
        round: 1,
    });
    let formed = MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 };
    let created = MetadataRecord::TopicCreated { topic, name: name.into() };
    let mut image = MetadataImage::default();
    for record in [formed, created].into_iter().chain(partitions) {
        image.apply(image.end(), &record).expect("it follows");
    }
    image
}

/// Runs `count` seeds, unless `TEST_SEED` or `TEST_SEEDS` overrides that.
pub fn each_seed(count: u64, run_seed: impl Fn(u64) + std::panic::RefUnwindSafe) {
    let one = std::env::var("TEST_SEED").ok().and_then(|seed| seed.parse().ok());
    let more = std::env::var("TEST_SEEDS").ok().and_then(|count| count.parse().ok());
    let seeds = one.map_or(1..more.unwrap_or(count) + 1, |seed: u64| seed..seed + 1);
    for seed in seeds {
        let result = std::panic::catch_unwind(|| run_seed(seed));
        if let Err(panic) = result {
            eprintln!("seed {seed}: run again with TEST_SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}

impl PartitionTable for Option<Partition> {
    fn take_changed(&mut self) -> BTreeSet<PartitionKey> {
        [KEY].into()
    }

    fn partition_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        self.as_mut().filter(|partition| partition.key() == key)
    }
}
