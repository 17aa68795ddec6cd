//! Synod's rules for HTTP requests: proxies, redirects and size limits. Callers set the timeouts.

pub mod form;

use std::io;
use std::sync::Arc;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Bytes};
use hyper::{Uri, header};
use reqwest::redirect::Policy;
use reqwest::{NoProxy, Proxy, RequestBuilder, Url};
use rustls::ClientConfig;

const MAX_REDIRECTS: usize = 5;

/// A [`HandshakeError`], a [`ProtocolError`], or another cause of a failed request.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// A response whose body is still to be [`read`].
pub type Response = hyper::Response<reqwest::Body>;

type Result<T, E = Error> = std::result::Result<T, E>;

/// TLS has failed, or the server has reset the connection.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct HandshakeError(pub io::Error);

/// The server was reached, but has sent no HTTP response.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum ProtocolError {
    /// It has sent something else.
    #[error("the response is not HTTP")]
    Malformed,
    /// It has closed the connection.
    #[error("the connection was closed before the response was complete")]
    Closed,
}

/// Opens one connection for each request.
#[derive(Debug)]
pub struct Client {
    tls: Result<Arc<ClientConfig>, String>,
    proxies: Result<Vec<Proxy>, String>,
}

impl Client {
    /// A client that connects directly. `tls` is for `https` URLs, or says why they fail.
    pub fn new(tls: Result<Arc<ClientConfig>, String>) -> Client {
        Client { tls, proxies: Ok(Vec::new()) }
    }

    /// Obeys `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    #[must_use]
    pub fn with_environment_proxies(self) -> Client {
        Client { proxies: proxies(|name| std::env::var(name).ok()), ..self }
    }

    /// Follows redirects, and returns the body of a successful response of at most `limit` bytes.
    pub async fn download(&self, url: &Uri, limit: usize) -> Result<Bytes> {
        // reqwest's own redirects would send a proxy's password on to the same host and port.
        let mut url = Url::parse(&url.to_string())?;
        for _ in 0..=MAX_REDIRECTS {
            let response = self.get(&url.as_str().parse()?, None).await?;
            let status = response.status();
            match response.headers().get(header::LOCATION) {
                Some(location) if status.is_redirection() => {
                    url = redirected(&url, location.to_str()?)?;
                }
                _ if status.is_success() => return read(response.into_body(), limit).await,
                _ => return Err(format!("the server responded with {status}").into()),
            }
        }
        Err(format!("more than {MAX_REDIRECTS} redirects; configure the final URL").into())
    }

    /// Sends one request. It follows no redirect, so credentials reach only this URL.
    pub async fn get(&self, url: &Uri, authorization: Option<&str>) -> Result<Response> {
        self.call(url, authorization, None).await
    }

    /// As [`Client::get`], or a POST if there is an encoded form.
    pub async fn call(
        &self,
        url: &Uri,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<Response> {
        let request = match form {
            Some(form) => self.post(url, "application/x-www-form-urlencoded", form)?,
            None => self.build(url)?.get(url.to_string()),
        };
        send(request, authorization).await
    }

    /// Sends one POST request with a JSON text.
    pub async fn post_json(&self, url: &Uri, json: String) -> Result<Response> {
        send(self.post(url, "application/json", json)?, None).await
    }

    fn post(&self, url: &Uri, content_type: &str, body: String) -> Result<RequestBuilder> {
        let request = self.build(url)?.post(url.to_string());
        Ok(request.header(header::CONTENT_TYPE, content_type).body(body))
    }

    fn build(&self, url: &Uri) -> Result<reqwest::Client> {
        let mut builder =
            reqwest::Client::builder().no_proxy().redirect(Policy::none()).user_agent("synod");
        match &self.tls {
            Ok(tls) => builder = builder.use_preconfigured_tls(ClientConfig::clone(tls)),
            Err(reason) if url.scheme_str() == Some("https") => return Err(reason.as_str().into()),
            Err(_) => {}
        }
        Ok(self
            .proxies
            .clone()?
            .into_iter()
            .fold(builder, |all, proxy| all.proxy(proxy))
            .build()?)
    }
}

/// Reads a body. More than `limit` bytes are an error.
pub async fn read(body: impl Body<Error: Into<Error>>, limit: usize) -> Result<Bytes> {
    Ok(Limited::new(body, limit).collect().await?.to_bytes())
}

/// The proxies that the usual variables name. A proxy's loopback is not this machine's.
fn proxies(variable: impl Fn(&str) -> Option<String>) -> Result<Vec<Proxy>, String> {
    let value = |name: &str| {
        let spellings = [variable(name), variable(&name.to_lowercase())];
        spellings.into_iter().flatten().find(|value| !value.is_empty())
    };
    let direct = format!("{},localhost,127.0.0.0/8,::1", value("NO_PROXY").unwrap_or_default());
    let named = [value("HTTP_PROXY").map(Proxy::http), value("HTTPS_PROXY").map(Proxy::https)];
    let limited = named.into_iter().flatten().map(|proxy| match proxy {
        Ok(proxy) => Ok(proxy.no_proxy(NoProxy::from_string(&direct))),
        // The URL may have a password.
        Err(_) => Err("HTTP_PROXY or HTTPS_PROXY is not a valid URL".into()),
    });
    limited.collect()
}

async fn send(mut request: RequestBuilder, authorization: Option<&str>) -> Result<Response> {
    if let Some(authorization) = authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    Ok(request.send().await.map_err(|error| cause(&error))?.into())
}

/// The innermost error, since the outer ones only say that a request has failed.
fn cause(error: &(dyn std::error::Error + 'static)) -> Error {
    if let Some(tls) = error.downcast_ref::<rustls::Error>() {
        return HandshakeError(io::Error::new(io::ErrorKind::InvalidData, tls.clone())).into();
    }
    if let Some(io) = error.downcast_ref::<io::Error>() {
        use io::ErrorKind::{ConnectionReset, UnexpectedEof};
        return match io.get_ref() {
            _ if matches!(io.kind(), ConnectionReset | UnexpectedEof) => {
                HandshakeError(io.kind().into()).into()
            }
            Some(inner) => cause(inner),
            None => io.to_string().into(),
        };
    }
    match (error.source(), error.downcast_ref::<hyper::Error>()) {
        (Some(source), _) => cause(source),
        (None, Some(http)) if http.is_parse() => ProtocolError::Malformed.into(),
        (None, Some(_)) => ProtocolError::Closed.into(),
        (None, None) => error.to_string().into(),
    }
}

/// The URL that a `Location` header means. It must not be less secure than `from`.
fn redirected(from: &Url, location: &str) -> Result<Url> {
    let to = from.join(location)?;
    // A host that may be reached without TLS cannot extend that trust to another.
    if to.scheme() == "https" || (to.scheme(), to.host()) == (from.scheme(), from.host()) {
        return Ok(to);
    }
    Err(format!("not following a redirect to {to}, which is not https").into())
}

#[cfg(test)]
mod tests {
    use rustls::ServerConfig;
    use synod_security::{pem, provider};
    use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Reads the head of a request, and responds with this status line and these headers.
    async fn respond(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), response: &str) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        String::from_utf8(head).unwrap()
    }

