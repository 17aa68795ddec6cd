//! Soft-deleting, restoring and purging topics.

use synod_log::journal::{Ballot, PartitionDurable, PersistedPromise};
use synod_wire::mirror::MirrorState;

use super::*;
use crate::controller::disks::Disks;
use crate::controller::request::{CreatePartitions, MorePartitions, TopicRef};
use crate::controller::undelete::{Purger, purge, undelete};
use crate::metadata::archive::{ArchiveChange, Archived, Extent};
use crate::metadata::image::Salvage;
use crate::metadata::mirror::{MirrorChange, MirroredTopic, SourceWatch};
use crate::state_log::StateMachine;

impl Cluster {
    fn at_version(version: u16, topics: &[&str]) -> Cluster {
        let mut cluster = topics.iter().fold(Cluster::of(1), |it, name| it.with_topic(name, 1));
        cluster.take(vec![MetadataRecord::VersionRaised { version }]);
        cluster
    }

    /// Deletes a topic, one millisecond after the last.
    fn delete_named(&mut self, name: &str) -> TopicId {
        self.context.now.wall_ms += 1;
        let (records, mut outcomes) =
            delete_topics(&self.image, &[TopicRef::Name(name.into())], &self.context);
        self.take(records);
        outcomes.remove(0).unwrap().id
    }

    /// The names of the deleted topics that a check leaves.
    fn left_by(&mut self, purger: &mut Purger, tick: u64) -> String {
        self.take(purger.check(tick, &self.image, &self.context, &[].into()));
        self.image.deleted_topics().map(|it| &*it.name).collect()
    }
}

#[test]
fn deletion_is_final_for_internal_topics_and_on_a_low_disk() {
    for (name, free, is_kept) in
        [("t", 10, true), ("__consumer_offsets", 10, false), ("t", 9, false)]
    {
        let mut cluster = Cluster::at_version(9, &[name]);
        cluster.context.disks = Disks::of(1000, &[free]);
        let id = cluster.delete_named(name);
        assert_eq!(cluster.image.has_deleted(id), !is_kept, "{name} {free}");
        assert!(cluster.image.topic(name).or(cluster.image.topic_by_id(id)).is_none());
    }
}

#[test]
fn a_topic_that_has_taken_the_name_is_replaced_only_on_request_and_never_erased() {
    let mut cluster = Cluster::at_version(8, &["t"]);
    let old = cluster.delete_named("t");
    let Cluster { image, mut context, .. } = cluster.with_topic("t", 1);
    let new = image.topic_id("t");
    assert_eq!(
        undelete(&image, old, None, &context).unwrap_err().kind,
        AdminErrorKind::TopicExists
    );
    assert!(undelete(&image, old, new, &context).is_ok());
    assert!(purge(&image, new.unwrap()).is_err());
    context.disks = Disks::of(1000, &[1]);
    assert!(undelete(&image, old, new, &context).is_err());
}

#[test]
fn the_oldest_topics_are_purged_by_age_at_the_partition_limit_and_for_space() {
    let names = ["f", "e", "d", "c", "b", "a"];
    let (mut cluster, purger) = (Cluster::at_version(8, &names), &mut Purger::default());
    for name in names {
        cluster.delete_named(name);
    }
    cluster.context.now.wall_ms = 86_400_000;
    assert_eq!(cluster.left_by(purger, 0), "abcdef");
    cluster.context.now.wall_ms += 1;
    assert_eq!(cluster.left_by(purger, 100), "abcde");
    cluster.context.partition_limit = 5;
    let mut cluster = cluster.with_topic("new", 1);
    assert_eq!(cluster.left_by(purger, 200), "abcd");
    cluster.context.disks = Disks::of(1000, &[5]);
    assert_eq!([300, 301, 400].map(|tick| cluster.left_by(purger, tick)), ["abc", "abc", "a"]);
}

#[test]
fn low_disk_purges_a_tiered_topic_last_and_only_if_that_frees_space() {
    for (local_size, is_purged) in [(None, false), (Some(0), false), (Some(1 << 20), true)] {
        let mut cluster = Cluster::at_version(8, &["tiered", "plain"]);
        let id = cluster.image.topic_id("tiered").unwrap();
        let root = Some(Extent { end: 9, ..Extent::default() });
        let archived = Archived { version: 1, is_tiered: true, root, ..Archived::default() };
        cluster.take(vec![ArchiveChange::PartitionSet(id, 0, Arc::new(archived)).into()]);
        for (name, free) in [("tiered", 5), ("plain", 50)] {
            cluster.context.disks = Disks::of(1000, &[free]);
            cluster.delete_named(name);
        }
        let sizes = local_size.map(|it| (id.partition(0), it)).into_iter().collect();
        let are_purged = [50, 5, 5].map(|free| {
            cluster.context.disks = Disks::of(1000, &[free]);
            cluster.take(Purger::default().check(0, &cluster.image, &cluster.context, &sizes));
            cluster.image.deleted_topic(id).is_none()
        });
        assert_eq!(are_purged, [false, false, is_purged], "{local_size:?}");
    }
}

