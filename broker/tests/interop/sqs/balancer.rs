//! A TCP load balancer. SQS clients have a single endpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

use crate::interop::world::World;

pub(super) struct Balancer {
    pub(super) url: String,
    backends: Arc<Mutex<BTreeMap<u32, String>>>,
}

impl Balancer {
    /// It ends with the world.
    pub(super) fn start(world: &World) -> Balancer {
        let listener = world.runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let balancer = Balancer { url, backends: Arc::default() };
        world.brokers.nodes().for_each(|node| balancer.add(world, node));
        let backends = balancer.backends.clone();
        world.runtime.spawn(async move {
            for turn in 0..=usize::MAX {
                let (mut client, _) = listener.accept().await.expect("a connection");
                let backends = backends.lock().await;
                let address = backends.values().nth(turn % backends.len()).expect("a broker");
                let mut broker = TcpStream::connect(address).await.expect("a running broker");
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut broker).await });
            }
        });
        balancer
    }

    pub(super) fn add(&self, world: &World, node: u32) {
        self.backends.blocking_lock().insert(node, world.brokers.sqs(node).expect("ready").into());
    }

    /// The open connections to the broker stay.
    pub(super) fn remove(&self, node: u32) {
        self.backends.blocking_lock().remove(&node);
    }
}
