//! The metadata service. It acts as the controller while this broker leads the metadata group, and
//! otherwise forwards requests to the controller.

use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::clock::PeerClocks;
use synod_cluster::controller::codec::{AnswerBody, RequestBody};
use synod_cluster::controller::disks::Disks;
use synod_cluster::controller::reserve;
use synod_cluster::controller::{
    Answer, Ask, BeginControl, ControllerContext, ControllerRequest, RegisterBroker,
};
use synod_cluster::failure_detection::connectivity::Connectivity;
use synod_cluster::limits::CONTROL_BODY_SIZE;
use synod_cluster::metadata::{BrokerId, MetadataImage, MetadataRecord, learn_names, note_name};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{AppliedState, NotDone, Now, Service, StateLog, StateMachine};
use synod_paxos::NodeId;

use super::publish::Publish;
use super::rebalancer::Rebalancer;
use super::released::{Origin, Released};
use super::requests::{Controller, Out, Requests};
use super::served::{Known, Served};
use super::supervisor::Supervisor;
use crate::messages::ControlMessage;

/// The metadata's log with the requests to the controller.
#[derive(Debug)]
pub(super) struct MetadataService {
    me: BrokerId,
    log: StateLog<MetadataImage>,
    /// The round in which this broker leads.
    led_round: Option<u32>,
    pub(super) connectivity: Arc<Connectivity>,
    pub(super) supervisor: Supervisor,
    pub(super) requests: Requests,
    served: Served,
    released: Released,
    /// What is to be sent to other brokers.
    pub(super) out: Out,
    publish: Publish,
    context: Arc<ControllerContext>,
    new_cluster_id: String,
}

impl MetadataService {
    pub(super) fn new(
        connectivity: Connectivity,
        requests: Requests,
        publish: Publish,
        context: Arc<ControllerContext>,
        new_cluster_id: String,
    ) -> MetadataService {
        MetadataService {
            me: context.broker,
            log: StateLog::new(AppliedState::default()),
            led_round: None,
            connectivity: Arc::new(connectivity),
            supervisor: Supervisor::default(),
            requests,
            served: Served::default(),
            released: Released::default(),
            out: Out::new(),
            publish,
            context,
            new_cluster_id,
        }
    }

    /// A tick passed; this is whom to ask now.
    pub(super) fn handle_tick(&mut self, controller: Controller) {
        Arc::make_mut(&mut self.connectivity).handle_tick();
        Arc::make_mut(&mut self.context).disks = Disks::reported(self.me, &self.connectivity);
        self.supervisor.handle_tick();
        // A controller that merely stands again, with another membership, goes on where it was.
        if matches!(controller, Controller::There(_)) {
            self.supervisor.rebalancer = Rebalancer::default();
        }
        self.served.handle_tick();
        self.requests.handle_tick(controller, &mut self.out);
    }

    /// The clocks in the recent heartbeats. `is_alone`: no other broker is a voter.
    pub(super) fn peer_clocks(&self, is_alone: bool) -> PeerClocks {
        let connectivity = &self.connectivity;
        let statuses = connectivity.heard().filter_map(|it| connectivity.status(it));
        PeerClocks { times_ms: statuses.map(|it| it.wall_ms).collect(), are_expected: !is_alone }
    }

    /// Hands this broker's requests to the controller, and does what the state of the cluster asks
    /// for if that is this broker.
    pub(super) fn control(&mut self, controller: Controller, now: Now) {
        Arc::make_mut(&mut self.context).now = now;
        for (id, ask) in self.requests.route(controller, &mut self.out) {
            self.submit(ask, Origin::Own(id));
        }
        if self.has_begun() {
            self.supervisor.supervise(&mut self.log, &self.connectivity, &self.context);
        }
    }

    fn submit(&mut self, mut ask: Ask, origin: Origin) {
        if reserve::must_wait(&ask, self.log.state(), &self.context) {
            return self.released.reply(origin).send(Err(NotDone::DiskFull));
        }
        self.supervisor.prepare(&mut ask, self.log.state(), &self.connectivity);
        let request = ControllerRequest { ask, reply: self.released.reply(origin) };
        request.submit(&mut self.log, &self.context, &self.connectivity);
    }

