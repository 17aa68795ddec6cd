//! The handshake that starts every connection between brokers.
//!
//! The dialer sends its introduction. The other side responds with its own and, if it rejects the
//! connection, with the reason. Both validate the introductions by the same rules, so both detect
//! and log any mismatch.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::config::HostPort;
use synod_cluster::metadata::{AdminError, BrokerId};
use synod_log::identity::{ClusterId, DirectoryId, IncarnationHistory, InitialMembership, Member};

use super::channel::Channel;
use super::frame::{EncodeError, Frame, FrameError, Kind, encode_head};
use synod_cluster::metadata::incarnation_history_serde;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_replica::messages::Incarnation;

/// Most other brokers whose starts an introduction passes on.
const TOLD_OF: usize = 16;

/// What a broker says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    pub node: u32,
    /// Its data directory's id.
    pub directory: [u8; 16],
    pub incarnation: Incarnation,
    /// By which earlier starts others may know its data directory.
    #[serde(with = "incarnation_history_serde")]
    pub incarnation_history: IncarnationHistory,
    /// The last start of each other voter that asked to be registered, as far as this broker knows.
    pub(crate) known: Vec<(u32, Incarnation)>,
    /// How far its journal has come, once that is open.
    pub(crate) progress: Option<Progress>,
    /// How far the journals of others had come when this broker heard them last.
    pub(crate) heard: Vec<(u32, Incarnation, u64)>,
    /// Its `cluster` setting in canonical form; empty without one. Once the cluster's membership
    /// has changed, `@` and its own address instead.
    pub(crate) voters: String,
    /// The cluster it belongs to, once that has formed.
    pub cluster: Option<[u8; 16]>,
    /// The voters with their data directories: of the formed cluster, or as far as this broker has
    /// found them by dialing, itself included.
    pub(crate) members: Vec<(u32, [u8; 16])>,
}

/// How far a broker's journal has come: what only moves forward, unless the disk is set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// When this start of the broker opened it.
    pub(crate) found: u64,
    pub(crate) now: u64,
}

/// The dialer's first frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) from: Introduction,
    /// Who should be at this address.
    pub(crate) to: u32,
    pub(crate) channel: Channel,
}

/// The answer to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HelloReply {
    pub(crate) from: Introduction,
    pub(crate) outcome: Result<Session, Refusal>,
}

/// What the frames of a connection carry, drawn again for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session(pub(crate) u64);

/// Why a connection is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The two do not fit together.
    Mismatch(Mismatch),
    /// At the dialer's address in the cluster list somebody else answers.
    Impostor,
    /// Nobody answers at the dialer's address, so it cannot be verified now.
    Unverified,
    /// The cluster is not formed here yet.
    Forming,
    /// This broker is starting or stopping.
    NotServing,
}

/// What does not fit, in the words of the side that says it: `other` is the one it talks to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mismatch {
    /// The address leads to another node than the dialer means.
    WrongNode { meant: u32 },
    /// Both are the same process.
    Oneself,
    /// Both have one node id.
    SameNode,
    /// The cluster lists differ.
    Lists,
    /// They belong to different clusters.
    Clusters,
    /// The other's data directory is not the one that its node had when the cluster formed.
    OtherDirectory,
    /// This side's data directory is not the one that its node had when the other's cluster formed.
    OwnDirectory,
    /// The other's data directory is an older copy: this start of it has gone further.
    OtherCopy { start: u64 },
    /// This side's data directory is an older copy.
    OwnCopy { start: u64 },
    /// The dialer's data directory was removed from the cluster.
    Released,
}

impl Mismatch {
    /// The same, as the other side sees it.
    pub(crate) fn reversed(self) -> Mismatch {
        match self {
            Mismatch::OtherDirectory => Mismatch::OwnDirectory,
            Mismatch::OwnDirectory => Mismatch::OtherDirectory,
            Mismatch::OtherCopy { start } => Mismatch::OwnCopy { start },
            Mismatch::OwnCopy { start } => Mismatch::OtherCopy { start },
            same => same,
        }
    }

    /// Whether a stale DNS name can explain it. Where IP addresses are reused, as in Kubernetes, a
    /// name may lead to any broker for a while.
    pub(super) fn may_be_stale_dns(self, dialed: &HostPort) -> bool {
        use Mismatch::{Clusters, Lists, Oneself, SameNode, WrongNode};
        dialed.ip().is_none()
            && matches!(self, WrongNode { .. } | Oneself | SameNode | Lists | Clusters)
    }

