//! DNS lookups that outlive the attempt to connect which started them.
//!
//! One unresponsive name server makes every lookup take seconds, longer than the connect timeout.
//! So each lookup runs on its own thread, one at a time per name. If it is slow, the caller uses
//! the result of the last successful lookup.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use synod_cluster::config::HostPort;
use tokio::sync::watch;

/// How long a caller waits for a lookup in flight.
const LOOKUP_WAIT: Duration = Duration::from_millis(250);

/// Limits on lookups in flight and cached names, since unauthenticated peers can name any host.
const MOST_LOOKUPS: usize = 64;
const MOST_NAMES: usize = 8192;

/// The addresses of a host; never empty. Every call for a DNS name looks it up again.
///
/// # Errors
/// No lookup of the name has succeeded yet.
pub(crate) async fn resolve(address: &HostPort) -> io::Result<Vec<SocketAddr>> {
    static SYSTEM: LazyLock<Resolver> =
        LazyLock::new(|| Resolver::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));
    SYSTEM.resolve(address).await
}

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

struct Resolver {
    lookup: Arc<Lookup>,
    names: Mutex<BTreeMap<String, watch::Sender<Name>>>,
}

#[derive(Default)]
struct Name {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    error: Option<io::Error>,
    is_in_flight: bool,
}

impl Name {
    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.is_in_flight = false;
        match result {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => self.error = Some(error),
        }
    }
}

impl Resolver {
    fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Resolver { lookup: Arc::new(lookup), names: Mutex::default() }
    }

    async fn resolve(&self, address: &HostPort) -> io::Result<Vec<SocketAddr>> {
        let host = address.host();
        if let Some(ip) = address.ip() {
            return Ok(vec![SocketAddr::new(ip, address.port())]);
        }
        let mut name = self.refresh(host);
        let _ = tokio::time::timeout(LOOKUP_WAIT, name.wait_for(|it| !it.is_in_flight)).await;
        let name = name.borrow();
        if name.addresses.is_empty() {
            let reason = name.error.as_ref().map_or("no response yet".into(), ToString::to_string);
            return Err(io::Error::other(format!("cannot resolve {host}: {reason}")));
        }
        let mut addresses = name.addresses.clone();
        addresses.iter_mut().for_each(|it| it.set_port(address.port()));
        Ok(addresses)
    }

    /// Starts a lookup, unless one for this name is in flight or [`MOST_LOOKUPS`] is reached.
    fn refresh(&self, host: &str) -> watch::Receiver<Name> {
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() >= MOST_NAMES {
            names.retain(|_, it| it.borrow().is_in_flight);
        }
        let in_flight = names.values().filter(|it| it.borrow().is_in_flight).count();
        let name = names.entry(host.to_owned()).or_default();
        if in_flight < MOST_LOOKUPS && !name.borrow().is_in_flight {
            name.send_modify(|it| it.is_in_flight = true);
            let (lookup, host, shared) = (self.lookup.clone(), host.to_owned(), name.clone());
            let thread = std::thread::Builder::new().name("dns".into()).spawn(move || {
                let result = lookup(&host);
                shared.send_modify(|it| it.finish(result));
            });
            if let Err(error) = thread {
                name.send_modify(|it| it.finish(Err(error)));
            }
        }
        name.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    type Response = io::Result<Vec<SocketAddr>>;

    /// A resolver whose lookups block until the test sends their results.
    fn scripted() -> (Resolver, mpsc::Sender<Response>) {
        let (sender, responses) = mpsc::channel();
        let responses = Mutex::new(responses);
        let lookup = move |_: &str| responses.lock().unwrap().recv().map_err(io::Error::other)?;
        (Resolver::new(lookup), sender)
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_lookup_serves_later_calls_and_a_failed_one_keeps_the_last_addresses() {
        let (resolver, responses) = scripted();
        let resolve = async || {
            let addresses = resolver.resolve(&"b:9192".parse().unwrap()).await;
            addresses.map_or_else(|error| error.to_string(), |all| all[0].to_string())
        };
        let respond = async |response: Response| {
            let mut name = resolver.refresh("b");
            responses.send(response).unwrap();
            name.wait_for(|it| !it.is_in_flight).await.unwrap();
        };
        assert_eq!(resolve().await, "cannot resolve b: no response yet");
        respond(Err(io::Error::other("unknown name"))).await;
        assert_eq!(resolve().await, "cannot resolve b: unknown name");
        respond(Ok(vec!["10.0.0.1:0".parse().unwrap()])).await;
        assert_eq!(resolve().await, "10.0.0.1:9192");
        respond(Err(io::Error::other("timed out"))).await;
        assert_eq!(resolve().await, "10.0.0.1:9192");
        respond(Ok(vec!["10.0.0.2:0".parse().unwrap()])).await;
        assert_eq!(resolve().await, "10.0.0.2:9192");
    }

    #[test]
    fn lookups_and_remembered_names_are_bounded() {
        let (resolver, _responses) = scripted();
        for index in 0..MOST_LOOKUPS + 10 {
            resolver.refresh(&format!("slow-{index}"));
        }
        let idle = (0..MOST_NAMES).map(|index| (index.to_string(), watch::Sender::default()));
        resolver.names.lock().unwrap().extend(idle);
        resolver.refresh("last");
        assert_eq!(resolver.names.lock().unwrap().len(), MOST_LOOKUPS + 1);
    }
}
