//! Brokers' links over real sockets.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use synod_log::MemoryStorage;
use synod_log::identity::{ClusterId, Identity, Member};
use synod_log::journal::{JournalConfig, JournalRecord, JournalStore};
use synod_paxos::{Heartbeat, NodeId};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;
use synod_replica::messages::{BrokerHeartbeat, ControlMessage};
use synod_replica::metadata_quorum::METADATA_KEY;

/// Longer than anything here takes, unless it hangs.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A broker's part in the protocol, with what arrives at its metadata group.
struct Side {
    peers: Peers,
    control: mpsc::Receiver<Received>,
    _shards: mpsc::Receiver<Introduced>,
    metrics: Arc<Metrics>,
}

async fn bind() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    (listener, address)
}

fn directory(node: u32) -> DirectoryId {
    DirectoryId([node as u8; 16])
}

fn own(node: u32, start: u64, addresses: &[SocketAddr]) -> Own {
    let nodes = || (1u32..).zip(addresses);
    let list: Vec<String> = nodes().map(|(node, address)| format!("{node}@{address}")).collect();
    let members = nodes().map(|(node_id, _)| Member { node_id, directory: directory(node_id) });
    let cluster_id = ClusterId([7; 16]);
    Own {
        security: Default::default(),
        address: synod_cluster::config::HostPort::loopback(0),
        node,
        directory: directory(node),
        incarnation: Incarnation { start, random: [start as u8; 16] },
        incarnation_history: IncarnationHistory::NEW,
        cluster: Some(list.join(",").parse().expect("a cluster list")),
        initial_membership: Some(InitialMembership { cluster_id, members: members.collect() }),
    }
}

fn side(listener: TcpListener, own: Own) -> Side {
    side_with(listener, own, false)
}

fn side_with(listener: TcpListener, own: Own, join_needs_mtls: bool) -> Side {
    let metrics = Arc::new(Metrics::new());
    let peers = Peers::new(own, metrics.clone());
    peers.listen(listener);
    let (sender, control) = Inbound::control();
    let (shard, shards) = mpsc::channel(8);
    peers.serve(Inbound {
        shards: vec![shard],
        control: sender,
        lags: Inbound::lags().0,
        calls: Inbound::calls().0,
        controller: crate::handles::controller::ControllerHandle::new(1).0,
        join_needs_mtls: JoinRule(Arc::new(move || join_needs_mtls)),
    });
    Side { peers, control, _shards: shards, metrics }
}

async fn pair() -> (Side, Side, Vec<SocketAddr>) {
    let ((a, first), (b, second)) = (bind().await, bind().await);
    let addresses = vec![first, second];
    (side(a, own(1, 1, &addresses)), side(b, own(2, 1, &addresses)), addresses)
}

fn request(id: u64) -> ControlMessage {
    ControlMessage::Request { id, body: Bytes::from_static(b"body") }
}

fn heartbeat(hears: &[u32]) -> ControlMessage {
    ControlMessage::Heartbeat(BrokerHeartbeat {
        election: Heartbeat { round: 1, quorum: true, leads: None, follows: None },
        hears: hears.iter().map(|node| NodeId(*node)).collect(),
        linked: Vec::new(),
        incarnation: Incarnation::default(),
        metadata_end: 0,
        progress: 0,
        health: None,
    })
}

/// Waits for what another task brings about.
async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(TIMEOUT, wait).await.unwrap_or_else(|_| panic!("never: {what}"));
}

async fn connected(side: &Side, peer: u32) {
    let link = side.metrics.link(peer, "control");
    until("connected", || link.connected.value() == 1).await;
}

async fn receive(side: &mut Side) -> (NodeId, ControlMessage) {
    let (from, message, _share) =
        timeout(TIMEOUT, side.control.recv()).await.expect("in time").expect("open");
    (from, message)
}

#[tokio::test]
async fn messages_arrive_in_order_and_only_two_way_heartbeats_count_as_contact() {
    let (a, mut b, _) = pair().await;
    let links = a.peers.control_links();
    connected(&a, 2).await;
    for id in 0..1000 {
        links.send(NodeId(2), request(id));
        links.send(NodeId(9), request(id));
    }
    for id in 0..1000 {
        assert_eq!(receive(&mut b).await, (NodeId(1), request(id)));
    }
    let contacts = b.peers.contacts();
    let began = std::time::Instant::now();
    links.send(NodeId(2), heartbeat(&[1, 3]));
    assert_eq!(receive(&mut b).await.1, heartbeat(&[1, 3]));
    assert!(!contacts.heard_since(NodeId(1), began), "it does not hear this broker");
    links.send(NodeId(2), heartbeat(&[2]));
    assert_eq!(receive(&mut b).await.1, heartbeat(&[2]));
    assert!(contacts.heard_since(NodeId(1), began));
}