    /// Tells the operator of the broker `own` about `other`, and what to do.
    pub(crate) fn describe(self, own: &Introduction, other: &Introduction) -> String {
        let (me, it) = (BrokerId(own.node), BrokerId(other.node));
        let list = |voters: &str| match voters {
            "" => "no cluster list".to_owned(),
            voters => format!("the cluster list {voters}"),
        };
        match self {
            Mismatch::WrongNode { meant } => format!(
                "broker {it} responded at the address of broker {meant}; correct the cluster list, \
                 or start the brokers at their listed addresses"
            ),
            Mismatch::Released => AdminError::released(me).message,
            Mismatch::Oneself => {
                "the address is this broker's own; correct the cluster list".to_owned()
            }
            Mismatch::SameNode => {
                format!("another broker also uses node_id {me}; give each broker a unique node_id")
            }
            Mismatch::Lists => format!(
                "broker {it} was started with {}, this broker with {}; start all brokers with the \
                 same list",
                list(&other.voters),
                list(&own.voters)
            ),
            Mismatch::Clusters => format!(
                "broker {it} belongs to cluster {}, this broker to cluster {}; one of them has the \
                 wrong address or data directory",
                show_cluster(other.cluster),
                show_cluster(own.cluster)
            ),
            Mismatch::OtherDirectory if own.member(it.0).is_none() => {
                format!("broker {it} has not joined yet")
            }
            Mismatch::OwnDirectory if other.member(me.0).is_none() => {
                format!("this broker has not joined the cluster of broker {it} yet")
            }
            Mismatch::OtherDirectory => format!(
                "broker {it} has data directory {} instead of {}: it lost its data or is running \
                 twice. It must not vote; restore its data directory",
                DirectoryId(other.directory),
                show_directory(own.member(it.0)),
            ),
            Mismatch::OwnDirectory => format!(
                "cluster {} has broker {me} registered with data directory {}, not {}: the data \
                 was lost or the node_id is taken. This broker must not vote; restore its data \
                 directory",
                show_cluster(other.cluster),
                show_directory(other.member(me.0)),
                DirectoryId(own.directory),
            ),
            Mismatch::OtherCopy { start } => format!(
                "broker {it} is running on an older copy of its data directory: its incarnation \
                 {start} used a newer one. It must not vote; start it with the newest copy"
            ),
            Mismatch::OwnCopy { start } => format!(
                "this broker's data directory is an older copy: broker {it} has seen incarnation \
                 {start}, which used a newer one. This broker must not vote; start it with the \
                 newest copy"
            ),
        }
    }
}

fn show_cluster(id: Option<[u8; 16]>) -> String {
    id.map_or_else(|| "(none)".to_owned(), |id| ClusterId(id).to_string())
}

fn show_directory(id: Option<[u8; 16]>) -> String {
    id.map_or_else(|| "(none)".to_owned(), |id| DirectoryId(id).to_string())
}

impl Introduction {
    /// What a broker says that may have joined a cluster; `voters` is its cluster list.
    pub fn new(
        node: u32,
        directory: DirectoryId,
        incarnation: Incarnation,
        incarnation_history: IncarnationHistory,
        voters: String,
        initial_membership: Option<&InitialMembership>,
    ) -> Introduction {
        let mut introduction = Introduction {
            node,
            directory: directory.0,
            incarnation,
            incarnation_history,
            known: Vec::new(),
            progress: None,
            heard: Vec::new(),
            voters,
            cluster: None,
            members: vec![(node, directory.0)],
        };
        if let Some(initial_membership) = initial_membership {
            introduction.join(initial_membership);
        }
        introduction
    }

    /// The data directory of a node, as far as this side knows.
    pub(crate) fn member(&self, node: u32) -> Option<[u8; 16]> {
        self.members.iter().find(|(member, _)| *member == node).map(|(_, directory)| *directory)
    }

    /// Whether this side's cluster has another directory for the other's node, or none. Only an
    /// admission makes a directory that is no founder call a cluster its own.
    pub(super) fn disowns(&self, other: &Introduction) -> bool {
        self.cluster.is_some()
            && self.member(other.node).map_or(other.cluster.is_none(), |it| it != other.directory)
    }

    /// Where it says that it can be reached, if it goes by no list.
    pub(super) fn address(&self) -> Option<HostPort> {
        self.voters.strip_prefix('@')?.parse().ok()
    }

