use synod_wire::mirror::{MirrorSettings, MirrorState as State};
use synod_wire::security::{Acl, Operation, PatternType, Permission, ResourceType};

use super::*;
use crate::controller::request::SecurityItem;
use crate::controller::tests::Cluster;
use crate::metadata::mirror::{PRODUCER_ID_RANGE, Seal};
use crate::metadata::{LEVEL, TopicImage};
use crate::security::{Change, Secret};

const EPOCH: i32 = 3;

impl Cluster {
    /// A cluster with the mirror `old` of the topics `a` and `b`.
    fn mirroring() -> Cluster {
        let mut cluster = Cluster::of(1);
        cluster.take(vec![MetadataRecord::VersionRaised { version: LEVEL }]);
        cluster.operate(MirrorOperation::Create(MirrorSettings::default())).unwrap();
        cluster.add("a").unwrap();
        cluster.add("b").unwrap();
        cluster
    }

    fn change(&mut self, request: MirrorRequest) -> Result<(), String> {
        let (records, outcomes) = change_mirrors(&self.image, &request, &self.context);
        self.take(records);
        outcomes.into_iter().collect::<Result<_, _>>().map_err(|error| error.message)
    }

    fn operate(&mut self, operation: MirrorOperation) -> Result<(), String> {
        self.change(MirrorRequest::Operate("old".into(), operation, "source".into()))
    }

    fn mirror(&self) -> &Mirror {
        &self.image.mirrors()[0]
    }

    fn named(&self, name: &str) -> &TopicImage {
        self.image.topic(name).unwrap()
    }

    fn add(&mut self, name: &str) -> Result<(), String> {
        let topic = SourceTopic::new(self.topic(name), self.new_id());
        self.change(MirrorRequest::AddTopics(self.mirror().id, vec![topic]))
    }

    fn version(&self, name: &str) -> u64 {
        self.named(name).partitions[0].mirror.as_ref().map_or(0, |it| it.version)
    }

    /// A leader that is so many rounds behind seals its partition at offset 10.
    fn seal(&mut self, name: &str, rounds_behind: u32) {
        let (topic, round) = (self.named(name).id, self.named(name).partitions[0].round);
        let seal =
            Seal { copied_end: 10, end: Some(10), aborted: Vec::new(), source: Some((EPOCH, 10)) };
        let next = MirroredPartition {
            version: self.version(name) + 1,
            seal: Some(seal),
            ..Default::default()
        };
        let led = LedPartition { topic, partition: 0, round: round.wrapping_sub(rounds_behind) };
        self.change(MirrorRequest::Report(vec![(led, next.into())])).unwrap();
    }

    /// The request of a supervisor that has seen these leader epochs and ends of `a` and `b`.
    fn completion(&self, ends: [(i32, u64); 2]) -> MirrorRequest {
        let ends =
            ["a", "b"].into_iter().zip(ends).map(|(name, (leader_epoch, high_watermark))| {
                let end = SourceEnd { version: self.version(name), leader_epoch, high_watermark };
                (self.named(name).id, vec![end])
            });
        MirrorRequest::Complete(self.mirror().id, ends.collect())
    }

    fn states(&self) -> [Option<State>; 2] {
        ["a", "b"].map(|name| self.named(name).mirror_state())
    }
}

#[test]
fn topics_are_promoted_together_and_only_where_the_source_ends() {
    let mut cluster = Cluster::mirroring();
    cluster.operate(MirrorOperation::Promote(Vec::new())).unwrap();
    cluster.seal("a", 0);
    for moved in [(EPOCH, 11), (EPOCH + 1, 10)] {
        cluster.seal("b", 0);
        cluster.change(cluster.completion([(EPOCH, 10), moved])).unwrap();
        assert_eq!(cluster.states(), [Some(State::Draining); 2]);
        assert_eq!(cluster.named("b").partitions[0].mirror.as_ref().unwrap().seal, None);
    }
    cluster.seal("b", 0);
    cluster.change(cluster.completion([(EPOCH, 10); 2])).unwrap();
    assert_eq!((cluster.states(), cluster.mirror().state), ([None; 2], State::Promoted));
    assert!(cluster.add("c").is_err(), "a promoted mirror takes no more topics");
}