#[tokio::test]
async fn link_reconnects_after_the_peer_restarts() {
    let (a, b, addresses) = pair().await;
    let links = a.peers.control_links();
    connected(&a, 2).await;
    b.peers.stop();
    drop(b);
    let link = a.metrics.link(2, "control");
    until("broken", || link.connected.value() == 0).await;
    links.send(NodeId(2), request(1));
    assert_eq!(link.dropped.value(), 1, "nothing waits for a peer that is not there");
    let listener = loop {
        // The old listener's task may still be ending.
        match TcpListener::bind(addresses[1]).await {
            Ok(listener) => break listener,
            Err(_) => tokio::task::yield_now().await,
        }
    };
    let mut b = side(listener, own(2, 2, &addresses));
    connected(&a, 2).await;
    assert_eq!(link.connections.value(), 2);
    links.send(NodeId(2), request(2));
    assert_eq!(receive(&mut b).await, (NodeId(1), request(2)));
}

#[tokio::test]
async fn a_secured_broker_takes_unauthenticated_connections_only_from_members() {
    for join_needs_mtls in [false, true] {
        let [(a, first), (b, second), (c, third)] = [bind().await, bind().await, bind().await];
        let _first = side_with(a, own(1, 1, &[first, second]), join_needs_mtls);
        let member = side(b, own(2, 1, &[first, second]));
        let unknown = side(c, Own { address: third.into(), ..own(3, 1, &[first, second, third]) });
        unknown.peers.set_membership(&Arc::new(unknown.peers.membership().next()));
        for (side, is_taken) in [(member, true), (unknown, !join_needs_mtls)] {
            let registry = &side.peers.registry;
            let hello = registry.hello(1, Channel::Control);
            let dialed = dial::dial(&first.into(), &hello, &registry.security).await;
            assert_eq!(dialed.is_ok(), is_taken, "{dialed:?}");
        }
    }
}

/// A second process as node 1, which the first one's address does not lead to.
fn second_of_1(addresses: &[SocketAddr]) -> Peers {
    Peers::new(own(1, 2, addresses), Arc::new(Metrics::new()))
}

#[tokio::test]
async fn second_process_of_a_node_fails_because_the_first_responds_at_its_address() {
    let (_a, _b, addresses) = pair().await;
    let second = second_of_1(&addresses);
    let _links = second.control_links();
    let mut fatal_error = second.fatal_error();
    let text = timeout(TIMEOUT, fatal_error.wait_for(Option::is_some)).await.expect("in time");
    let text = text.expect("open").clone().unwrap_or_default();
    assert!(text.contains("another process responds at this broker's address"), "{text}");
}

/// A snapshot of a running machine: no start since then gives it away, but what its peer heard.
#[tokio::test]
async fn broker_with_a_rolled_back_journal_is_rejected_as_an_older_copy() {
    let (disk, path) = (MemoryStorage::new(0), Path::new("/journal"));
    let identity = Identity { cluster_id: ClusterId([7; 16]), node_id: 1 };
    JournalStore::create(&disk, path, identity).expect("healthy");
    let open = |disk: &MemoryStorage| {
        let device = Arc::new(disk.clone());
        Journal::open(device, path, identity, JournalConfig::default()).expect("healthy").journal
    };
    let (a, mut b, addresses) = pair().await;
    let journal = open(&disk);
    a.peers.keep(journal.clone());
    let links = a.peers.control_links();
    connected(&a, 2).await;
    let snapshot = disk.fork(0);
    let mark = JournalRecord::Mark { key: METADATA_KEY, durable_end: 1 };
    journal.submit_and_wait(vec![mark]).expect("healthy");
    links.send(NodeId(2), heartbeat(&[2]));
    receive(&mut b).await;
    let copy = second_of_1(&addresses);
    copy.keep(open(&snapshot));
    let _links = copy.control_links();
    timeout(TIMEOUT, copy.outdated()).await.expect("in time");
    assert!(copy.newer_copy().is_some() && a.peers.newer_copy().is_none());
}

#[tokio::test]
async fn peer_that_never_reads_does_not_block_the_sender() {
    let (a, b, _) = pair().await;
    let links = a.peers.control_links();
    connected(&a, 2).await;
    // Nobody takes what arrives at b, so its inbox, the sockets and then the queue fill up.
    let body = Bytes::from(vec![0; crate::limits::CONTROL_BODY_SIZE]);
    let link = a.metrics.link(2, "control");
    for id in 0..2000 {
        links.send(NodeId(2), ControlMessage::Request { id, body: body.clone() });
        tokio::task::yield_now().await;
        assert!(link.queued_size.value() <= crate::limits::LINK_QUEUE_SIZE as i64);
        if link.dropped.value() > 0 {
            break;
        }
    }
    assert!(link.dropped.value() > 0, "the queue has an end");
    drop(b);
}