    /// As it is sent to a node: of a large cluster only what is known of that node.
    pub(super) fn addressed(mut self, to: u32) -> Introduction {
        if self.known.len().max(self.heard.len()) > TOLD_OF {
            self.known.retain(|it| it.0 == to);
            self.heard.retain(|it| it.0 == to);
        }
        self
    }

    /// Tells of another node's start, unless a later one is known.
    pub fn learn(&mut self, node: u32, start: Incarnation) {
        match self.known.iter_mut().find(|(known, _)| *known == node) {
            Some((_, known)) if known.start < start.start => *known = start,
            Some(_) => {}
            None => self.known.push((node, start)),
        }
    }

    /// Notes how far another node's journal has come, as that tells in one start after another.
    pub fn note_progress(&mut self, node: u32, start: Incarnation, progress: u64) {
        match self.heard.iter_mut().find(|(heard, ..)| *heard == node) {
            Some((_, of, heard)) if *of == start => *heard = progress.max(*heard),
            Some(heard) => *heard = (node, start, progress),
            None => self.heard.push((node, start, progress)),
        }
    }

    /// A start by which this side knows the other's node, if the other's data directory is an older
    /// copy: it does not go back to that start, or not to all that was heard of it.
    fn newer_copy(&self, other: &Introduction) -> Option<u64> {
        if is_planted(PlantedBug::StartsCounted) {
            return None;
        }
        let known = self.known.iter().find(|(node, _)| *node == other.node);
        let known = known.map(|(_, start)| *start).filter(|start| {
            *start != other.incarnation && !other.incarnation_history.has((*start).into())
        });
        let heard = self.heard.iter().find(|(node, ..)| *node == other.node);
        let heard = heard.filter(|(_, start, heard)| {
            let found = other.progress.map_or(u64::MAX, |progress| progress.found);
            *start != other.incarnation && found < *heard
        });
        known.or(heard.map(|(_, start, _)| *start)).map(|start| start.start)
    }

    /// Whether the other goes on from where it was heard last in the same start. If not, its whole
    /// machine was set back, memory and all. For its control connection alone: heartbeats pass the
    /// introductions of others.
    pub fn follows(&self, other: &Introduction) -> Result<(), Mismatch> {
        let now = other.progress.map_or(u64::MAX, |progress| progress.now);
        let is_ahead = |(node, start, heard): &&(u32, Incarnation, u64)| {
            (*node, *start) == (other.node, other.incarnation) && now < *heard
        };
        match self.heard.iter().find(is_ahead) {
            Some((_, start, _)) => Err(Mismatch::OtherCopy { start: start.start }),
            None => Ok(()),
        }
    }

    /// Tells of the cluster that was formed.
    pub fn join(&mut self, initial_membership: &InitialMembership) {
        self.cluster = Some(initial_membership.cluster_id.0);
        let members = initial_membership.members.iter();
        self.members = members.map(|member| (member.node_id, member.directory.0)).collect();
    }

    /// Tells whom this side has found where, itself included, while no cluster is formed.
    pub fn tell_found(&mut self, mut members: Vec<(u32, [u8; 16])>) {
        assert!(self.cluster.is_none(), "the members of a formed cluster are fixed");
        members.push((self.node, self.directory));
        members.sort_unstable();
        self.members = members;
    }

    /// The formed cluster that this side belongs to.
    pub fn initial_membership(&self) -> Option<InitialMembership> {
        let members = self.members.iter().map(|(node_id, directory)| Member {
            node_id: *node_id,
            directory: DirectoryId(*directory),
        });
        Some(InitialMembership { cluster_id: ClusterId(self.cluster?), members: members.collect() })
    }

    /// Whether both can be of one cluster. `meant` is the node that the dialer means to reach,
    /// where `other` is the one that was reached.
    pub fn fits(&self, other: &Introduction, meant: Option<u32>) -> Result<(), Mismatch> {
        if (other.directory, other.incarnation) == (self.directory, self.incarnation) {
            return Err(Mismatch::Oneself);
        }
        if other.voters != self.voters && self.address().or(other.address()).is_none() {
            return Err(Mismatch::Lists);
        }
        if other.node == self.node {
            return Err(Mismatch::SameNode);
        }
        if let Some(meant) = meant.filter(|meant| *meant != other.node) {
            return Err(Mismatch::WrongNode { meant });
        }
        if self.cluster.is_some() && other.cluster.is_some() && self.cluster != other.cluster {
            return Err(Mismatch::Clusters);
        }
        if is_planted(PlantedBug::UnknownIncarnationVotes) {
            return Ok(());
        }
        if self.disowns(other) {
            return Err(Mismatch::OtherDirectory);
        }
        if other.disowns(self) {
            return Err(Mismatch::OwnDirectory);
        }
        // Whoever is an older copy has to know, also where both are.
        if let Some(start) = other.newer_copy(self) {
            return Err(Mismatch::OwnCopy { start });
        }
        match self.newer_copy(other) {
            Some(start) => Err(Mismatch::OtherCopy { start }),
            None => Ok(()),
        }
    }
}

