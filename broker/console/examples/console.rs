//! Serves the console for a running cluster, so that working on a page needs no new broker.
//!
//! Usage: `console LISTEN_ADDRESS BOOTSTRAP_BROKERS [login] [read-only] [registry=URL]`

use std::convert::Infallible;
use std::error::Error;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use synod_client::ClientConfig;
use synod_client::security::Mechanism;
use synod_console::{Console, Settings};
use tokio::net::TcpListener;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [address, brokers, options @ ..] = &args[..] else {
        return Err("expected the address to listen on and the bootstrap brokers".into());
    };
    let mut settings = Settings::new(ClientConfig::new(brokers.split(',')));
    for option in options {
        match (option.as_str(), option.strip_prefix("registry=")) {
            ("login", _) => settings.mechanisms = Mechanism::ALL.into(),
            ("read-only", _) => settings.read_only = true,
            (_, Some(url)) => settings.registry_url = Some(url.into()),
            _ => return Err(format!("unknown option {option}").into()),
        }
    }
    let console = Console::new(settings);
    let listener = TcpListener::bind(address).await?;
    println!("http://{}/console/", listener.local_addr()?);
    loop {
        let (stream, peer) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let console = console.clone();
        tokio::spawn(async move {
            let respond = |request| {
                let response = console.respond(request, peer.ip());
                async { Ok::<_, Infallible>(response.await) }
            };
            http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)).await
        });
    }
}
