//! This broker's own introduction, and the state of its peers as learned by connecting to them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use synod_cluster::metadata::{BrokerId, Membership};
use synod_log::identity::{DirectoryId, InitialMembership};
use synod_log::journal::Journal;
use synod_paxos::NodeId;
use tokio::sync::watch;

use super::callers::Caller;
use super::channel::Channel;
use super::contacts::Contacts;
use super::dial::{DialError, probe};
use super::hello::{Hello, Introduction, Mismatch, Progress, Refusal};
use super::log_limiter::LogLimiter;
use super::presence::Presences;
use crate::metrics::Metrics;
use crate::security::PeerSecurity;
use synod_cluster::config::{HostPort, Voter};
use synod_replica::messages::{ControlMessage, Incarnation};

/// After a dial that found nobody, the same address is not tried again for this long.
const VERIFY_PAUSE: Duration = Duration::from_millis(200);

/// What the parts of the peers' protocol share.
#[derive(Debug)]
pub(super) struct PeerRegistry {
    own: Mutex<Introduction>,
    /// This broker's journal, once it is open.
    journal: OnceLock<Journal>,
    /// The cluster list, if there is one.
    list: Vec<Voter>,
    /// Where others are to reach this broker.
    pub(super) address: HostPort,
    pub(super) membership: watch::Sender<Arc<Membership>>,
    /// Peers that were found elsewhere than the list and the membership say.
    moved: Mutex<BTreeMap<u32, HostPort>>,
    /// Who answered at each peer's address last.
    found: Mutex<BTreeMap<u32, Found>>,
    /// One dial per peer at a time finds out who is there; and one for all unknown ones.
    verifying: Mutex<BTreeMap<Option<u32>, Arc<Verifying>>>,
    /// Peers that do not fit together with this broker.
    misfits: Mutex<BTreeMap<u32, String>>,
    fatal_error: watch::Sender<Option<String>>,
    /// A start of this broker that was made from a newer copy of its data directory.
    newer_copy: watch::Sender<Option<u64>>,
    released: watch::Sender<bool>,
    /// The last broker that dialed this one as a member of another cluster.
    pub(super) caller: watch::Sender<Option<Caller>>,
    pub(super) contacts: Arc<Contacts>,
    pub(super) presences: Presences,
    pub(super) log_limiter: LogLimiter,
    pub(super) security: PeerSecurity,
    pub(super) metrics: Arc<Metrics>,
}

/// Held during such a dial. It has when the last one failed.
type Verifying = tokio::sync::Mutex<Option<Instant>>;

/// Whose process answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Found {
    directory: [u8; 16],
    incarnation: Incarnation,
}

impl Found {
    fn of(introduction: &Introduction) -> Found {
        Found { directory: introduction.directory, incarnation: introduction.incarnation }
    }
}

impl PeerRegistry {
    pub(super) fn new(
        own: Introduction,
        (list, address): (Vec<Voter>, HostPort),
        security: PeerSecurity,
        metrics: Arc<Metrics>,
    ) -> PeerRegistry {
        let registry = PeerRegistry {
            contacts: Arc::new(Contacts::new(BrokerId(own.node), Arc::default())),
            own: Mutex::new(own),
            journal: OnceLock::new(),
            membership: watch::Sender::default(),
            moved: Mutex::default(),
            found: Mutex::default(),
            verifying: Mutex::default(),
            misfits: Mutex::default(),
            fatal_error: watch::Sender::new(None),
            newer_copy: watch::Sender::new(None),
            released: watch::Sender::default(),
            caller: watch::Sender::new(None),
            presences: Presences::default(),
            log_limiter: LogLimiter::default(),
            security,
            metrics,
            list,
            address,
        };
        registry.set_membership(registry.founders());
        registry
    }

    /// The brokers of the list, or this one alone, with the directories that are known of them.
    fn founders(&self) -> Arc<Membership> {
        let own = self.own();
        let alone = self
            .list
            .is_empty()
            .then(|| Voter { node_id: own.node, address: self.address.clone() });
        let directory =
            |node| own.member(node).map(|it| DirectoryId(it).to_string()).unwrap_or_default();
        Arc::new(Membership::of(
            self.list
                .iter()
                .chain(&alone)
                .map(|it| (it.node_id, directory(it.node_id), it.address.to_string())),
        ))
    }

    /// The cluster has these brokers from now on.
    pub(super) fn set_membership(&self, membership: Arc<Membership>) {
        if membership.version > 0 {
            lock(&self.own).voters = format!("@{}", self.address);
        }
        self.contacts.set_membership(membership.clone());
        let before = self.membership.send_replace(membership.clone());
        lock(&self.moved)
            .retain(|node, _| before.member(BrokerId(*node)) == membership.member(BrokerId(*node)));
    }