impl Hello {
    pub(super) fn encode(&self) -> Result<Bytes, EncodeError> {
        encode_head(Kind::Hello, 0, |head| postcard::to_extend(self, head))
    }

    pub(super) fn decode(frame: &Frame) -> Result<Hello, FrameError> {
        decode(frame, Kind::Hello)
    }
}

impl HelloReply {
    pub(super) fn encode(&self) -> Result<Bytes, EncodeError> {
        encode_head(Kind::Reply, 0, |head| postcard::to_extend(self, head))
    }

    pub(super) fn decode(frame: &Frame) -> Result<HelloReply, FrameError> {
        decode(frame, Kind::Reply)
    }
}

pub(super) fn decode<'de, T: Deserialize<'de>>(
    frame: &'de Frame,
    kind: Kind,
) -> Result<T, FrameError> {
    if frame.kind != kind {
        return Err(FrameError::Kind(frame.kind as u8));
    }
    match postcard::take_from_bytes(&frame.header) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(FrameError::Header("it has trailing bytes")),
        Err(_) => Err(FrameError::Header("it cannot be decoded")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use synod_log::identity::Start;
    use tokio_util::codec::Decoder;

    use super::super::frame::FrameDecoder;

    fn formed(node: u32) -> Introduction {
        Introduction {
            node,
            directory: [node as u8; 16],
            incarnation: Incarnation { start: 1, random: [node as u8; 16] },
            incarnation_history: IncarnationHistory::NEW,
            known: Vec::new(),
            progress: None,
            heard: Vec::new(),
            voters: "1@a:1,2@b:1,3@c:1".into(),
            cluster: Some([9; 16]),
            members: (1..=3).map(|node| (node, [node as u8; 16])).collect(),
        }
    }

    fn unformed(node: u32) -> Introduction {
        Introduction { cluster: None, members: vec![(node, [node as u8; 16])], ..formed(node) }
    }

    #[test]
    fn handshake_accepts_members_and_voters_without_a_cluster() {
        for (own, other) in [
            (formed(1), formed(2)),
            (formed(1), unformed(2)),
            (unformed(1), formed(2)),
            (unformed(1), unformed(2)),
        ] {
            assert_eq!(own.fits(&other, Some(2)), Ok(()));
        }
    }

    #[test]
    fn both_sides_detect_the_same_mismatch() {
        let other_list = Introduction { voters: "1@a:1".into(), ..formed(2) };
        let other_cluster = Introduction { cluster: Some([8; 16]), ..formed(2) };
        let lost = Introduction { directory: [77; 16], ..unformed(2) };
        let same_node = Introduction { directory: [77; 16], ..formed(1) };
        for (other, expected) in [
            (other_list, Mismatch::Lists),
            (other_cluster, Mismatch::Clusters),
            (lost, Mismatch::OtherDirectory),
            (same_node, Mismatch::SameNode),
            (formed(1), Mismatch::Oneself),
        ] {
            let own = formed(1);
            assert_eq!(own.fits(&other, None), Err(expected));
            assert_eq!(other.fits(&own, None), Err(expected.reversed()));
            let text = expected.describe(&own, &other);
            assert!(!text.is_empty() && !text.contains("(none)"), "{text}");
        }
        let wrong = formed(1).fits(&formed(3), Some(2));
        assert_eq!(wrong, Err(Mismatch::WrongNode { meant: 2 }));
    }

    #[test]
    fn older_copy_is_detected_by_an_incarnation_missing_from_its_history() {
        let start = |number, random| Incarnation { start: number, random: [random; 16] };
        let of = |incarnation, since, starts: &[Incarnation]| {
            let starts = starts.iter().map(|start| (*start).into()).collect();
            Introduction {
                incarnation,
                incarnation_history: IncarnationHistory { since, starts },
                ..formed(1)
            }
        };
        let mut peer = formed(2);
        peer.learn(1, start(4, 4));
        peer.learn(1, start(3, 3));
        let newest = of(start(5, 5), 3, &[start(3, 3), start(4, 4)]);
        assert_eq!(peer.fits(&newest, None), Ok(()));
        assert_eq!(peer.fits(&of(start(4, 4), 3, &[start(3, 3)]), None), Ok(()), "still that one");
        assert_eq!(peer.fits(&of(start(9, 9), 5, &[start(5, 5)]), None), Ok(()), "long ago");
        for number in 4..9 {
            let copy = of(start(number, 99), 3, &[start(3, 3)]);
            assert_eq!(peer.fits(&copy, None), Err(Mismatch::OtherCopy { start: 4 }));
            assert_eq!(copy.fits(&peer, None), Err(Mismatch::OwnCopy { start: 4 }));
        }
        // Two copies that meet: both have to know.
        let mut copy = of(start(4, 99), 3, &[start(3, 3)]);
        copy.learn(2, start(7, 7));
        assert_eq!(peer.fits(&copy, None), Err(Mismatch::OwnCopy { start: 7 }));
        assert_eq!(copy.fits(&peer, None), Err(Mismatch::OwnCopy { start: 4 }));
    }

    #[test]
    fn older_copy_is_detected_by_its_rolled_back_journal() {
        let start = |number| Incarnation { start: number, random: [number as u8; 16] };
        let of = |number, found, now| {
            let progress = Some(Progress { found, now });
            Introduction { incarnation: start(number), progress, ..formed(1) }
        };
        let mut peer = formed(2);
        peer.note_progress(1, start(4), 50);
        peer.note_progress(1, start(4), 70);
        peer.note_progress(1, start(4), 60);
        // Its next start, one on a snapshot, and one that does not tell yet.
        assert_eq!(peer.fits(&of(5, 70, 71), None), Ok(()));
        assert_eq!(peer.fits(&of(5, 69, 90), None), Err(Mismatch::OtherCopy { start: 4 }));
        assert_eq!(of(5, 69, 90).fits(&peer, None), Err(Mismatch::OwnCopy { start: 4 }));
        assert_eq!(peer.fits(&Introduction { progress: None, ..of(5, 0, 0) }, None), Ok(()));
        // The same start, which goes on, or was set back with its memory.
        assert_eq!(peer.fits(&of(4, 10, 60), None), Ok(()));
        assert_eq!(peer.follows(&of(4, 10, 70)), Ok(()));
        assert_eq!(peer.follows(&of(4, 10, 69)), Err(Mismatch::OtherCopy { start: 4 }));
    }

    #[test]
    fn largest_introduction_round_trips_within_the_frame_limit() {
        let list: Vec<String> = (0..7)
            .map(|index| format!("{}{index}@{}:65535", 214_748_364_u32, "h".repeat(255)))
            .collect();
        let from = Introduction {
            voters: list.join(","),
            members: vec![(u32::MAX, [255; 16]); 7],
            known: vec![(u32::MAX, Incarnation { start: u64::MAX, random: [255; 16] }); 7],
            heard: vec![(u32::MAX, Incarnation::default(), u64::MAX); 7],
            progress: Some(Progress { found: u64::MAX, now: u64::MAX }),
            incarnation_history: IncarnationHistory {
                since: u64::MAX,
                starts: vec![Start { number: u64::MAX, random: [255; 16] }; 16],
            },
            ..formed(1)
        };
        let hello = Hello { from: from.clone(), to: 2, channel: Channel::Shard(u16::MAX) };
        let refusal = Refusal::Mismatch(Mismatch::WrongNode { meant: u32::MAX });
        let reply = HelloReply { from, outcome: Err(refusal) };
        let frame = |bytes: Bytes| {
            let mut buffer = BytesMut::from(&bytes[..]);
            FrameDecoder::for_hello().decode(&mut buffer).expect("within limits").expect("whole")
        };
        let hello_frame = frame(hello.encode().expect("small"));
        assert_eq!(Hello::decode(&hello_frame).expect("valid"), hello);
        assert!(HelloReply::decode(&hello_frame).is_err(), "another kind");
        let reply_frame = frame(reply.encode().expect("small"));
        assert_eq!(HelloReply::decode(&reply_frame).expect("valid"), reply);
    }
}
