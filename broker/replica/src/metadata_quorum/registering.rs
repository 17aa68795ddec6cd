//! Registers this broker's incarnation with the controller, and retries until that succeeds.
//!
//! A cluster version below [`BASE_LEVEL`] is raised first, so the broker leads nothing until then.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError};

use synod_cluster::controller::request::Operate;
use synod_cluster::controller::{Answer, Ask, ControllerRequest, RegisterBroker};
use synod_cluster::metadata::image::BrokerImage;
use synod_cluster::metadata::policy::{self, POLICY_KEYS};
use synod_cluster::metadata::{
    AdminError, AdminErrorKind, BASE_LEVEL, DEFAULTS_LEVEL, MetadataImage,
};
use synod_cluster::state_log::NotDone;
use synod_log::data_dir::Starts;
use synod_wire::messages::operate_cluster::ClusterOperation;

use crate::messages::Incarnation;
use crate::partition::PartitionError;

/// Time between two attempts.
const RETRY_TICKS: u64 = 10;

/// Attempts to raise the cluster version between two warnings.
const WARNING_PERIOD: u64 = 30;

/// Registers one start of the broker, again and again until the image has it. The data directory
/// remembers by which starts the cluster may know it.
#[derive(Debug)]
pub(super) struct Registering {
    registration: RegisterBroker,
    starts: Arc<Starts>,
    tick: u64,
    due_tick: u64,
    asked: Option<Receiver<Result<Answer, NotDone>>>,
    refusal: Option<AdminError>,
    rejected_raises: u64,
    /// The settings that were reported as overruled by the cluster's policy.
    overruled: BTreeSet<&'static str>,
}

impl Registering {
    pub(super) fn new(registration: RegisterBroker, starts: Arc<Starts>) -> Registering {
        Registering {
            registration,
            starts,
            tick: 0,
            due_tick: 0,
            asked: None,
            refusal: None,
            rejected_raises: 0,
            overruled: BTreeSet::new(),
        }
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        let RegisterBroker { start, incarnation, .. } = &self.registration;
        Incarnation { start: *start, random: incarnation.0 }
    }

    /// Why this start is not taken for good.
    pub(super) fn refusal(&self) -> Option<&AdminError> {
        self.refusal.as_ref()
    }

    /// A tick passed, with or without a controller to ask. Returns the request to make, if it is
    /// time.
    ///
    /// # Errors
    /// The device failed.
    pub(super) fn handle_tick(
        &mut self,
        image: &MetadataImage,
        has_controller: bool,
    ) -> Result<Option<ControllerRequest>, PartitionError> {
        self.tick += 1;
        self.take_answer();
        if has_controller && self.tick >= self.due_tick { self.ask(image) } else { Ok(None) }
    }

    /// Asks now: the controller is this broker itself.
    ///
    /// # Errors
    /// The device failed.
    pub(super) fn hurry(
        &mut self,
        image: &MetadataImage,
    ) -> Result<Option<ControllerRequest>, PartitionError> {
        self.take_answer();
        self.ask(image)
    }

    fn ask(&mut self, image: &MetadataImage) -> Result<Option<ControllerRequest>, PartitionError> {
        if image.cluster_id().is_some() && !image.has_level(BASE_LEVEL) {
            let raise = Operate::new(ClusterOperation::Upgrade(Some(BASE_LEVEL)), false);
            return Ok(self.asked.is_none().then(|| self.request(Ask::Operate(raise))));
        }
        let own = self.incarnation();
        let known = image.broker(self.registration.broker).map(BrokerImage::registered);
        if let Some(known) = known {
            is_noted(self.starts.confirm(known))?;
        }
        let is_registered = known == Some(own.into()) && self.has_declared(image);
        if is_registered {
            self.report_overruled(image);
        }
        if is_registered || self.asked.is_some() || self.refusal.is_some() {
            return Ok(None);
        }
        // The cluster may know this start as soon as it is asked, whether or not it answers.
        if !is_noted(self.starts.add(own.into()))? {
            return Ok(None);
        }
        Ok(Some(self.request(Ask::RegisterBroker(self.registration.clone()))))
    }

    fn request(&mut self, ask: Ask) -> ControllerRequest {
        let (request, answer) = ControllerRequest::new(ask);
        self.asked = Some(answer);
        request
    }

    /// False after the cluster version is raised to one that has a policy.
    fn has_declared(&self, image: &MetadataImage) -> bool {
        let RegisterBroker { broker, policy: values, .. } = &self.registration;
        !image.has_level(DEFAULTS_LEVEL) || policy::declare(image, *broker, values).is_empty()
    }

    /// Logs each setting of this broker when it begins to differ from the cluster's policy.
    fn report_overruled(&mut self, image: &MetadataImage) {
        for key in &POLICY_KEYS {
            let Some(own) = self.registration.policy.get(key.setting) else { continue };
            let Some(in_force) = key.in_force(image).filter(|value| value != own) else {
                self.overruled.remove(key.setting);
                continue;
            };
            if self.overruled.insert(key.setting) {
                tracing::warn!(
                    setting = key.setting,
                    own,
                    in_force,
                    "the cluster uses a safer value than this broker's; to apply this broker's, \
                     set it on every broker"
                );
            }
        }
    }

    /// The first rejection may only mean that this broker's image is outdated.
    fn report_obstacle(&mut self, error: AdminError) {
        self.rejected_raises += 1;
        if self.rejected_raises % WARNING_PERIOD == 2 {
            tracing::warn!(
                %error,
                "cannot raise the cluster version to {BASE_LEVEL}, so this broker does not serve; \
                 restart all brokers with this release, or upgrade them to 0.4.0 first"
            );
        }
    }

    fn take_answer(&mut self) {
        let Some(answer) = &mut self.asked else { return };
        let outcome = match answer.try_recv() {
            Err(TryRecvError::Empty) => return,
            Err(TryRecvError::Disconnected) => Err(NotDone::Unknown),
            Ok(outcome) => outcome,
        };
        self.asked = None;
        self.due_tick = self.tick + RETRY_TICKS;
        match outcome {
            Ok(Answer::Done(Ok(()))) => {}
            Ok(Answer::Outlook(Ok(_))) => {
                tracing::info!(
                    "raised the cluster version to {BASE_LEVEL}, which this release needs"
                );
                self.due_tick = self.tick;
            }
            Ok(Answer::Outlook(Err(error))) => self.report_obstacle(error),
            Ok(Answer::Done(Err(error))) if error.kind == AdminErrorKind::StaleIncarnation => {
                tracing::error!(
                    %error,
                    "the controller rejected this broker's registration; stopping"
                );
                self.refusal = Some(error);
            }
            outcome => tracing::debug!(?outcome, "this broker is not registered yet; retrying"),
        }
    }
}

/// Whether a note was taken; a full disk may take it later.
pub(super) fn is_noted(result: io::Result<()>) -> Result<bool, PartitionError> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::StorageFull => Ok(false),
        Err(error) => Err(PartitionError::Starts(error)),
    }
}
