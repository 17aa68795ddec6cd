//! Controller requests and responses, in one form for local and remote callers.

use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use serde::{Deserialize, Serialize};
use synod_wire::messages::operate_cluster::Outlook;

use super::archive::{self, ArchiveRequest};
use super::mirrors::{MirrorRequest, change_mirrors};
use super::queues::{self, QueueRequest};
use super::request::{
    Admit, AdvanceReplicas, AlterConfigs, AlterSecurity, BeginControl, ChangeReplicas,
    CompactionReport, CreatePartitions, CreateTopics, CreatedTopic, DeletedTopic, ElectLeaders,
    ElectionOutcome, Operate, Outcomes, ProducerIdBlock, RegisterBroker, Resign, ReturnLeadership,
    ShutDown, SlowLeader, TopicRef,
};
use super::slow_leaders;
use super::{ControllerContext, undelete};
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::error::AdminError;
use crate::metadata::ids::TopicId;
use crate::metadata::membership::Membership;
use crate::metadata::{BrokerId, MetadataImage, MetadataRecord};
use crate::security::Change;
use crate::state_log::{NotDone, StateLog};

/// What can be asked of the controller; each is a method of
/// [`ControllerHandle`](crate::metadata::ControllerHandle).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ask {
    /// To begin a controller's work; only by the broker itself.
    BeginControl(BeginControl),
    /// To register a broker's new incarnation.
    RegisterBroker(RegisterBroker),
    /// To create topics.
    CreateTopics(CreateTopics),
    /// To delete topics.
    DeleteTopics(Vec<TopicRef>),
    /// To add partitions.
    CreatePartitions(CreatePartitions),
    /// To change settings.
    AlterConfigs(AlterConfigs),
    /// For a number of producer ids, for a broker.
    AllocateProducerIds(BrokerId, u32),
    /// To move leaders.
    ElectLeaders(ElectLeaders),
    /// To take leaderships back that cannot be kept.
    Resign(Resign),
    /// To give preferred leaders their partitions back.
    ReturnLeadership(ReturnLeadership),
    /// To take all leaderships from a broker that is about to stop.
    ShutDown(ShutDown),
    /// To have partitions compacted, and to hear how far they are.
    Compact(CompactionReport),
    /// To give partitions other replicas.
    ChangeReplicas(ChangeReplicas),
    /// To go on with that.
    AdvanceReplicas(AdvanceReplicas),
    /// To change users, access rules and quotas.
    AlterSecurity(AlterSecurity),
    /// To take in an empty data directory.
    Admit(Admit),
    /// To grow, shrink, heal or upgrade.
    Operate(Operate),
    /// To note how many bytes partitions hold.
    NoteSizes(Vec<(TopicId, u32, u64)>),
    /// To change mirrors.
    Mirrors(MirrorRequest),
    /// To restore a soft-deleted topic, and to delete the one that has taken its name.
    UndeleteTopic { topic: TopicId, replaced: Option<TopicId> },
    /// To erase a soft-deleted topic.
    PurgeTopic(TopicId),
    /// To change the backups, or a partition's objects.
    Archive(ArchiveRequest),
    /// To note the bytes that leaders have received and sent since their last report.
    NoteTraffic(Vec<(TopicId, u32, u64)>),
    /// To create, change, delete or restore a queue.
    Queue(QueueRequest),
    /// To move leaderships off a broker that is much slower than its followers.
    ReportSlow(SlowLeader),
}

/// What the controller answers to an [`Ask`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Done, or refused.
    Done(Result<(), AdminError>),
    /// For topics to create.
    TopicsCreated(Outcomes<CreatedTopic>),
    /// For topics to delete.
    TopicsDeleted(Outcomes<DeletedTopic>),
    /// For partitions to add and settings to change.
    Items(Outcomes<()>),
    /// For producer ids.
    ProducerIds(Result<ProducerIdBlock, AdminError>),
    /// For leaders to move.
    Elections(Vec<ElectionOutcome>),
    /// For users, access rules and quotas: what has changed.
    Security(Outcomes<Vec<Change>>),
    /// For an empty data directory: the membership that includes it.
    Admitted(Result<Membership, AdminError>),
    /// For an operation.
    Outlook(Result<Outlook, AdminError>),
}

