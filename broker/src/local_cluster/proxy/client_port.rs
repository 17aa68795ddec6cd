//! A port for clients, which keeps its address while the brokers behind it come and go.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::kafka::{Connection, RequestFaults};
use super::{ACCEPT_PAUSE, Link, pump};

/// Where a port forwards new connections to.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) address: SocketAddr,
    /// The link between that broker and its clients.
    pub(crate) link: watch::Receiver<Link>,
}

/// It serves until its runtime ends.
#[derive(Debug)]
pub(crate) struct ClientPort {
    address: SocketAddr,
    target: watch::Sender<Option<Target>>,
}

impl ClientPort {
    /// Listens on loopback: on the `preferred` port if that is free, and otherwise on any. Only a
    /// port for Kafka's protocol has `faults`.
    pub(crate) async fn open(
        preferred: u16,
        faults: Option<Arc<RequestFaults>>,
    ) -> io::Result<ClientPort> {
        let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, preferred)).await {
            Ok(listener) => listener,
            Err(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
        };
        let address = listener.local_addr()?;
        let (target, watched) = watch::channel(None);
        tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((client, _)) => {
                        tokio::spawn(forward(client, watched.borrow().clone(), faults.clone()));
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                }
            }
        });
        Ok(ClientPort { address, target })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Without a target, new connections are reset.
    pub(crate) fn set_target(&self, target: Option<Target>) {
        self.target.send_replace(target);
    }
}

async fn forward(client: TcpStream, target: Option<Target>, faults: Option<Arc<RequestFaults>>) {
    let Some(Target { address, link }) = target else { return pump::reset(client) };
    let Ok(broker) = TcpStream::connect(address).await else { return pump::reset(client) };
    let Some(faults) = faults else {
        return pump::run(client, broker, Vec::new(), link, [&Ok, &Ok]).await;
    };
    let connection = Connection::new(faults);
    let requests = |bytes| connection.filter_requests(bytes);
    let responses = |bytes| connection.filter_responses(bytes);
    pump::run(client, broker, Vec::new(), link, [&requests, &responses]).await;
}
