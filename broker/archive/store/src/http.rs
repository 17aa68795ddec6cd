//! HTTP for the `object_store` crate, over the broker's own hyper and rustls.

use std::error::Error;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};
use synod_cluster::config::ObjectStoreConfig;
use synod_security::pem;

use crate::credentials::read_file;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// S3 closes an idle connection after about 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The buffer of one connection. Each consumer of tiered records may need a connection.
const BUFFER_SIZE: usize = 64 << 10;

type Pool<T> = Client<HttpsConnector<T>, HttpRequestBody>;

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    direct: Pool<TcpConnector>,
    proxied: Option<Pool<Tunnel<TcpConnector>>>,
}

impl Connector {
    pub(crate) fn new(config: &ObjectStoreConfig) -> Result<Connector, Box<dyn Error>> {
        let is_plain = config.endpoint_url.as_ref().is_some_and(|it| it.starts_with("http://"));
        let mut authorities = match pem::system_authorities() {
            Err(_) if is_plain || config.ca_file.is_some() => RootCertStore::empty(),
            system => system?,
        };
        if let Some(path) = &config.ca_file {
            let parsed = read_file(path).and_then(|it| pem::authorities(&it));
            let own = parsed.map_err(|reason| format!("object_store.ca_file: {reason}"))?;
            authorities.extend(own.roots);
        }
        let tls = ClientConfig::builder_with_provider(synod_security::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(authorities)
            .with_no_client_auth();
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let mut pool = Client::builder(TokioExecutor::new());
        pool.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        pool.http1_max_buf_size(BUFFER_SIZE);
        let tunnel = config.proxy_url.as_deref().map(|it| tunnel(it, tcp.clone())).transpose()?;
        Ok(Connector {
            proxied: tunnel.map(|it| pool.build(HttpsConnector::from((it, tls.clone())))),
            direct: pool.build(HttpsConnector::from((tcp, tls))),
        })
    }
}

fn tunnel(url: &str, tcp: TcpConnector) -> Result<Tunnel<TcpConnector>, Box<dyn Error>> {
    // The matcher only serves to parse the URL and to encode its credentials.
    let proxy = Matcher::builder().all(url).build_lossy().intercept(&"https://store".parse()?);
    let proxy = proxy.filter(|it| it.uri().port().is_some());
    let proxy = proxy.ok_or("object_store.proxy_url has no valid host and port")?;
    let tunnel = Tunnel::new(proxy.uri().clone(), tcp);
    match proxy.basic_auth() {
        Some(credentials) => Ok(tunnel.with_auth(credentials.clone())),
        None => Ok(tunnel),
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = match &self.proxied {
            // Credential services on the machine itself use HTTP, and a proxy cannot reach them.
            Some(proxied) if request.uri().scheme_str() == Some("https") => {
                proxied.request(request)
            }
            _ => self.direct.request(request),
        };
        let response = response.await.map_err(failed)?;
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}

fn failed(error: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
