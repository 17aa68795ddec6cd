//! A port for clients, which keeps its address while the brokers behind it come and go.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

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
    number: u16,
    target: watch::Sender<Option<Target>>,
}

impl ClientPort {
    pub(crate) async fn open(address: SocketAddr) -> io::Result<ClientPort> {
        let listener = TcpListener::bind(address).await?;
        let number = listener.local_addr()?.port();
        let (target, watched) = watch::channel(None);
        tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((client, _)) => {
                        tokio::spawn(forward(client, watched.borrow().clone()));
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                }
            }
        });
        Ok(ClientPort { number, target })
    }

    pub(crate) fn number(&self) -> u16 {
        self.number
    }

    /// Without a target, new connections are reset.
    pub(crate) fn set_target(&self, target: Option<Target>) {
        self.target.send_replace(target);
    }
}

async fn forward(client: TcpStream, target: Option<Target>) {
    let Some(Target { address, link }) = target else { return pump::reset(client) };
    let Ok(broker) = TcpStream::connect(address).await else { return pump::reset(client) };
    pump::run(client, broker, Vec::new(), link).await;
}
