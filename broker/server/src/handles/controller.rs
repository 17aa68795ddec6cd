//! A handle through which any task sends requests to the controller.

use synod_cluster::controller::request::{Admit, Operate};
use synod_cluster::controller::{
    dispatch::{Answer, Ask, ControllerRequest},
    request::{
        AlterConfigs, AlterSecurity, ChangeReplicas, CreatePartitions, CreateTopics, CreatedTopic,
        DeletedTopic, ElectLeaders, ElectionOutcome, Outcomes, SecurityItem, ShutDown, TopicRef,
    },
};
use synod_cluster::metadata::Membership;
use synod_cluster::metadata::error::{AdminError, AdminErrorKind};
use synod_cluster::security::{Change, Secret};
use synod_cluster::state_log::NotDone;
use synod_wire::messages::operate_cluster::Outlook;
use tokio::sync::mpsc;

use crate::handles::response::answer;
use crate::random::random_id;

/// Asks the controller; cheap to clone, for every task of the broker.
///
/// Any broker may be asked: one that does not lead the metadata group passes requests on to the one
/// that does, and answers when its own image shows the result (without that if the image does not
/// catch up). Each method waits for space in the inbox, so a busy controller slows its callers
/// rather than grow. A method whose future is dropped may still take effect.
#[derive(Clone, Debug)]
pub(crate) struct ControllerHandle {
    inbox: mpsc::Sender<ControllerRequest>,
}

impl ControllerHandle {
    /// A handle and the inbox that it writes to, which holds up to `capacity` requests.
    #[must_use]
    pub(crate) fn new(capacity: usize) -> (Self, mpsc::Receiver<ControllerRequest>) {
        let (inbox, receiver) = mpsc::channel(capacity);
        (Self { inbox }, receiver)
    }

