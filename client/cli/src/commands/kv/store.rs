//! Discovery of the KV store's endpoints, and failover between brokers.

use std::time::Duration;

use clap::Args;
use synod_client::ClientConfig;
use synod_etcd::messages::Empty;
use synod_etcd::protobuf::Message;
use synod_etcd::{Code, Error, Rpc};
use tokio::time::{Instant, sleep, timeout};

use super::connection::{Connection, Responses, broken};
use crate::access::admin_args::AdminArgs;
use crate::access::connect::Connect;
use crate::terminal::output::Failure;

/// Pause before the next broker is tried.
const PAUSE: Duration = Duration::from_millis(50);

/// Options of every command that uses the store of keys.
#[derive(Debug, Clone, Args)]
pub struct StoreArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
    /// Comma-separated addresses of the key-value store (--kv-listen) [default: discovered from the
    /// brokers]
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "SYNOD_KV_ENDPOINTS",
        value_delimiter = ',',
        value_parser = parse_endpoint,
        help_heading = "Connection"
    )]
    endpoints: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Store {
    /// Never empty. The first is in use.
    urls: Vec<String>,
    config: ClientConfig,
    connection: Option<Connection>,
}

impl StoreArgs {
    pub(super) async fn store(&self) -> Result<Store, Failure> {
        let AdminArgs { access, connect, .. } = &self.admin;
        if self.endpoints.is_empty() {
            let admin = self.admin.admin().await?;
            let urls = admin.kv_urls().await.map_err(|error| {
                Failure::failed(format!(
                    "cannot discover the KV store's endpoints ({error}); pass --endpoints"
                ))
            })?;
            if urls.is_empty() {
                return Err(Failure::failed(
                    "the KV store is not enabled on any broker: start the brokers with --kv-listen",
                ));
            }
            return Ok(Store { urls, config: admin.cluster().config().clone(), connection: None });
        }
        let connect = Connect { brokers: self.endpoints.clone(), timeout: connect.timeout };
        let config = access.with_named_brokers().client_config(&connect)?;
        let scheme = if config.tls.is_some() { "https" } else { "http" };
        let url =
            |it: &String| if it.contains("://") { it.clone() } else { format!("{scheme}://{it}") };
        Ok(Store { urls: self.endpoints.iter().map(url).collect(), config, connection: None })
    }
}

impl Store {
    /// Asks something that does no harm if it is done twice.
    pub(super) async fn read<R: Message>(
        &mut self,
        method: Rpc,
        request: &impl Message,
    ) -> Result<R, Error> {
        self.ask(method, request, |error| error.code == Code::Unavailable).await
    }

    /// Asks again only where nothing was done.
    pub(super) async fn write<R: Message>(
        &mut self,
        method: Rpc,
        request: &impl Message,
    ) -> Result<R, Error> {
        // Finds a broker that answers.
        self.read::<Empty>(Rpc::MemberList, &Empty {}).await?;
        self.ask(method, request, |error| *error == Error::NO_LEADER).await
    }

    /// Calls the broker in use, once and without a time-out.
    pub(super) async fn call(
        &mut self,
        method: Rpc,
        request: &impl Message,
    ) -> Result<Responses, Error> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => {
                let url = &self.urls[0];
                let open =
                    timeout(self.config.connect_timeout / 2, Connection::open(url, &self.config));
                none.insert(open.await.map_err(|_| broken(url, "the connection timed out"))??)
            }
        };
        connection.call(method, request, &self.config).await
    }

    /// Turns to the next broker, if that may help against this error.
    pub(super) async fn fail_over(&mut self, error: Error) -> Result<(), Error> {
        if error.code != Code::Unavailable && error != Error::INVALID_TOKEN {
            return Err(error);
        }
        self.connection = None;
        self.urls.rotate_left(1);
        sleep(PAUSE).await;
        Ok(())
    }

    async fn ask<R: Message>(
        &mut self,
        method: Rpc,
        request: &impl Message,
        may_repeat: fn(&Error) -> bool,
    ) -> Result<R, Error> {
        let time_limit = self.config.request_timeout;
        let deadline = Instant::now() + time_limit;
        loop {
            let response =
                timeout(time_limit, async { self.call(method, request).await?.next().await });
            match response.await.unwrap_or(Err(Error::TIMED_OUT)) {
                Err(error) if may_repeat(&error) && Instant::now() < deadline => {
                    self.fail_over(error).await?
                }
                result => return result,
            }
        }
    }
}

fn parse_endpoint(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('/');
    let (scheme, address) = text.split_once("://").unwrap_or(("http", text));
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    match has_port && ["http", "https"].contains(&scheme) {
        true => Ok(text.to_owned()),
        false => Err("expected HOST:PORT, optionally preceded by http:// or https://"),
    }
}
