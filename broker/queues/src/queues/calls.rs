//! The requests that reach a share partition from any broker. All but [`Resume`] need cluster
//! version 8, and [`ReceiveRuns`] and [`FindTime`] version 9.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_groups::groups::partition_state::ResumeDeadLetters;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};
use synod_wire::jobs::{Outcome, ReceiptError};

use super::share_partition::offset_at;
use super::{
    Ack, Acquired, Action, Fetch, FetchLimits, Fetched, QueueError, QueueRequest, Receipt,
    ReceiptKey, Worker,
};

/// The call that serves a group coordinator's reminder.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Resume(ResumeDeadLetters);

impl Call for Resume {
    const KIND: i16 = ResumeDeadLetters::KIND;
    type Response = ();

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<()>) {
        calls.serve(key, QueueRequest { key, group: self.0.group.into(), action: Action::Resume });
        reply.send(());
    }
}

/// Locks records for a worker without a session. It does not wait for any, because a call cannot be
/// cancelled when its client disconnects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Receive {
    pub group: Arc<str>,
    pub max_records: u16,
    pub max_bytes: usize,
    pub receiver: Receiver,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Receiver {
    /// Random apart from [`Receiver::NO_BACKOFF`], and not 0.
    pub id: u64,
    /// An earlier call with this id may have locked records. If so, they are delivered again.
    pub is_repeated: bool,
    /// `None`: the group's lock duration.
    pub lock_ms: Option<u64>,
    /// Random. A share partition that has no key yet takes it.
    pub new_key: ReceiptKey,
    /// Set by [`ReceiveRuns`], because the encoding of this type is fixed.
    #[serde(skip)]
    pub takes_runs: bool,
}

impl Receiver {
    /// The bit of an id that has the records return as soon as their lock expires, as after SQS's
    /// visibility timeout. It is a part of the id because the encoding of this type is fixed.
    pub const NO_BACKOFF: u64 = 1 << 63;
}

impl Receive {
    pub fn request(
        self,
        key: PartitionKey,
        reply: Reply<Result<Acquired, QueueError>>,
    ) -> QueueRequest {
        let limits = FetchLimits {
            max_records: self.max_records.into(),
            max_bytes: self.max_bytes,
            min_bytes: 0,
            is_exact: true,
            may_wait: false,
        };
        let reply =
            reply.map(|mut it: Fetched| it.pop().map_or(Ok(Acquired::default()), |it| it.1));
        let fetch = Fetch::new(Worker::Receiver(self.receiver), limits, &[key], reply);
        QueueRequest { key, group: self.group, action: Action::Acquire { fetch, is_new: false } }
    }
}

impl Call for Receive {
    const KIND: i16 = -33;
    type Response = Result<Acquired, QueueError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, self.request(key, reply));
    }
}

/// As [`Receive`]. In an ordered queue, a record may come with its successors.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReceiveRuns(pub Receive);

impl Call for ReceiveRuns {
    const KIND: i16 = -40;
    type Response = Result<Acquired, QueueError>;

    fn serve(mut self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        self.0.receiver.takes_runs = true;
        self.0.serve(key, calls, reply);
    }
}

/// Finds the end of the records at the log's start whose timestamps are before this one. It does
/// not search the object store, so it responds with the log's start unless a local record is
/// that old.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FindTime(pub i64);

impl Call for FindTime {
    const KIND: i16 = -41;
    type Response = Option<u64>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let Some(view) = calls.view(key) else { return reply.send(None) };
        calls.spawn(move || {
            let found = offset_at(None, view.log(), self.0, view.high_watermark());
            reply.send(
                found.map(|end| if end > view.reader().local_start() { end } else { view.start() }),
            );
        });
    }
}

/// Waits a few seconds for a record that this group could receive. Responds whether there is one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Watch(pub Arc<str>);

impl Call for Watch {
    const KIND: i16 = -34;
    type Response = Result<bool, QueueError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, QueueRequest { key, group: self.0, action: Action::Watch { reply } });
    }
}

/// Changes the state of records, and responds when that is durable. It can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Update {
    pub group: Arc<str>,
    pub change: Change,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Within a session, all acknowledgements are applied or none, as in Kafka. A group with
    /// `share.acquire.mode=record_limit`, and a request without a session, apply as many as
    /// possible.
    Acknowledge {
        member: Arc<str>,
        acks: Vec<Ack>,
        is_in_session: bool,
    },
    Settle(Vec<(Receipt, Outcome)>),
    /// Finishes records without a delivery. A new group starts at the first record.
    Finish(Range<u64>),
    NoteError {
        offset: u64,
        error: String,
    },
    /// Counts the records before this offset as expired, unless they are locked or dead letters.
    Expire(u64),
    /// Finishes a record unless it is locked. This and all that follow need cluster version 10.
    Cancel(u64),
    /// Ends a record's backoff.
    MakeDue(u64),
    /// Makes all locks expire, and ends all backoffs.
    EndTimers,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updated {
    /// For [`Change::Settle`].
    pub results: Vec<Result<(), ReceiptError>>,
    /// For [`Change::Finish`] and [`Change::Cancel`].
    pub finished_count: u64,
}

impl Call for Update {
    const KIND: i16 = -35;
    type Response = Result<Updated, QueueError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let action = Action::Update { change: self.change, reply };
        calls.serve(key, QueueRequest { key, group: self.group, action });
    }
}