    /// Creates topics. Outcomes stand in the request's order.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn create_topics(
        &self,
        request: CreateTopics,
    ) -> Result<Outcomes<CreatedTopic>, AdminError> {
        match self.ask(Ask::CreateTopics(request)).await? {
            Answer::TopicsCreated(outcomes) => Ok(outcomes),
            _ => Err(mismatch()),
        }
    }

    /// Deletes topics. Outcomes stand in the request's order.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn delete_topics(
        &self,
        topics: Vec<TopicRef>,
    ) -> Result<Outcomes<DeletedTopic>, AdminError> {
        match self.ask(Ask::DeleteTopics(topics)).await? {
            Answer::TopicsDeleted(outcomes) => Ok(outcomes),
            _ => Err(mismatch()),
        }
    }

    /// Adds partitions. Outcomes stand in the request's order.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn create_partitions(
        &self,
        request: CreatePartitions,
    ) -> Result<Outcomes<()>, AdminError> {
        self.items(Ask::CreatePartitions(request)).await
    }

    /// Changes settings. Outcomes stand in the request's order.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn alter_configs(
        &self,
        request: AlterConfigs,
    ) -> Result<Outcomes<()>, AdminError> {
        self.items(Ask::AlterConfigs(request)).await
    }

    /// Moves leaders. Outcomes stand in the request's order, each partition once.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn elect_leaders(
        &self,
        request: ElectLeaders,
    ) -> Result<Vec<ElectionOutcome>, AdminError> {
        match self.ask(Ask::ElectLeaders(request)).await? {
            Answer::Elections(outcomes) => Ok(outcomes),
            _ => Err(mismatch()),
        }
    }

    /// Gives partitions other replicas. Outcomes stand in the request's order.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn change_replicas(
        &self,
        request: ChangeReplicas,
    ) -> Result<Outcomes<()>, AdminError> {
        self.items(Ask::ChangeReplicas(request)).await
    }

    /// Changes users, access rules and quotas. Tells for each item what has changed.
    pub(crate) async fn alter_security(&self, items: Vec<SecurityItem>) -> Outcomes<Vec<Change>> {
        let count = items.len();
        let asked = async {
            let request = AlterSecurity { items, new_secret: Secret(random_id()?) };
            match self.ask(Ask::AlterSecurity(request)).await? {
                Answer::Security(outcomes) if outcomes.len() == count => Ok(outcomes),
                _ => Err(mismatch()),
            }
        };
        asked.await.unwrap_or_else(|error| vec![Err(error); count])
    }

    /// Has an empty data directory admitted.
    ///
    /// # Errors
    /// It is not, or nothing is known about it.
    pub(crate) async fn admit(&self, request: Admit) -> Result<Membership, AdminError> {
        match self.ask(Ask::Admit(request)).await? {
            Answer::Admitted(outcome) => outcome,
            _ => Err(mismatch()),
        }
    }

    /// Has the cluster grow, shrink, heal or upgrade.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn operate(&self, request: Operate) -> Result<Outlook, AdminError> {
        match self.ask(Ask::Operate(request)).await? {
            Answer::Outlook(outcome) => outcome,
            _ => Err(mismatch()),
        }
    }

    /// Hands a request over if there is space for it now, else drops it.
    pub(crate) fn offer(&self, request: ControllerRequest) {
        drop(self.inbox.try_send(request));
    }

    /// Has all leaderships of this broker moved to others before it stops.
    ///
    /// # Errors
    /// The request was not carried out, or nothing is known about it.
    pub(crate) async fn shut_down(&self, request: ShutDown) -> Result<(), AdminError> {
        self.done(Ask::ShutDown(request)).await
    }

    /// Sends a request whose response is only its success or failure.
    pub(crate) async fn done(&self, ask: Ask) -> Result<(), AdminError> {
        match self.ask(ask).await? {
            Answer::Done(outcome) => outcome,
            _ => Err(mismatch()),
        }
    }

    async fn items(&self, ask: Ask) -> Result<Outcomes<()>, AdminError> {
        match self.ask(ask).await? {
            Answer::Items(outcomes) => Ok(outcomes),
            _ => Err(mismatch()),
        }
    }

    pub(crate) async fn ask(&self, ask: Ask) -> Result<Answer, AdminError> {
        let (reply, answer) = answer();
        let request = ControllerRequest { ask, reply };
        let stopped = |_| AdminError::from(NotDone::NotLeading);
        self.inbox.send(request).await.map_err(stopped)?;
        // An inbox that goes away with a request inside leaves open how far it got.
        let outcome = answer.await.unwrap_or(Err(NotDone::Unknown));
        outcome.map_err(AdminError::from)
    }
}

