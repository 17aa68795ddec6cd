//! Calls between two brokers whose messages the test delivers.

use std::sync::mpsc::Receiver;

use serde::{Deserialize, Serialize};
use synod_cluster::controller::request::ProducerIdBlock;
use synod_cluster::controller::{Answer, Ask};
use synod_cluster::metadata::MetadataRecord;

pub(crate) use super::testing::Recorder;
use super::*;
use crate::partition::tests::KEY;

pub(crate) fn calls(broker: u32, directory: Arc<Directory>, recorder: &Arc<Recorder>) -> Calls {
    testing::calls(broker, directory, recorder, vec![Route::of::<Append>(), Route::of::<Double>()])
}

/// Two live brokers, of which the first leads [`KEY`], a partition of this topic.
pub(crate) fn live_image(topic: &str) -> MetadataImage {
    let mut image = crate::testing::image(topic);
    for broker in [1, 2].map(BrokerId) {
        let registered = MetadataRecord::BrokerRegistered {
            broker,
            incarnation: IncarnationId([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            start: 1,
            level: synod_cluster::metadata::LEVEL,
        };
        image.apply(image.end(), &registered).expect("a new broker");
    }
    image
}

impl Port {
    /// Runs the spawned work, and fails all other jobs.
    pub(crate) fn run_jobs(&self) {
        let jobs = std::mem::take(&mut lock(&self.calls.0.queues[0]).jobs);
        for job in jobs {
            if let Job::Run(task) = job {
                task.run();
            }
        }
    }
}

/// Is served on the shard, which drops the reply for 0.
#[derive(Serialize, Deserialize)]
struct Double(u64);

impl Call for Double {
    const KIND: i16 = i16::MIN;
    const TIMEOUT_MS: u64 = 100;

    type Response = u64;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<u64>) {
        calls.inspect(key, move |_| {
            if self.0 > 0 {
                reply.send(2 * self.0);
            }
        });
    }
}

struct Broker {
    inbox: Inbox,
    recorder: Arc<Recorder>,
}

impl Broker {
    fn new(id: u32) -> Broker {
        let image = Mutex::new(Arc::new(live_image("t")));
        let recorder = Arc::new(Recorder { image, ..Recorder::default() });
        Broker { inbox: calls(id, Arc::default(), &recorder).inbox(0), recorder }
    }

    fn calls(&self) -> &Calls {
        self.inbox.calls()
    }

    fn double(&self, number: u64) -> Receiver<Result<u64, CallError>> {
        let (reply, result) = Reply::channel();
        self.calls().call(KEY, Double(number), reply);
        result
    }

    fn turn(&self) {
        for job in self.inbox.take_jobs() {
            if let Job::Inspect(_, look) = job {
                look(None);
            }
        }
    }

    fn deliver(&self, to: &Broker) {
        let sent = std::mem::take(&mut *lock(&self.recorder.sent));
        for message in sent {
            to.calls().handle_message(NodeId(self.calls().broker().0), message, Arc::new(()));
        }
    }

    fn move_leader(&self) {
        let mut image = live_image("t");
        image.dictate(TopicId::of(KEY), KEY.partition, BrokerId(2), 2);
        *lock(&self.recorder.image) = Arc::new(image);
        self.calls().handle_image();
    }
}

#[test]
fn local_and_remote_calls_get_the_response_or_fail_when_the_reply_is_dropped() {
    let (leader, other) = (Broker::new(1), Broker::new(2));
    let results = [leader.double(1), other.double(2), leader.double(0), other.double(0)];
    assert!(lock(&leader.recorder.sent).is_empty(), "a local call is not sent");
    other.deliver(&leader);
    leader.turn();
    leader.deliver(&other);
    let unknown = Err(CallError::Unknown);
    assert_eq!(results.map(|it| it.try_recv().unwrap()), [Ok(2), Ok(4), unknown, unknown]);
}

#[test]
fn call_in_flight_fails_once_on_timeout_broken_link_or_new_leader() {
    let failures: [fn(&Broker); 3] = [
        |it| it.calls().handle_tick(),
        |it| it.calls().handle_broken_link(NodeId(1)),
        Broker::move_leader,
    ];
    for fail in failures {
        let (leader, other) = (Broker::new(1), Broker::new(2));
        let result = other.double(1);
        other.calls().handle_image();
        other.calls().handle_broken_link(NodeId(3));
        (0..2).for_each(|_| other.calls().handle_tick());
        assert!(result.try_recv().is_err(), "less than 100 ms may have passed");
        fail(&other);
        other.deliver(&leader);
        leader.turn();
        leader.deliver(&other);
        assert_eq!(result.try_iter().collect::<Vec<_>>(), [Err(CallError::Unknown)]);
    }
}

#[test]
fn call_is_not_sent_without_a_link_or_a_partition() {
    let broker = Broker::new(2);
    *lock(&broker.recorder.is_down) = true;
    assert_eq!(broker.double(1).try_recv(), Ok(Err(CallError::NotSent)));
    let caller = Caller::new(Port::detached());
    caller.call(KEY, Double(1), |result| result);
    assert_eq!(caller.poll(), Some(Err(CallError::NotSent)));
}

#[test]
fn malformed_requests_get_an_empty_response() {
    let broker = Broker::new(1);
    for body in [&[][..], &[0x80], &[0x80, 0], &[0x80, 1, 0], &[0xff, 0xfe, 9]] {
        let request = ControlMessage::Request { id: 5, body: Bytes::from_static(body) };
        broker.calls().handle_message(NodeId(2), request, Arc::new(()));
        let response = ControlMessage::Answer { id: 5, body: Bytes::new() };
        assert_eq!(std::mem::take(&mut *lock(&broker.recorder.sent)), [response]);
    }
}

#[test]
fn spawned_work_becomes_an_event() {
    let port = Port::detached();
    let caller = Caller::new(port.clone());
    caller.spawn(|| 7);
    assert_eq!(caller.poll(), None);
    port.run_jobs();
    assert_eq!(caller.poll(), Some(7));
}

#[test]
fn producer_ids_share_one_block_and_fail_together() {
    let broker = Broker::new(1);
    let next_id = || {
        let (reply, id) = Reply::channel();
        broker.calls().producer_id(reply);
        id
    };
    let failed = [next_id(), next_id()];
    drop(broker.inbox.take_jobs());
    assert_eq!(failed.map(|it| it.try_recv().unwrap().ok()), [None, None]);
    let [first, second] = [next_id(), next_id()];
    let Ok([Job::Controller(request)]) = <[Job; 1]>::try_from(broker.inbox.take_jobs()) else {
        panic!("one request");
    };
    request.reply.send(Ok(Answer::ProducerIds(Ok(ProducerIdBlock { start: 10, count: 3 }))));
    let ids = [first, second, next_id()].map(|it| it.try_recv().unwrap());
    assert_eq!(ids, [Ok(10), Ok(11), Ok(12)]);
}

#[test]
fn missing_offsets_topic_is_requested_once_at_a_time() {
    let broker = Broker::new(1);
    for _ in 0..2 {
        assert_eq!(["a", "b"].map(|it| broker.calls().group_coordinator(it)), [None, None]);
        let jobs = broker.inbox.take_jobs();
        let [Job::Controller(request)] = &jobs[..] else { panic!("one request") };
        assert!(matches!(request.ask, Ask::CreateTopics(_)));
    }
}
