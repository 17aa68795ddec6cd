//! Tests of the admin APIs' responses, against a running controller that has no log.

mod configs;
mod consoles;
mod internal;
mod leaders;
mod metadata;
mod topics;

use std::future::Future;
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_cluster::controller::{
    BeginControl, ControllerContext, ControllerRequest, RegisterBroker,
};
use synod_cluster::failure_detection::connectivity::Connectivity;
use synod_cluster::kafka_config::StaticConfigs;
use synod_cluster::metadata::record::{Endpoint, Listener};
use synod_cluster::metadata::{BrokerId, IncarnationId, LEVEL, MetadataImage};
use synod_cluster::state_log::{AppliedState, StateLog};
use synod_log::identity::IncarnationHistory;
use synod_wire::{Frame, Message, Reader, Request, RequestHeader, ResponseHeader, Str, Uuid};
use tokio::sync::{mpsc, watch};

use super::response_body::ResponseBody;
use crate::broker::{Broker, BrokerParts};
use crate::context::Context;
use crate::handles::controller::ControllerHandle;
use crate::handles::image::ImagePublisher;
use crate::metrics::Metrics;
use crate::peers::Contacts;

/// Runs `test` as a client of broker 1, beside a controller that decides at once.
pub(super) async fn with_broker<T>(config: Config, test: impl AsyncFnOnce(&Context) -> T) -> T {
    with_shards(config, Vec::new(), test).await
}

/// As [`with_broker`], beside shards that tell how much of the metadata they have carried out.
pub(super) async fn with_shards<T>(
    config: Config,
    carried_out: Vec<watch::Receiver<u64>>,
    test: impl AsyncFnOnce(&Context) -> T,
) -> T {
    let config = Arc::new(config);
    let (controller, inbox) = ControllerHandle::new(8);
    let (publisher, image) = ImagePublisher::new(MetadataImage::default());
    let statics = Arc::new(StaticConfigs::new(&config).unwrap());
    let incarnation = IncarnationId([200; 16]);
    let parts = BrokerParts {
        id: BrokerId(1),
        incarnation,
        config: config.clone(),
        statics,
        metrics: Arc::new(Metrics::new()),
        image,
        controller: controller.clone(),
        shards: Vec::new(),
        metadata_shard: crate::handles::shard::ShardHandle::new(1).0,
        carried_out,
        kafka_address: address(9092),
        presences: watch::channel([(synod_paxos::NodeId(2), Default::default())].into()).1,
        call_links: None,
        contacts: Arc::new(Contacts::among(config.voter_count() as u32).heard()),
    };
    let broker = Arc::new(Broker::new(parts));
    let context = Context::new(broker, None, address(19092), address(50_000));
    let control = Arc::new(ControllerContext::new(&config).unwrap());
    let client = async {
        form_cluster(&controller, incarnation).await;
        test(&context).await
    };
    tokio::select! {
        answer = client => answer,
        () = decide_all(inbox, control, publisher) => unreachable!("the inbox stays open"),
    }
}

fn address(port: u16) -> std::net::SocketAddr {
    ([127, 0, 0, 1], port).into()
}

async fn form_cluster(controller: &ControllerHandle, incarnation: IncarnationId) {
    let new_cluster_id = "the-cluster".to_owned();
    let begin = BeginControl { broker: BrokerId(1), round: 1, new_cluster_id };
    controller.begin_control(begin).await.unwrap();
    register(controller, 1, incarnation, None).await;
}

pub(super) async fn register(
    controller: &ControllerHandle,
    broker: u32,
    incarnation: IncarnationId,
    host: Option<&str>,
) {
    let host = host.map(Into::into);
    let endpoints = vec![Endpoint { listener: Listener::Kafka, name: None, host, port: 9092 }];
    let rack = (broker != 1).then(|| format!("rack{broker}"));
    let (broker, incarnation_history) = (BrokerId(broker), IncarnationHistory::NEW);
    let request = RegisterBroker {
        address: None,
        policy: Default::default(),
        broker,
        incarnation,
        endpoints,
        rack,
        start: 0,
        incarnation_history,
        level: LEVEL,
    };
    controller.register_broker(request).await.unwrap();
}

/// The controller's side: every request is decided at once, published, and answered.
async fn decide_all(
    mut inbox: mpsc::Receiver<ControllerRequest>,
    context: Arc<ControllerContext>,
    publisher: ImagePublisher,
) {
    let mut log = StateLog::new(AppliedState::default());
    log.handle_leading();
    let connectivity = Arc::new(Connectivity::new(BrokerId(1), 10));
    while let Some(request) = inbox.recv().await {
        request.submit(&mut log, &context, &connectivity);
        while let Some(proposal) = log.poll_proposal() {
            let responses = log.handle_decided(proposal.base_offset, &proposal.records).unwrap();
            publisher.publish(log.state().clone());
            responses.send();
        }
        log.reads_mut().confirm_now();
    }
}

/// Sends a request through its encoding to the handler and the response through its own, so that
/// the client sees what `version` can carry.
pub(super) async fn call<'a, R: Request, F: Future<Output: ResponseBody<R::Response>>>(
    context: &'a Context,
    handler: impl FnOnce(&'a Context, RequestHeader, R) -> F,
    version: i16,
    request: R,
) -> R::Response {
    let (api_key, api_version) = (R::KEY.0, version);
    let header = RequestHeader { api_key, api_version, correlation_id: 1, client_id: None };
    let request = through_the_wire(&request, version);
    let response = handler(context, header, request).await;
    let mut reader = Reader::new(response.into_frame(1, version).unwrap().to_body());
    ResponseHeader::decode(&mut reader, R::KEY, version).unwrap();
    synod_wire::decode_body(&mut reader, version).unwrap()
}

fn through_the_wire<M: Message>(message: &M, version: i16) -> M {
    let frame = Frame::encode(|writer| message.encode(writer, version)).unwrap();
    let mut reader = Reader::new(frame.to_body());
    let decoded = M::decode(&mut reader, version).unwrap();
    reader.finish().unwrap();
    decoded
}

fn text(text: &str) -> Str {
    Str::from(text)
}

fn some(value: &str) -> Option<Str> {
    Some(text(value))
}

/// An id that nobody has.
const ABSENT_ID: Uuid = Uuid([0x11; 16]);