/// The answer is to something else: the controller is of another version. It may have been done.
fn mismatch() -> AdminError {
    AdminError::new(AdminErrorKind::OutcomeUnknown, "cannot decode the controller's response")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use synod_log::identity::IncarnationHistory;

    use super::*;
    use crate::random::random_topic_id;
    use synod_cluster::config::Config;
    use synod_cluster::controller::ControllerContext;
    use synod_cluster::controller::request::{BeginControl, NewTopic, RegisterBroker};
    use synod_cluster::failure_detection::connectivity::Connectivity;
    use synod_cluster::metadata::BrokerId;
    use synod_cluster::metadata::{IncarnationId, LEVEL, MetadataImage};
    use synod_cluster::state_log::{AppliedState, StateLog};

    /// What only the broker itself asks, by way of its own metadata log; and short ways for tests.
    impl ControllerHandle {
        /// Forms the cluster if this is its beginning, and takes control in a new round.
        ///
        /// # Errors
        /// The round is not newer than the last controller's, or the request was not carried out.
        pub(crate) async fn begin_control(&self, request: BeginControl) -> Result<(), AdminError> {
            self.done(Ask::BeginControl(request)).await
        }

        /// Registers a started broker; partitions that its earlier incarnation led get new rounds.
        ///
        /// # Errors
        /// The registration cannot be, or the request was not carried out.
        pub(crate) async fn register_broker(
            &self,
            request: RegisterBroker,
        ) -> Result<(), AdminError> {
            self.done(Ask::RegisterBroker(request)).await
        }

        /// Creates one topic with the broker's defaults, as asking for it by name may do.
        ///
        /// A topic that exists by now is as good as a new one.
        ///
        /// # Errors
        /// As [`ControllerHandle::create_topics`], or the name is not allowed.
        pub(crate) async fn auto_create_topic(&self, name: &str) -> Result<(), AdminError> {
            let topics = vec![NewTopic::with_defaults(random_topic_id()?, name)];
            let request = CreateTopics { topics, validate_only: false };
            match self.create_topics(request).await?.into_iter().next() {
                Some(Err(error)) if error.kind != AdminErrorKind::TopicExists => Err(error),
                _ => Ok(()),
            }
        }
    }

    fn connectivity() -> Arc<Connectivity> {
        Arc::new(Connectivity::new(BrokerId(1), 10))
    }

    fn context() -> Arc<ControllerContext> {
        Arc::new(ControllerContext::new(&Config::default()).unwrap())
    }

    fn begin() -> BeginControl {
        BeginControl { broker: BrokerId(1), round: 1, new_cluster_id: "c".into() }
    }

    /// Takes every request from the inbox, decides it at once and answers.
    async fn serve(mut inbox: mpsc::Receiver<ControllerRequest>) {
        let mut log = StateLog::new(AppliedState::default());
        log.handle_leading();
        while let Some(request) = inbox.recv().await {
            request.submit(&mut log, &context(), &connectivity());
            while let Some(proposal) = log.poll_proposal() {
                log.handle_decided(proposal.base_offset, &proposal.records).unwrap().send();
            }
            log.reads_mut().confirm_now();
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn requests_return_the_result_that_the_controller_decided() {
        let (handle, inbox) = ControllerHandle::new(2);
        let client = async move {
            handle.begin_control(begin()).await.unwrap();
            let kind = |error: AdminError| error.kind;
            let error = handle.auto_create_topic("t").await.map_err(kind).unwrap_err();
            assert_eq!(error, AdminErrorKind::InvalidReplicationFactor, "no broker yet");
            let registration = RegisterBroker {
                address: None,
                policy: Default::default(),
                broker: BrokerId(1),
                incarnation: IncarnationId([1; 16]),
                endpoints: Vec::new(),
                rack: None,
                start: 0,
                incarnation_history: IncarnationHistory::NEW,
                level: LEVEL,
            };
            handle.register_broker(registration).await.unwrap();
            handle.auto_create_topic("t").await.unwrap();
            handle.auto_create_topic("t").await.unwrap();
            let error = handle.auto_create_topic("../x").await.map_err(kind).unwrap_err();
            assert_eq!(error, AdminErrorKind::InvalidTopicName);
            let deleted = handle.delete_topics(vec![TopicRef::Name("t".into())]).await.unwrap();
            assert_eq!(deleted[0].as_ref().unwrap().name, "t");
            let block = handle.ask(Ask::AllocateProducerIds(BrokerId(1), 5)).await;
            let Ok(Answer::ProducerIds(Ok(block))) = block else { panic!("{block:?}") };
            assert_eq!((block.start, block.count), (0, 5));
        };
        tokio::join!(client, serve(inbox));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn request_without_an_active_controller_returns_not_controller_or_outcome_unknown() {
        let (handle, mut inbox) = ControllerHandle::new(2);
        let mut log = StateLog::new(AppliedState::<MetadataImage>::default());
        let server = async {
            let request = inbox.recv().await.unwrap();
            request.submit(&mut log, &context(), &connectivity());
            // The next one is taken, and then the broker stops.
            drop(inbox.recv().await.unwrap());
            drop(inbox);
        };
        let client = async {
            let kinds = [
                handle.begin_control(begin()).await.unwrap_err().kind,
                handle.begin_control(begin()).await.unwrap_err().kind,
                handle.begin_control(begin()).await.unwrap_err().kind,
            ];
            use AdminErrorKind::{NotController, OutcomeUnknown};
            assert_eq!(kinds, [NotController, OutcomeUnknown, NotController]);
        };
        tokio::join!(client, server);
    }
}