    #[tokio::test]
    async fn redirects_are_followed_through_a_proxy_without_leaking_its_password() {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
        let server = ServerConfig::builder_with_provider(provider());
        let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let key = made.signing_key.serialize_der().try_into().unwrap();
        let server = server.with_single_cert(vec![made.cert.der().clone()], key).unwrap();
        let trusted = pem::authorities(made.cert.pem().as_bytes()).unwrap();
        let client = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(trusted);
        // One port plays the proxy and the issuer behind it.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let proxies = Ok(vec![Proxy::all(format!("http://a:b@{at}")).unwrap()]);
        let client = Client { tls: Ok(client.with_no_client_auth().into()), proxies };
        let serve = async {
            let moved = format!("302 Found\r\nlocation: https://{at}/new\r\n\r\n");
            let plain = respond(&mut listener.accept().await.unwrap().0, &moved).await;
            let mut tcp = listener.accept().await.unwrap().0;
            let connect = respond(&mut tcp, "200 OK\r\n\r\n").await;
            let mut tls =
                tokio_rustls::TlsAcceptor::from(Arc::new(server)).accept(tcp).await.unwrap();
            [plain, connect, respond(&mut tls, "200 OK\r\ncontent-length: 4\r\n\r\nkeys").await]
        };
        let url = format!("http://{at}/old").parse().unwrap();
        let (heads, ()) = tokio::join!(serve, async {
            assert_eq!(client.download(&url, 4).await.unwrap(), "keys");
        });
        let lines = heads.each_ref().map(|head| head.split(" HTTP/").next().unwrap());
        assert_eq!(lines, [&format!("GET {url}"), &format!("CONNECT {at}"), "GET /new"]);
        assert_eq!(heads.map(|head| head.contains("Basic YTpi")), [true, true, false]);
    }

    #[tokio::test]
    async fn a_redirect_loop_ends_with_an_error() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
        tokio::spawn(async move {
            while let Ok((mut tcp, _)) = listener.accept().await {
                respond(&mut tcp, "308 Moved\r\nlocation: /\r\n\r\n").await;
            }
        });
        let client = Client { tls: Err(String::new()), proxies: proxies(|_| None) };
        assert!(client.download(&url, 4).await.unwrap_err().to_string().contains("5 redirects"));
    }

    #[test]
    fn redirect_never_leaves_https_or_an_unencrypted_host() {
        for (from, to, is_followed) in [
            ("https://a/", "https://b/", true),
            ("https://a/", "b?c", true),
            ("http://a/", "https://b/", true),
            ("http://a/", "http://a:1/b", true),
            ("https://a/", "http://a/", false),
            ("http://a/", "http://b/", false),
            ("https://a/", "ftp://a/", false),
        ] {
            assert_eq!(redirected(&from.parse().unwrap(), to).is_ok(), is_followed);
        }
    }

    #[tokio::test]
    async fn proxy_variables_apply_except_to_loopback() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let proxies = proxies(|name| (name == "http_proxy").then(|| at.to_string()));
        let client = Client { tls: Err(String::new()), proxies };
        for (url, target) in [
            ("http://idp.invalid/a".into(), "http://idp.invalid/a"),
            (format!("http://{at}/a"), "/a"),
        ] {
            let url = url.parse().unwrap();
            let serve = async {
                respond(&mut listener.accept().await.unwrap().0, "204 No Content\r\n\r\n").await
            };
            let (head, response) = tokio::join!(serve, client.get(&url, None));
            assert_eq!(response.unwrap().status(), 204);
            assert!(head.starts_with(&format!("GET {target} ")), "{head}");
        }
    }
}