impl Ask {
    /// The handler's records and answer.
    pub fn handle(
        &self,
        image: &MetadataImage,
        context: &ControllerContext,
        connectivity: &Connectivity,
    ) -> (Vec<MetadataRecord>, Answer) {
        fn with<T>(
            (records, outcome): (Vec<MetadataRecord>, T),
            answer: fn(T) -> Answer,
        ) -> (Vec<MetadataRecord>, Answer) {
            (records, answer(outcome))
        }
        match self {
            Self::BeginControl(it) => with(super::begin_control(image, it, context), Answer::Done),
            Self::RegisterBroker(it) => with(super::register_broker(image, it), Answer::Done),
            Self::CreateTopics(it) => {
                with(super::create_topics(image, it, context), Answer::TopicsCreated)
            }
            Self::DeleteTopics(it) => {
                with(super::delete_topics(image, it, context), Answer::TopicsDeleted)
            }
            Self::UndeleteTopic { topic, replaced } => {
                all_or_none(undelete::undelete(image, *topic, *replaced, context))
            }
            Self::PurgeTopic(topic) => all_or_none(undelete::purge(image, *topic)),
            Self::Archive(it) => all_or_none(archive::handle(image, it, context)),
            Self::Queue(it) => all_or_none(queues::handle(image, it, context)),
            Self::CreatePartitions(it) => {
                with(super::create_partitions(image, it, context), Answer::Items)
            }
            Self::AlterConfigs(it) => with(super::alter_configs(image, it, context), Answer::Items),
            Self::AllocateProducerIds(broker, count) => {
                let made = super::allocate_producer_ids(image, *broker, *count);
                with(made, Answer::ProducerIds)
            }
            Self::ElectLeaders(it) => {
                with(super::elect_leaders(image, it, connectivity), Answer::Elections)
            }
            // The controller only remembers these, and acts on them later.
            Self::Resign(_) | Self::NoteSizes(_) | Self::NoteTraffic(_) => {
                (Vec::new(), Answer::Done(Ok(())))
            }
            Self::ReturnLeadership(it) => {
                with(super::return_leadership(image, it, connectivity), Answer::Done)
            }
            Self::ReportSlow(it) => all_or_none(Ok(slow_leaders::relieve(image, it, connectivity))),
            Self::ShutDown(it) => with(super::shut_down(image, it, connectivity), Answer::Done),
            Self::AlterSecurity(it) => {
                with(super::alter_security(image, it, context), Answer::Security)
            }
            Self::Admit(it) => with(super::admit(image, it, context), Answer::Admitted),
            Self::Operate(it) => {
                with(super::operate(image, it, context, connectivity), Answer::Outlook)
            }
            Self::Mirrors(it) => with(change_mirrors(image, it, context), Answer::Items),
            Self::Compact(it) => with(super::compact(image, it, context), Answer::Done),
            Self::ChangeReplicas(it) => {
                with(super::change_replicas(image, it, connectivity), Answer::Items)
            }
            Self::AdvanceReplicas(it) => {
                with(super::advance_replicas(image, it, connectivity), Answer::Done)
            }
        }
    }

    /// Whether carrying it out twice is the same as once, so that it may be sent again although
    /// nothing is known about the first time.
    #[must_use]
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::RegisterBroker(_)
            | Self::Resign(_)
            | Self::ReturnLeadership(_)
            | Self::ReportSlow(_)
            | Self::ShutDown(_)
            | Self::Compact(_)
            | Self::ChangeReplicas(_)
            | Self::Admit(_)
            | Self::NoteSizes(_)
            | Self::NoteTraffic(_)
            | Self::AdvanceReplicas(_) => true,
            Self::Operate(it) => it.dry_run,
            Self::Archive(it) => !matches!(it, ArchiveRequest::Begin(_)),
            Self::Mirrors(it) => {
                matches!(it, MirrorRequest::Report(_) | MirrorRequest::Complete(..))
            }
            // Ids that nobody uses are lost, and that is all.
            Self::AllocateProducerIds(..) => true,
            Self::BeginControl(_)
            | Self::CreateTopics(_)
            | Self::DeleteTopics(_)
            | Self::UndeleteTopic { .. }
            | Self::PurgeTopic(_)
            | Self::CreatePartitions(_)
            | Self::AlterConfigs(_)
            | Self::AlterSecurity(_)
            | Self::Queue(_)
            | Self::ElectLeaders(_) => false,
        }
    }

    /// Whether `broker` may ask this: what concerns one broker, only that broker may.
    #[must_use]
    pub fn may_come_from(&self, broker: BrokerId) -> bool {
        match self {
            Self::BeginControl(_) => false,
            Self::RegisterBroker(it) => it.broker == broker,
            Self::AllocateProducerIds(asker, _) => *asker == broker,
            Self::Resign(it) => it.broker == broker,
            Self::ReturnLeadership(it) => it.broker == broker,
            Self::ReportSlow(it) => it.broker == broker,
            Self::ShutDown(it) => it.broker == broker,
            Self::Compact(it) => it.broker == broker,
            Self::AdvanceReplicas(it) => it.broker == broker,
            Self::ChangeReplicas(_)
            | Self::CreateTopics(_)
            | Self::DeleteTopics(_)
            | Self::UndeleteTopic { .. }
            | Self::PurgeTopic(_)
            | Self::CreatePartitions(_)
            | Self::AlterConfigs(_)
            | Self::AlterSecurity(_)
            | Self::Admit(_)
            | Self::Operate(_)
            | Self::Mirrors(_)
            | Self::Archive(_)
            | Self::Queue(_)
            | Self::NoteSizes(_)
            | Self::NoteTraffic(_)
            | Self::ElectLeaders(_) => true,
        }
    }
}

