//! HTTP for the `object_store` crate, over the broker's own hyper and rustls.

use std::error::Error;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};
use synod_node::config::ObjectStoreConfig;
use synod_security::pem;

use crate::credentials::read_file;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// S3 closes an idle connection after about 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// A pool of connections.
#[derive(Clone, Debug)]
pub(crate) struct Connector(Client<HttpsConnector<TcpConnector>, HttpRequestBody>);

impl Connector {
    pub(crate) fn new(config: &ObjectStoreConfig) -> Result<Connector, Box<dyn Error>> {
        let is_plain = config.endpoint_url.as_ref().is_some_and(|it| it.starts_with("http://"));
        let authorities = match &config.ca_file {
            Some(path) => {
                let parsed = read_file(path).and_then(|it| pem::authorities(&it));
                parsed.map_err(|reason| format!("object_store.ca_file: {reason}"))?
            }
            None if is_plain => {
                pem::system_authorities().unwrap_or_else(|_| RootCertStore::empty())
            }
            None => pem::system_authorities()?,
        };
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
        Ok(Connector(pool.build(HttpsConnector::from((tcp, tls)))))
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
        let response = self.0.request(request).await.map_err(failed)?;
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}

fn failed(error: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
