//! The peer port: accepts and checks connections from other brokers, and routes them by channel.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use synod_cluster::metadata::{AdminError, BrokerId};
use synod_paxos::NodeId;
use synod_replica::messages::ControlMessage;
use tokio::net::{TcpListener, TcpStream};
use tokio::spawn;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::callers::Caller;
use super::channel::Channel;
use super::dial::read_introduction;
use super::frame::{FrameDecoder, FrameError};
use super::hello::{Hello, HelloReply, Mismatch, Refusal, Session};
use super::reader::{Introduced, Receiver};
use super::registry::PeerRegistry;
use super::{admission, socket};
use crate::handles::controller::ControllerHandle;
use crate::limits::{
    CALLS_RECEIVED, CONTROL_RECEIVED, HELLO_TIMEOUT, LAGS_RECEIVED, UNAUTHENTICATED_PEERS,
};
use crate::memory::peer_budget::InboundShare;
use crate::net::{Stream, UnauthenticatedConnections, plain};
use crate::random::random_id;
use crate::security::PeerSecurity;

/// Tells whether a new broker has to authenticate by mTLS at present.
#[derive(Clone)]
pub(crate) struct JoinRule(pub(crate) Arc<dyn Fn() -> bool + Send + Sync>);

impl std::fmt::Debug for JoinRule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JoinRule")
    }
}

/// Where introduced connections lead, once the broker serves.
#[derive(Debug)]
pub(crate) struct Inbound {
    /// One per shard; the thread reads what it is given.
    pub(crate) shards: Vec<mpsc::Sender<Introduced>>,
    /// The metadata group's inbox.
    pub(crate) control: mpsc::Sender<Received>,
    /// Whoever asks and answers about lag.
    pub(crate) lags: mpsc::Sender<Received>,
    /// Whoever answers [calls](crate::peers::calls).
    pub(crate) calls: mpsc::Sender<Received>,
    /// Whoever admits brokers.
    pub(crate) controller: ControllerHandle,
    /// Whether brokers that are not members have to authenticate by mTLS.
    pub(crate) join_needs_mtls: JoinRule,
}

/// A control message, who sent it, and the memory that it takes until it is handled.
pub(crate) type Received = (NodeId, ControlMessage, InboundShare);

impl Inbound {
    /// The metadata group's inbox, and the end that the metadata group reads.
    pub(crate) fn control() -> (mpsc::Sender<Received>, mpsc::Receiver<Received>) {
        mpsc::channel(CONTROL_RECEIVED)
    }

    /// The inbox for calls, and the end that is read.
    pub(crate) fn calls() -> (mpsc::Sender<Received>, mpsc::Receiver<Received>) {
        mpsc::channel(CALLS_RECEIVED)
    }

    /// The inbox for lag, and the end that is read.
    pub(crate) fn lags() -> (mpsc::Sender<Received>, mpsc::Receiver<Received>) {
        mpsc::channel(LAGS_RECEIVED)
    }
}

/// Takes connections of other brokers.
#[derive(Debug)]
pub(super) struct Door {
    pub(super) registry: Arc<PeerRegistry>,
    pub(super) inbound: OnceLock<Inbound>,
    pub(super) stop: CancellationToken,
    unauthenticated: UnauthenticatedConnections,
    /// The connection of each peer and channel that is read.
    open: Mutex<BTreeMap<(NodeId, Channel), CancellationToken>>,
}

impl Door {
    pub(super) fn new(registry: Arc<PeerRegistry>, stop: CancellationToken) -> Door {
        let unauthenticated = UnauthenticatedConnections::new(UNAUTHENTICATED_PEERS, HELLO_TIMEOUT);
        Door { registry, inbound: OnceLock::new(), stop, unauthenticated, open: Mutex::default() }
    }