    /// The brokers of the cluster list without this one.
    pub(super) fn others(&self) -> Vec<Voter> {
        self.list.iter().filter(|it| it.node_id != self.node()).cloned().collect()
    }

    /// Where a peer is dialed: where it was found last, or as the list says, or as the membership
    /// does.
    pub(super) fn address_of(&self, node: u32) -> Option<HostPort> {
        let listed = || Some(self.list.iter().find(|it| it.node_id == node)?.address.clone());
        let moved = lock(&self.moved).get(&node).cloned();
        moved
            .or_else(listed)
            .or_else(|| self.membership.borrow().member(BrokerId(node))?.address.parse().ok())
    }

    /// What this broker says of itself now.
    pub(super) fn own(&self) -> Introduction {
        let progress = self
            .journal
            .get()
            .map(|journal| Progress { found: journal.found().0, now: journal.progress().0 });
        Introduction { progress, ..lock(&self.own).clone() }
    }

    /// This broker's node id.
    pub(super) fn node(&self) -> u32 {
        lock(&self.own).node
    }

    /// Whether this broker belongs to a formed cluster.
    pub(super) fn is_formed(&self) -> bool {
        lock(&self.own).cluster.is_some()
    }

    /// From now on this broker introduces itself as a member.
    pub(super) fn join(&self, initial_membership: &InitialMembership) {
        lock(&self.own).join(initial_membership);
        if self.contacts.membership().version == 0 {
            self.set_membership(self.founders());
        }
    }

    /// From now on this broker tells whom it found where, itself included.
    pub(super) fn tell_found(&self, members: Vec<(u32, [u8; 16])>) {
        lock(&self.own).tell_found(members);
    }

    /// From now on this broker knows by which starts others asked to be registered.
    pub(super) fn learn(&self, known: impl IntoIterator<Item = (u32, Incarnation)>) {
        let mut own = lock(&self.own);
        let (me, membership) = (own.node, self.contacts.membership());
        let is_peer = |node| node != me && membership.member(BrokerId(node)).is_some();
        for (node, start) in known.into_iter().filter(|(node, _)| is_peer(*node)) {
            own.learn(node, start);
        }
    }

    /// From now on this broker tells how far its journal has come.
    pub(super) fn keep(&self, journal: Journal) {
        let first = self.journal.set(journal);
        assert!(first.is_ok(), "a broker opens its journal once");
    }

    /// Tells in heartbeats that are about to leave how far this broker's journal has come.
    pub(super) fn stamp(&self, messages: &mut [ControlMessage]) {
        let Some(journal) = self.journal.get() else { return };
        for message in messages {
            if let ControlMessage::Heartbeat(heartbeat) = message {
                heartbeat.progress = journal.progress().0;
            }
        }
    }

    /// A peer tells how far its journal has come.
    pub(super) fn note_progress(&self, from: NodeId, incarnation: Incarnation, progress: u64) {
        lock(&self.own).note_progress(from.0, incarnation, progress);
    }

    pub(super) fn hello(&self, to: u32, channel: Channel) -> Hello {
        Hello { from: self.own().addressed(to), to, channel }
    }

    /// Notes who answered at a peer's address.
    pub(super) fn note_found(&self, from: &Introduction) {
        lock(&self.found).insert(from.node, Found::of(from));
    }

    /// Whether `from` is the process that answers at its node's address in the cluster list. Dials
    /// that address if somebody else, or nobody, was found there last.
    ///
    /// # Errors
    /// Somebody else is there, or nobody.
    pub(super) async fn verify(&self, from: &Introduction) -> Result<(), Refusal> {
        let claimed = Found::of(from);
        let is_found = || lock(&self.found).get(&from.node) == Some(&claimed);
        if is_found() {
            return Ok(());
        }
        let known = self.address_of(from.node);
        let verifying =
            lock(&self.verifying).entry(known.as_ref().map(|_| from.node)).or_default().clone();
        let mut failed = verifying.lock().await;
        if is_found() {
            return Ok(());
        }
        if failed.is_some_and(|at| at.elapsed() < VERIFY_PAUSE) {
            return Err(Refusal::Unverified);
        }
        // Only where nobody answers in its name it may have moved, or joined unnoticed.
        let told = from.address().filter(|it| Some(it) != known.as_ref());
        for (address, has_moved) in [(known, false), (told, true)] {
            let Some(address) = address else { continue };
            let reply = probe(&address, self.own(), from.node, &self.security).await;
            let is_evidence = |it: &Introduction| match address.ip() {
                Some(_) => it.node == from.node || from.address().is_none(),
                // A stale DNS name may lead to any broker, also to one of another cluster.
                None => it.node == from.node && it.cluster == from.cluster,
            };
            let Some(reply) = reply.ok().filter(|it| is_evidence(&it.from)) else { continue };
            *failed = None;
            if reply.from.node == from.node {
                self.note_found(&reply.from);
                lock(&self.moved).extend(has_moved.then_some((from.node, address)));
            }
            return if is_found() { Ok(()) } else { Err(Refusal::Impostor) };
        }
        *failed = Some(Instant::now());
        Err(Refusal::Unverified)
    }

