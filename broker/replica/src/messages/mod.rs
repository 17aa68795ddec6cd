//! The messages that travel between brokers.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_log::identity::Start;
use synod_log::key::PartitionKey;
use synod_paxos::{Heartbeat, Message, NodeId, Prepare};

pub mod serde_forms;

use serde_forms::HeartbeatForm;
use synod_cluster::failure_detection::{lagging::LaggingReplica, status::BrokerStatus};

/// What a replica says to another replica of its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMessage {
    pub key: PartitionKey,
    pub message: Message,
    /// The batches that the message describes: whole ones back to back, in as many pieces as they
    /// happen to lie in.
    pub payload: Vec<Bytes>,
    /// The batches' checksums were found right.
    pub is_checked: bool,
    /// For a receiver that may begin its log where the sender's begins: what the sender remembers
    /// of the producers before that, as a snapshot file. Else empty.
    pub producers: Bytes,
}

/// Bytes that a batch descriptor takes in a header at most, and about what all else takes.
const BATCH_FORM_SIZE: usize = 40;
const MESSAGE_FORM_SIZE: usize = 160;

impl PartitionMessage {
    /// Bytes of batches that travel beside the message.
    pub fn payload_size(&self) -> usize {
        self.payload.iter().map(Bytes::len).sum()
    }

    /// About what the message takes in memory and on the way, never less than its payload.
    pub fn cost(&self) -> usize {
        let described = match &self.message {
            Message::Promise(promise) => promise.rounds.len(),
            message => message.batches().len(),
        };
        let beside = self.payload_size() + self.producers.len();
        MESSAGE_FORM_SIZE + described * BATCH_FORM_SIZE + beside
    }
}

/// What brokers say to each other on their control connections. The connections of shards carry
/// `Partition` alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlMessage {
    /// I am here, and this is whom I hear.
    Heartbeat(BrokerHeartbeat),
    /// A message between replicas of the metadata group.
    Partition(PartitionMessage),
    /// A request to the controller, in the controller's own form.
    Request { id: u64, body: Bytes },
    /// The controller's answer to the request of that id.
    Answer { id: u64, body: Bytes },
    /// Where groups stand in partitions that the receiver leads: how far behind is that?
    LagQuestion(Vec<LagAsked>),
    /// The answer; what the sender does not lead is left out.
    LagAnswer(Vec<LagTold>),
    /// Which replicas lag, as far as the sender knows.
    IsrReport(IsrReport),
    /// The metadata group's `Prepare`, of a ballot with the voters of this membership. Under the
    /// first membership it travels as any other message.
    Candidacy { membership: u64, prepare: Prepare },
    /// The newest membership that the sender knows to be decided.
    Membership { version: u64, body: Bytes },
}

/// Which replicas are not in sync: of the sender's own those that are out of service, and the
/// followers that lag behind partitions that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrReport {
    /// How far the sender had applied the metadata log when it looked.
    pub end: u64,
    pub lagging: Vec<LaggingReplica>,
    /// Brokers of whose replicas too many lag to be named: all of them count as lagging.
    pub crowded: Vec<u32>,
}

/// A place in a partition at which a group stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LagAsked {
    pub topic: [u8; 16],
    pub partition: u32,
    pub offset: u64,
}

impl LagAsked {
    pub fn key(&self) -> PartitionKey {
        PartitionKey { topic: self.topic, partition: self.partition }
    }
}

/// What the partition's leader says of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LagTold {
    pub asked: LagAsked,
    /// First offset that there is.
    pub log_start: u64,
    pub high_watermark: u64,
    /// When the first record at or behind the place was written, in ms since 1970, if there is one.
    pub time_ms: Option<i64>,
}

impl ControlMessage {
    /// Whether it is about lag, of groups or replicas, which only what is shown depends on.
    pub fn is_about_lag(&self) -> bool {
        use ControlMessage::{IsrReport, LagAnswer, LagQuestion};
        matches!(self, LagQuestion(_) | LagAnswer(_) | IsrReport(_))
    }

    /// About what the message takes in memory and on the way.
    pub fn cost(&self) -> usize {
        match self {
            ControlMessage::Heartbeat(heartbeat) => {
                MESSAGE_FORM_SIZE + 8 * heartbeat.hears.len() + 40 * heartbeat.linked.len()
            }
            ControlMessage::Partition(message) => message.cost(),
            ControlMessage::Candidacy { .. } => MESSAGE_FORM_SIZE,
            ControlMessage::Membership { body, .. }
            | ControlMessage::Request { body, .. }
            | ControlMessage::Answer { body, .. } => MESSAGE_FORM_SIZE + body.len(),
            ControlMessage::LagQuestion(asked) => MESSAGE_FORM_SIZE + size_of_val(&asked[..]),
            ControlMessage::LagAnswer(told) => MESSAGE_FORM_SIZE + size_of_val(&told[..]),
            ControlMessage::IsrReport(IsrReport { lagging, crowded, .. }) => {
                MESSAGE_FORM_SIZE + 32 * lagging.len() + 8 * crowded.len()
            }
        }
    }
}

/// A broker's sign of life, with what the controller needs to judge who reaches whom.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerHeartbeat {
    /// The sender's part in the metadata group's election.
    #[serde(with = "HeartbeatForm")]
    pub election: Heartbeat,
    /// The brokers that the sender has heard lately.
    #[serde(with = "serde_forms::node_ids")]
    pub hears: Vec<NodeId>,
    /// The brokers that the sender hears and that hear it.
    pub linked: Vec<LinkedPeer>,
    /// The sender's start.
    pub incarnation: Incarnation,
    /// How far the sender has applied the metadata log.
    pub metadata_end: u64,
    /// How far the sender's journal has come. The link notes that.
    pub progress: u64,
    /// It is encoded beside the heartbeat, whose own encoding
    /// older releases must be able to read.
    #[serde(skip)]
    pub health: Option<HeartbeatHealth>,
}

/// What a heartbeat says about the health of both brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatHealth {
    pub sender: BrokerStatus,
    /// The sender's metadata has the receiver as lost. A broker whose disk hangs cannot learn that
    /// from its own metadata log.
    pub is_receiver_lost: bool,
}

/// What a broker tells of one that it is linked to, for those that are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkedPeer {
    /// The other broker.
    pub node: u32,
    /// What tells its present start apart.
    pub random: [u8; 16],
    /// How far it has applied the metadata log.
    pub metadata_end: u64,
}

/// One start of a broker's process. Ordered by start within one data directory.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation {
    /// How often the data directory has been started, this start included.
    pub start: u64,
    /// Drawn at this start: tells apart two processes that run on copies of one directory.
    pub random: [u8; 16],
}

impl From<Incarnation> for Start {
    fn from(Incarnation { start, random }: Incarnation) -> Start {
        Start { number: start, random }
    }
}

impl From<Start> for Incarnation {
    fn from(Start { number, random }: Start) -> Incarnation {
        Incarnation { start: number, random }
    }
}