    /// Accepts until the broker stops.
    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener) {
        while let Some(accepted) = self.stop.run_until_cancelled(listener.accept()).await {
            match accepted {
                Ok((socket, address)) => {
                    let meet = self.clone().meet(socket, plain(address));
                    spawn(self.stop.clone().run_until_cancelled_owned(meet));
                }
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "cannot accept a peer connection; retrying (check the open file limit)"
                    );
                    // Out of descriptors, most likely: trying again at once would only spin.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    /// Takes the introduction of whoever has connected, answers, and leads the connection on.
    async fn meet(self: Arc<Self>, socket: TcpStream, address: SocketAddr) {
        match self.unauthenticated.meet(address.ip(), self.take(socket, address.ip())).await {
            Ok(Ok(())) => {}
            Ok(Err(FrameError::Io(error))) if error.kind() != ErrorKind::InvalidData => {}
            Ok(Err(error)) => {
                self.registry.metrics.peer_frames_refused.add(1);
                self.warn_of(address, &error.to_string());
            }
            Err(dismissed) => self.warn_of(address, &dismissed.to_string()),
        }
    }

    async fn take(&self, socket: TcpStream, remote: IpAddr) -> Result<(), FrameError> {
        socket::prepare(&socket)?;
        let mut first = [0];
        if socket.peek(&mut first).await? == 0 {
            return Ok(());
        }
        let tls = self.registry.security.accepting(first[0]).map_err(untrusted)?;
        let mut socket = Stream::accept(socket, tls).await?;
        let introduced = self.introduce(&mut socket, remote).await;
        if matches!(introduced, Err(FrameError::Version { .. })) {
            // The other side learns the version of this one from the answer's prefix.
            let _ = self.reply(&mut socket, 0, Err(Refusal::NotServing)).await;
        }
        if let Some((hello, session)) = introduced? {
            self.lead(socket, hello, session);
        }
        Ok(())
    }

    async fn reply(
        &self,
        socket: &mut Stream,
        to: u32,
        outcome: Result<Session, Refusal>,
    ) -> io::Result<()> {
        let reply = HelloReply { from: self.registry.own().addressed(to), outcome };
        socket.send(&reply.encode().map_err(io::Error::other)?).await
    }

    /// The dialer's introduction and the answer to it. `None`: there is nothing to read after it.
    async fn introduce(
        &self,
        socket: &mut Stream,
        remote: IpAddr,
    ) -> Result<Option<(Hello, Session)>, FrameError> {
        let (frame, rest) = read_introduction(socket, FrameDecoder::for_hello()).await?;
        if !rest.is_empty() {
            return Err(FrameError::Header("unexpected bytes before the handshake response"));
        }
        let hello = Hello::decode(&frame)?;
        if let Some(certificate) = socket.certificate() {
            PeerSecurity::check_node(certificate, hello.from.node).map_err(untrusted)?;
        }
        let inbound = self.inbound.get();
        let is_untrusted =
            socket.certificate().is_none() && inbound.is_some_and(|it| (it.join_needs_mtls.0)());
        if let Channel::Join { .. } = hello.channel {
            let response = if is_untrusted {
                admission::reject_unauthenticated(&self.registry, remote)
            } else {
                admission::answer(
                    &self.registry,
                    (&hello, remote),
                    inbound.map(|it| &it.controller),
                )
                .await
            };
            socket.send(&response?).await?;
            return Ok(None);
        }
        // A caller can stop this broker, so it needs the same trust as a broker that joins.
        if let Some(caller) = Caller::of(&hello, &self.registry.own()).filter(|_| !is_untrusted) {
            self.registry.caller.send_replace(Some(caller));
        }
        let outcome = self.judge(&hello, socket.certificate().is_some()).await;
        if let Err(refusal) = &outcome {
            self.note_refusal(&hello, refusal);
        }
        // A copy from before the cluster grew dials no broker, so it can only learn it here.
        if let Err(Refusal::Mismatch(mismatch @ Mismatch::OwnCopy { .. })) = outcome
            && inbound.is_some()
            && !is_untrusted
            && self.registry.contacts.membership().members.len() == 1
        {
            self.registry.mind(mismatch);
        }
        self.reply(socket, hello.from.node, outcome.clone()).await?;
        Ok(match outcome {
            Ok(session) if hello.channel != Channel::Probe => Some((hello, session)),
            _ => None,
        })
    }

    async fn judge(&self, hello: &Hello, is_authenticated: bool) -> Result<Session, Refusal> {
        let own = self.registry.own();
        own.fits(&hello.from, None).map_err(Refusal::Mismatch)?;
        if self.registry.contacts.membership().released.contains(&BrokerId(hello.from.node)) {
            return Err(Refusal::Mismatch(Mismatch::Released));
        }
        if hello.channel == Channel::Control {
            own.follows(&hello.from).map_err(Refusal::Mismatch)?;
        }
        if hello.to != own.node {
            return Err(Refusal::Mismatch(Mismatch::WrongNode { meant: hello.to }));
        }
        let session = || {
            let id = random_id().map_err(|_| Refusal::NotServing)?;
            Ok(Session(u64::from_be_bytes(*id.first_chunk().expect("16 bytes"))))
        };
        if hello.channel == Channel::Probe {
            return session();
        }
        if !self.registry.is_formed() {
            return Err(Refusal::Forming);
        }
        // A broker may have joined unnoticed. That claim needs the same proof as a join itself.
        let is_member =
            self.registry.contacts.membership().member(BrokerId(hello.from.node)).is_some();
        if !is_member
            && !is_authenticated
            && self.inbound.get().is_none_or(|it| (it.join_needs_mtls.0)())
        {
            return Err(Refusal::Unverified);
        }
        self.registry.verify(&hello.from).await?;
        self.registry.learn(hello.from.known.iter().copied());
        if self.inbound.get().is_none() {
            return Err(Refusal::NotServing);
        }
        session()
    }

    /// Hands an introduced connection to whoever reads it. An older one of the same peer and
    /// channel ends: its other side is gone, whether this side has noticed or not.
    fn lead(&self, socket: Stream, hello: Hello, session: Session) {
        let Some(inbound) = self.inbound.get() else { return };
        let Ok(socket) = socket.detach() else { return };
        let (from, channel) = (NodeId(hello.from.node), hello.channel);
        let replaced = self.stop.child_token();
        let registry = self.registry.clone();
        {
            let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(older) = open.insert((from, channel), replaced.clone()) {
                older.cancel();
            }
        }
        let introduced = Introduced { registry, socket, from, channel, session, replaced };
        match channel {
            Channel::Probe | Channel::Join { .. } => {}
            Channel::Control => {
                let (control, lags) = (inbound.control.clone(), inbound.lags.clone());
                spawn(introduced.read(Receiver::Control { control, lags }));
            }
            Channel::Calls => {
                spawn(introduced.read(Receiver::Calls(inbound.calls.clone())));
            }
            Channel::Shard(index) => {
                let shard = &inbound.shards[usize::from(index) % inbound.shards.len()];
                // A full queue closes the connection; the other side dials again.
                if let Err(mpsc::error::TrySendError::Full(_)) = shard.try_send(introduced) {
                    tracing::warn!(
                        peer = BrokerId(from.0).number(), %channel,
                        "closed a peer connection because the shard's queue is full; the peer will \
                         reconnect"
                    );
                }
            }
        }
    }

    /// Ends the connections of released directories. They dial again, and hear why.
    pub(super) fn turn_out(&self, released: &[BrokerId]) {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.iter()
            .filter(|((node, _), _)| released.contains(&BrokerId(node.0)))
            .for_each(|(_, it)| it.cancel());
    }

    /// Says in this broker's log what is wrong with the other side.
    fn note_refusal(&self, hello: &Hello, refusal: &Refusal) {
        let (node, own) = (hello.from.node, self.registry.own());
        if hello.channel == Channel::Probe && own.cluster.is_none() && own.voters.is_empty() {
            // This broker is asking to join, and its address is being checked.
            return;
        }
        let broker = BrokerId(node);
        let text = match refusal {
            Refusal::Mismatch(Mismatch::Released) => AdminError::released(broker).message,
            Refusal::Mismatch(mismatch) => {
                self.registry.note_copy(node, *mismatch);
                mismatch.describe(&own, &hello.from)
            }
            Refusal::Impostor => format!(
                "a process claims to be broker {broker}, but another one responds at that \
                 broker's address in the cluster list: two brokers use the same node_id, or \
                 copies of the same data directory"
            ),
            Refusal::Unverified | Refusal::Forming | Refusal::NotServing => {
                tracing::debug!(
                    peer = broker.number(),
                    ?refusal,
                    "rejected a peer connection for now; the peer will retry"
                );
                return;
            }
        };
        if self.registry.log_limiter.is_due(&format!("connections of node {node}"), &text) {
            tracing::warn!("rejected a peer connection: {text}");
        }
    }

    fn warn_of(&self, address: SocketAddr, text: &str) {
        // What garbage is called may change with each connection.
        if self.registry.log_limiter.is_due(&format!("address {}", address.ip()), "") {
            tracing::warn!(%address, "closed a connection to the peer port: {text}");
        }
    }
}

/// An error of the kind by which TLS refuses the other side.
fn untrusted(reason: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.into())
}