#[test]
fn a_cancelled_promotion_is_not_completed_by_a_late_request() {
    let mut cluster = Cluster::mirroring();
    cluster.operate(MirrorOperation::Promote(Vec::new())).unwrap();
    ["a", "b"].into_iter().for_each(|name| cluster.seal(name, 0));
    let late = cluster.completion([(EPOCH, 10); 2]);
    cluster.operate(MirrorOperation::Resume).unwrap();
    cluster.operate(MirrorOperation::Promote(Vec::new())).unwrap();
    ["a", "b"].into_iter().for_each(|name| cluster.seal(name, 0));
    cluster.change(late).unwrap();
    assert_eq!(cluster.states(), [Some(State::Draining); 2]);
}

#[test]
fn a_failover_ends_with_the_seal_of_the_current_leader() {
    let mut cluster = Cluster::mirroring();
    cluster.operate(MirrorOperation::Failover(vec!["b".into()])).unwrap();
    cluster.seal("b", 1);
    assert_eq!(cluster.states(), [Some(State::Mirroring), Some(State::FailingOver)]);
    cluster.seal("b", 0);
    assert_eq!(cluster.states(), [Some(State::Mirroring), None]);
    assert!(cluster.operate(MirrorOperation::Delete(false)).unwrap_err().contains("such as a"));
    cluster.operate(MirrorOperation::Delete(true)).unwrap();
    assert!(cluster.image.topic("a").is_none() && cluster.image.topic("b").is_some());
}

#[test]
fn topic_gets_the_protections_of_its_source_with_a_promotion_or_a_failover() {
    for operation in [MirrorOperation::Promote, MirrorOperation::Failover] {
        let mut cluster = Cluster::mirroring();
        let protections = Protections { deletion: true, record: true };
        cluster.change(MirrorRequest::Protect(vec![(cluster.named("a").id, protections)])).unwrap();
        cluster.operate(operation(Vec::new())).unwrap();
        assert!(cluster.named("a").configs.is_empty());
        ["a", "b"].into_iter().for_each(|name| cluster.seal(name, 0));
        cluster.change(cluster.completion([(EPOCH, 10); 2])).unwrap();
        assert_eq!(cluster.states(), [None; 2]);
        assert!(cluster.named("a").configs.keys().eq(["deletion.protection", "record.protection"]));
        assert!(cluster.named("b").configs.is_empty());
    }
}

#[test]
fn mirror_moves_the_producer_id_range_and_rejects_existing_topics() {
    let mut cluster = Cluster::mirroring().with_topic("own", 1);
    assert!((PRODUCER_ID_RANGE..1 << 53).contains(&cluster.image.producer_id_end()));
    assert!(cluster.add("own").is_err() && cluster.named("own").mirror.is_none());
    assert!(cluster.add("__consumer_offsets").is_err());
    let create = MirrorOperation::Create(MirrorSettings::default());
    let error = cluster.change(MirrorRequest::Operate("self".into(), create, "test".into()));
    assert_eq!(error.unwrap_err(), "The source is this cluster itself.");
}

#[test]
fn a_mirror_remembers_the_acls_that_it_has_set_by_a_stable_fingerprint() {
    let acl = Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: "a".into(),
        principal: "User:alice".into(),
        host: "*".into(),
        operation: Operation::Write,
        permission: Permission::Allow,
    };
    let mut cluster = Cluster::mirroring();
    let added = fingerprint(&Change::AclAdded(acl.clone()));
    assert_eq!(added, 9_426_630_013_457_734_172, "it is stored in the metadata log");
    for (change, copied) in
        [(Change::AclAdded(acl.clone()), vec![added]), (Change::AclRemoved(acl), vec![])]
    {
        let items = vec![SecurityItem::Make(vec![change])];
        let request = AlterSecurity { items, new_secret: Secret([1; 16]) };
        cluster.change(MirrorRequest::CopySecurity(cluster.mirror().id, request)).unwrap();
        assert_eq!(Vec::from_iter(cluster.mirror().copied.iter().copied()), copied);
    }
}