    /// Takes another broker's request, if this broker leads the round that it was sent to.
    pub(super) fn serve(&mut self, from: NodeId, id: u64, body: &Bytes, is_leaving: bool) {
        let codec = match RequestBody::decode(body) {
            Ok(codec) => codec,
            Err(error) => {
                tracing::warn!(
                    from = %BrokerId(from.0), %error,
                    "cannot decode a request to the controller; rejecting it"
                );
                return self.answer(from, id, Err(NotDone::Refused));
            }
        };
        if self.led_round != Some(codec.round) || is_leaving {
            return self.answer(from, id, Err(NotDone::NotLeading));
        }
        if !codec.ask.may_come_from(BrokerId(from.0)) {
            tracing::warn!(
                from = %BrokerId(from.0), ask = ?codec.ask,
                "rejected a controller request that its sender may not make"
            );
            return self.answer(from, id, Err(NotDone::Refused));
        }
        if let Ask::RegisterBroker(RegisterBroker { broker, start, incarnation, .. }) = &codec.ask {
            let connectivity = Arc::make_mut(&mut self.connectivity);
            connectivity.handle_registration(*broker, *start, *incarnation);
        }
        match self.served.begin(from, id) {
            Known::New => self.submit(codec.ask, Origin::Peer(from, id)),
            Known::InProgress => {}
            Known::Answered(Some(body)) => {
                self.out.push((from, ControlMessage::Answer { id, body }));
            }
            Known::Answered(None) => self.answer(from, id, Err(NotDone::Unknown)),
            Known::Full => self.answer(from, id, Err(NotDone::Busy)),
        }
    }

    fn answer(&mut self, to: NodeId, id: u64, outcome: Result<Answer, NotDone>) {
        let end = self.log.end();
        let mut body = AnswerBody { end, outcome }.encode();
        if body.len() > CONTROL_BODY_SIZE {
            tracing::warn!(
                size = body.len(),
                "a controller response is too large to send; reporting an unknown outcome instead"
            );
            body = AnswerBody { end, outcome: Err(NotDone::Unknown) }.encode();
        }
        self.served.finish(to, id, &body);
        self.out.push((to, ControlMessage::Answer { id, body }));
    }
}

impl Service for MetadataService {
    type State = MetadataImage;

    fn log(&self) -> &StateLog<MetadataImage> {
        &self.log
    }

    fn log_mut(&mut self) -> &mut StateLog<MetadataImage> {
        &mut self.log
    }

    /// Takes control: forms the cluster where there is none.
    fn begin(&mut self, round: u32, _: Now) {
        tracing::info!(round, "this broker is now the controller");
        self.led_round = Some(round);
        let (broker, new_cluster_id) = (self.me, self.new_cluster_id.clone());
        let ask = Ask::BeginControl(BeginControl { broker, round, new_cluster_id });
        let reply = Reply::new(|outcome| {
            tracing::debug!(?outcome, "the new controller's first request completed")
        });
        ControllerRequest { ask, reply }.submit(&mut self.log, &self.context, &self.connectivity);
    }

    fn end(&mut self) {
        tracing::info!(round = self.led_round, "this broker is no longer the controller");
        self.led_round = None;
        self.handle_answered();
        self.served = Served::default();
        self.supervisor.handle_lost_leadership();
    }

    /// Publishes the image.
    fn handle_applied(&mut self, records: Option<&[MetadataRecord]>) {
        let supervises = self.has_begun();
        for record in records.into_iter().flatten() {
            note_name(record);
            if supervises {
                self.supervisor.handle_decided(record);
            }
        }
        let image = self.log.state();
        if records.is_none() {
            learn_names(image);
        }
        if image.is_whole() {
            (self.publish.0)(image.clone());
        }
    }

    /// Sends the log's responses to their requesters.
    fn handle_answered(&mut self) -> bool {
        let released = self.released.take();
        let any = !released.is_empty();
        for (origin, outcome) in released {
            match origin {
                Origin::Own(id) => self.requests.handle_released(id, outcome),
                Origin::Peer(from, id) => {
                    let taken = outcome != Err(NotDone::NotLeading);
                    self.answer(from, id, outcome);
                    if !taken {
                        self.served.forget(from, id);
                    }
                }
            }
        }
        if self.log.state().is_whole() {
            self.requests.handle_applied(self.log.end());
        }
        any
    }

    /// Whether this broker leads, and the log says so.
    fn has_begun(&self) -> bool {
        self.led_round.is_some() && self.led_round == self.log.state().controller_round()
    }

    /// What waits goes on waiting: for the majority, or for the next controller.
    fn waits_for_majority(&self) -> bool {
        true
    }
}