fn all_or_none(records: Result<Vec<MetadataRecord>, AdminError>) -> (Vec<MetadataRecord>, Answer) {
    match records {
        Ok(records) => (records, Answer::Done(Ok(()))),
        Err(error) => (Vec::new(), Answer::Done(Err(error))),
    }
}

/// The callback for the controller's response.
pub type Reply = crate::reply::Reply<Result<Answer, NotDone>>;

/// A request to the controller with the place for its answer.
pub struct ControllerRequest {
    /// What is asked.
    pub ask: Ask,
    /// Where the answer goes.
    pub reply: Reply,
}

impl ControllerRequest {
    /// A request, and where to look for its answer now and then. Whoever asks may go away
    /// meanwhile; what was decided stays decided.
    #[must_use]
    pub fn new(ask: Ask) -> (Self, Receiver<Result<Answer, NotDone>>) {
        let (reply, answer) = Reply::channel();
        (Self { ask, reply }, answer)
    }

    /// Hands the request to the metadata log's runtime, whose owner calls this.
    pub fn submit(
        self,
        log: &mut StateLog<MetadataImage>,
        context: &Arc<ControllerContext>,
        connectivity: &Arc<Connectivity>,
    ) {
        let Self { ask, reply } = self;
        let (context, connectivity) = (Arc::clone(context), Arc::clone(connectivity));
        log.submit(
            move |image| ask.handle(image, &context, &connectivity),
            |outcome| reply.send(outcome),
        );
    }
}

impl fmt::Debug for ControllerRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControllerRequest").field("ask", &self.ask).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::request::ResignReason;
    use crate::metadata::{AdminErrorKind, IncarnationId, TopicId};

    /// What travels between brokers comes back as it was, for a few of each shape.
    #[test]
    fn requests_and_responses_round_trip_through_json() {
        let topic = TopicId::from_bytes([3; 16]);
        let broker = BrokerId(2);
        let reason = ResignReason::Stale { promised_round: 7 };
        let asks = [
            Ask::AllocateProducerIds(broker, 5),
            Ask::DeleteTopics(vec![TopicRef::Id(topic), TopicRef::Name("t".into())]),
            Ask::Resign(Resign { broker, partitions: vec![(topic, 1, 6, reason)] }),
            Ask::ElectLeaders(ElectLeaders { preferred: true, partitions: None, in_sync: None }),
        ];
        for ask in asks {
            let text = serde_json::to_string(&ask).unwrap();
            assert_eq!(serde_json::from_str::<Ask>(&text).unwrap(), ask, "{text}");
        }
        let error = AdminError::new(AdminErrorKind::TopicExists, "it exists");
        let answers = [
            Answer::Done(Ok(())),
            Answer::Items(vec![Ok(()), Err(error)]),
            Answer::TopicsCreated(vec![Ok(crate::metadata::TopicImage::metadata_log())]),
            Answer::ProducerIds(Ok(ProducerIdBlock { start: 1, count: 2 })),
        ];
        for answer in answers {
            let text = serde_json::to_string(&answer).unwrap();
            assert_eq!(serde_json::from_str::<Answer>(&text).unwrap(), answer, "{text}");
        }
    }

    #[test]
    fn broker_may_send_requests_only_on_its_own_behalf() {
        let (me, other) = (BrokerId(1), BrokerId(2));
        let incarnation = IncarnationId([1; 16]);
        let mine = [
            Ask::AllocateProducerIds(me, 1),
            Ask::Resign(Resign { broker: me, partitions: Vec::new() }),
            Ask::ShutDown(ShutDown { broker: me, incarnation }),
            Ask::ReturnLeadership(ReturnLeadership { broker: me, partitions: Vec::new() }),
        ];
        for ask in mine {
            assert!(ask.may_come_from(me) && !ask.may_come_from(other), "{ask:?}");
            assert!(ask.is_repeatable());
        }
        let begin = BeginControl { broker: me, round: 1, new_cluster_id: "c".into() };
        assert!(!Ask::BeginControl(begin).may_come_from(me), "never from elsewhere");
        assert!(Ask::CreateTopics(CreateTopics::default()).may_come_from(other));
    }
}