#[test]
fn a_deleted_copy_is_kept_as_long_as_its_mirror() {
    let mut cluster = Cluster::at_version(8, &["t"]);
    let (id, state) = (cluster.image.topic_id("t").unwrap(), MirrorState::Mirroring);
    let copy = MirroredTopic {
        mirror: 0,
        source_id: id,
        state,
        watch: SourceWatch::Unchanged,
        protections: Default::default(),
    };
    cluster.take(vec![
        MirrorChange::MirrorSet(Arc::default()).into(),
        MirrorChange::TopicSet(id, copy).into(),
    ]);
    cluster.delete_named("t");
    assert!(undelete(&cluster.image, id, None, &cluster.context).is_ok());
    cluster.take(vec![MirrorChange::MirrorDeleted(0).into()]);
    assert!(undelete(&cluster.image, id, None, &cluster.context).is_err());
    assert_eq!(cluster.left_by(&mut Purger::default(), 0), "");
}

#[test]
fn unsafe_recover_reports_the_loss_of_a_deleted_topic() {
    let mut cluster = Cluster::at_version(8, &["t"]);
    cluster.delete_named("t");
    let mut membership = cluster.context.membership.next();
    membership.write_off(1);
    cluster.take(vec![membership.into()]);
    assert_eq!(losses(&cluster.image)[0].1.topic, "t(deleted)");
}

#[test]
fn a_snapshot_replays_wherever_a_replacement_interrupts_it() {
    for (version, position) in [(8, 1), (8, 2), (8, 3), (9, 1), (9, 2), (9, 3)] {
        let mut cluster = Cluster::at_version(version, &["t"]);
        let old = cluster.delete_named("t");
        let mut cluster = cluster.with_topic("t", 2);
        let (start, new) = (cluster.records.len(), cluster.image.topic_id("t"));
        for (index, part) in cluster.image.parts().unwrap().enumerate() {
            if index == position {
                cluster.take(undelete(&cluster.image, old, new, &cluster.context).unwrap());
            }
            cluster.take(part(&cluster.image));
        }
        let mut replayed = MetadataImage::default();
        for (offset, record) in (0..).zip(&cluster.records).skip(start) {
            replayed.apply(offset, record).unwrap();
        }
        assert_eq!(replayed, cluster.image, "{position}");
    }
}

#[test]
fn log_repair_restores_a_topic_whose_undelete_record_may_be_lost() {
    let mut cluster = Cluster::at_version(8, &["t"]);
    let id = cluster.delete_named("t");
    for (round, is_deleted) in [(2, true), (3, false)] {
        let mut salvage = Salvage::new("test");
        (0..).zip(&cluster.records).for_each(|(offset, it)| salvage.apply(offset, it));
        let promise =
            PersistedPromise { promised: Ballot { round, node: 1 }, ..Default::default() };
        let found =
            [(id.partition(0), PartitionDurable { promise: Some(promise), ..Default::default() })];
        let image = salvage.finish(BrokerId(1), &found.into(), |_| "lost".into()).unwrap();
        assert_eq!(image.stored_topic(id).unwrap().is_deleted(), is_deleted);
    }
}

impl Cluster {
    fn renew_leadership(&mut self, count: usize) {
        self.take(vec![MetadataRecord::LeadershipRenewed { broker: BrokerId(1) }; count]);
    }

    fn rounds_of(&self, name: &str) -> Vec<u32> {
        self.image.topic(name).unwrap().partitions.iter().map(|known| known.round).collect()
    }
}

#[test]
fn topic_that_is_created_again_continues_the_leader_epochs() {
    for is_purged in [false, true] {
        let mut cluster = Cluster::at_version(9, &["t"]);
        cluster.renew_leadership(4);
        let old = cluster.delete_named("t");
        if is_purged {
            cluster.take(purge(&cluster.image, old).unwrap());
        }
        let mut cluster = cluster.with_topic("t", 1).with_topic("other", 1);
        let topics = vec![MorePartitions { name: "t".into(), count: 2, assignments: None }];
        let request = CreatePartitions { topics, validate_only: false };
        cluster.take(create_partitions(&cluster.image, &request, &cluster.context).0);
        assert_eq!(cluster.rounds_of("t"), [6; 2]);
        assert_eq!(cluster.rounds_of("other"), [FIRST_ROUND]);
    }
}

#[test]
fn restored_topic_continues_above_the_leader_epochs_of_the_one_that_it_replaces() {
    let mut cluster = Cluster::at_version(9, &["t"]);
    let old = cluster.delete_named("t");
    let mut cluster = cluster.with_topic("t", 1);
    let topic = cluster.image.topic_id("t").unwrap();
    let leader = BrokerId(1);
    let replicas = vec![leader];
    let assigned =
        MetadataRecord::LeaderAssigned { topic, partition: 0, leader, round: 20, replicas };
    cluster.take(vec![assigned]);
    cluster.take(undelete(&cluster.image, old, Some(topic), &cluster.context).unwrap());
    assert!(cluster.rounds_of("t")[0] > 20);
}