    /// A connection to a peer was made: whatever was wrong with it is over.
    pub(super) fn reached(&self, from: &Introduction) {
        self.note_found(from);
        self.learn(from.known.iter().copied());
        lock(&self.misfits).remove(&from.node);
        self.log_limiter.clear(&subject(from.node));
    }

    /// A peer could not be reached, or does not fit: says so, and judges whether this broker can
    /// still take part.
    pub(super) fn failed(&self, voter: &Voter, error: &DialError) {
        let text = format!("broker {} at {}: {error}", BrokerId(voter.node_id), voter.address);
        if let DialError::Mismatch { mismatch, .. } = error {
            if mismatch.may_be_stale_dns(&voter.address) {
                return self.warn_of_stale_dns(voter.node_id, &text);
            }
            self.mind(*mismatch);
            self.note_copy(voter.node_id, *mismatch);
        }
        let is_misfit = match error {
            DialError::Mismatch {
                mismatch: Mismatch::OwnDirectory | Mismatch::Released, ..
            }
            | DialError::Refused(Refusal::Impostor) => return self.give_up(text),
            DialError::Mismatch {
                mismatch: Mismatch::OtherDirectory | Mismatch::OtherCopy { .. },
                ..
            } => false,
            // It has another directory by now, which the next membership will tell.
            DialError::Mismatch { mismatch: Mismatch::WrongNode { .. }, .. }
                if self.contacts.membership().version > 0 =>
            {
                false
            }
            DialError::Mismatch { .. } => true,
            DialError::Frame(super::frame::FrameError::Version { .. }) => true,
            _ => false,
        };
        if self.log_limiter.is_due(&subject(voter.node_id), &text) {
            match error {
                DialError::Mismatch { .. } | DialError::Frame(_) => tracing::warn!("{text}"),
                // So TLS tells of a certificate that it refuses.
                DialError::Io(it) if it.kind() == std::io::ErrorKind::InvalidData => {
                    tracing::warn!("{text}")
                }
                _ => tracing::info!("{text}"),
            }
        }
        if is_misfit {
            let mut misfits = lock(&self.misfits);
            misfits.insert(voter.node_id, text);
            let count = self.contacts.membership().members.len();
            // The others may be wrong as well as this broker: it is lost with a majority of them.
            if 2 * misfits.len() >= count {
                let texts: Vec<&str> = misfits.values().map(String::as_str).collect();
                let text = texts.join("; ");
                drop(misfits);
                self.give_up(text);
            }
        }
    }

    /// A peer's DNS name leads to the wrong broker, which is no reason to stop.
    pub(super) fn warn_of_stale_dns(&self, node: u32, text: &str) {
        if self.log_limiter.is_due(&subject(node), text) {
            tracing::warn!("{text}. Its DNS record may be stale; retrying");
        }
    }

    /// Whether a peer has said that the cluster has released this broker's directory.
    pub(super) fn released(&self) -> watch::Receiver<bool> {
        self.released.subscribe()
    }

    /// A broker on an older copy of its data directory has to end, whenever it hears of that.
    pub(super) fn mind(&self, mismatch: Mismatch) {
        if mismatch == Mismatch::Released {
            self.released.send_replace(true);
        }
        if let Mismatch::OwnCopy { start } = mismatch {
            self.newer_copy.send_replace(Some(start));
        }
    }

    /// A peer does not fit: if that is because it is an older copy, others can be told so.
    pub(super) fn note_copy(&self, peer: u32, mismatch: Mismatch) {
        if matches!(mismatch, Mismatch::OtherCopy { .. }) {
            self.contacts.note_older_copy(NodeId(peer));
        }
    }

    /// A start that was made from a newer copy, as soon as somebody knows one.
    pub(super) fn newer_copy(&self) -> watch::Receiver<Option<u64>> {
        self.newer_copy.subscribe()
    }

    /// Something that only the operator can fix.
    fn give_up(&self, text: String) {
        if self.log_limiter.is_due("this broker", &text) {
            tracing::error!("this broker cannot participate in the cluster: {text}");
        }
        self.fatal_error.send_replace(Some(text));
    }

    /// What keeps this broker from taking part, as soon as something does.
    pub(super) fn fatal_error(&self) -> watch::Receiver<Option<String>> {
        self.fatal_error.subscribe()
    }
}

fn subject(node: u32) -> String {
    format!("node {node}")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
