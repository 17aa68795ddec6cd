//! HTTP/1.1 requests, with TLS, proxies and redirects. Callers set their own timeouts.

use std::io;
use std::sync::Arc;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, Uri, header};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

const MAX_REDIRECTS: usize = 5;

/// A [`HandshakeError`], a [`hyper::Error`], or another cause of a failed request.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

type Result<T, E = Error> = std::result::Result<T, E>;

type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// The TLS handshake failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct HandshakeError(pub io::Error);

/// Opens one connection for each request.
#[derive(Debug)]
pub struct Client {
    tls: Result<Arc<ClientConfig>, String>,
    proxies: Matcher,
}

/// The proxies that the usual variables name. A proxy's loopback is not this machine's.
fn proxies(variable: impl Fn(&str) -> Option<String>) -> Matcher {
    let value = |name: &str| {
        let spellings = [variable(name), variable(&name.to_lowercase())];
        spellings.into_iter().flatten().find(|it| !it.is_empty()).unwrap_or_default()
    };
    let direct = format!("{},localhost,127.0.0.0/8,::1", value("NO_PROXY"));
    Matcher::builder().http(value("HTTP_PROXY")).https(value("HTTPS_PROXY")).no(direct).build()
}

impl Client {
    /// A client that connects directly. `tls` is for `https` URLs, or says why they fail.
    pub fn new(tls: Result<Arc<ClientConfig>, String>) -> Client {
        Client { tls, proxies: Matcher::builder().build() }
    }

    /// Obeys `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    #[must_use]
    pub fn with_environment_proxies(self) -> Client {
        Client { proxies: proxies(|name| std::env::var(name).ok()), ..self }
    }

    /// Follows redirects, and returns the body of a successful response of at most `limit` bytes.
    pub async fn download(&self, url: &Uri, limit: usize) -> Result<Bytes> {
        let mut url = url.clone();
        for _ in 0..=MAX_REDIRECTS {
            let response = self.get(&url, None).await?;
            let (status, location) = (response.status(), response.headers().get(header::LOCATION));
            match location.filter(|_| status.is_redirection()) {
                Some(location) => url = redirected(&url, location.to_str()?)?,
                None if status.is_success() => return read(response.into_body(), limit).await,
                None => return Err(format!("the server responded with {status}").into()),
            }
        }
        Err(format!("more than {MAX_REDIRECTS} redirects; configure the final URL").into())
    }

    /// Sends one request. It follows no redirect, so credentials reach only this URL.
    pub async fn get(&self, url: &Uri, authorization: Option<&str>) -> Result<Response<Incoming>> {
        self.call(url, authorization, None).await
    }

    /// As [`Client::get`], or a POST if there is an encoded form.
    pub async fn call(
        &self,
        url: &Uri,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<Response<Incoming>> {
        let body = form.map(|form| ("application/x-www-form-urlencoded", form));
        self.exchange(url, authorization, body).await
    }

    /// Sends one POST request with a JSON text.
    pub async fn post_json(&self, url: &Uri, json: String) -> Result<Response<Incoming>> {
        self.exchange(url, None, Some(("application/json", json))).await
    }

    /// A body comes with its content type.
    async fn exchange(
        &self,
        url: &Uri,
        authorization: Option<&str>,
        body: Option<(&str, String)>,
    ) -> Result<Response<Incoming>> {
        let (host, port) = address(url)?;
        let tls = match is_https(url) {
            true => Some((TlsConnector::from(self.tls.clone()?), host.to_owned().try_into()?)),
            false => None,
        };
        let path = url.path_and_query().map_or("/", |it| it.as_str());
        let (tcp, mut request) = match self.proxies.intercept(url) {
            None => {
                (TcpStream::connect((host, port)).await?, request(Method::GET, path, url, None)?)
            }
            Some(proxy) if tls.is_some() => {
                (tunnel(&proxy, url).await?, request(Method::GET, path, url, None)?)
            }
            Some(proxy) => {
                (connect(&proxy).await?, request(Method::GET, &url.to_string(), url, Some(&proxy))?)
            }
        };
        request.headers_mut().insert(header::CONNECTION, "close".parse()?);
        if let Some(authorization) = authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization.parse()?);
        }
        if let Some((content_type, text)) = body {
            *request.method_mut() = Method::POST;
            *request.body_mut() = text;
            request.headers_mut().insert(header::CONTENT_TYPE, content_type.parse()?);
        }
        let stream = match tls {
            None => Stream::Left(tcp),
            Some((tls, name)) => {
                Stream::Right(tls.connect(name, tcp).await.map_err(HandshakeError)?)
            }
        };
        send(stream, request).await
    }
}

/// Reads a body. More than `limit` bytes are an error.
pub async fn read(body: Incoming, limit: usize) -> Result<Bytes> {
    Ok(Limited::new(body, limit).collect().await?.to_bytes())
}

async fn connect(proxy: &Intercept) -> Result<TcpStream> {
    let url = proxy.uri();
    if url.scheme_str() != Some("http") {
        return Err(
            format!("proxy {url} is unsupported; use an http:// proxy, or set NO_PROXY").into()
        );
    }
    let connected = TcpStream::connect(address(url)?).await;
    Ok(connected.map_err(|error| format!("cannot connect to proxy {url}: {error}"))?)
}

/// A connection to the URL's host through the proxy, which cannot read or change what TLS sends.
async fn tunnel(proxy: &Intercept, url: &Uri) -> Result<TcpStream> {
    let target = format!("{}:{}", url.host().unwrap_or_default(), address(url)?.1);
    let request = request(Method::CONNECT, &target, url, Some(proxy))?;
    let response = send(Stream::Left(connect(proxy).await?), request).await?;
    if !response.status().is_success() {
        return Err(format!("proxy {} responded with {}", proxy.uri(), response.status()).into());
    }
    match hyper::upgrade::on(response)
        .await?
        .downcast::<TokioIo<Stream>>()
        .map(|it| it.io.into_inner())
    {
        Ok(Stream::Left(tcp)) => Ok(tcp),
        _ => Err("the tunnel is not a TCP connection".into()),
    }
}

fn request(
    method: Method,
    target: &str,
    url: &Uri,
    proxy: Option<&Intercept>,
) -> Result<Request<String>> {
    let mut request = Request::builder()
        .method(method)
        .uri(target)
        .header(header::HOST, url.authority().map_or("", |it| it.as_str()))
        .header(header::USER_AGENT, "synod");
    if let Some(credentials) = proxy.and_then(Intercept::basic_auth) {
        request = request.header(header::PROXY_AUTHORIZATION, credentials);
    }
    Ok(request.body(String::new())?)
}

async fn send(stream: Stream, request: Request<String>) -> Result<Response<Incoming>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // It ends with its response.
    tokio::spawn(connection.with_upgrades());
    Ok(sender.send_request(request).await?)
}

fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

fn address(url: &Uri) -> Result<(&str, u16)> {
    let host = url.host().ok_or("the URL has no host")?.trim_matches(['[', ']']);
    Ok((host, url.port_u16().unwrap_or(if is_https(url) { 443 } else { 80 })))
}

/// The URL that a `Location` header means. It must not be less secure than `from`.
fn redirected(from: &Uri, location: &str) -> Result<Uri> {
    let (scheme, path) = (from.scheme_str().unwrap_or_default(), from.path());
    let origin = format!("{scheme}://{}", from.authority().ok_or("the URL has no host")?);
    let has_scheme = location.split(['/', '?']).next().is_some_and(|it| it.contains(':'));
    let to = match location.as_bytes() {
        _ if has_scheme => location.to_owned(),
        [b'/', b'/', ..] => format!("{scheme}:{location}"),
        [b'/', ..] => format!("{origin}{location}"),
        [b'?', ..] => format!("{origin}{path}{location}"),
        _ => format!("{origin}{}/{location}", path.rsplit_once('/').unwrap_or_default().0),
    };
    let to: Uri = to.parse()?;
    // A host that may be reached without TLS cannot extend that trust to another.
    match is_https(&to) || (to.scheme(), to.host()) == (from.scheme(), from.host()) {
        true => Ok(to),
        false => Err(format!("not following a redirect to {to}, which is not https").into()),
    }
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
        let proxies = Matcher::builder().all(format!("http://a:b@{at}")).build();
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
    fn locations_may_be_relative_and_never_leave_https() {
        let from = Uri::from_static("https://a:1/b/c?d");
        for (location, wanted) in [
            ("https://x/y", "https://x/y"),
            ("//x/y", "https://x/y"),
            ("/y?u=http://z", "https://a:1/y?u=http://z"),
            ("?y", "https://a:1/b/c?y"),
            ("y", "https://a:1/b/y"),
        ] {
            assert_eq!(redirected(&from, location).unwrap(), wanted);
        }
        assert!(["http://a/b", "ftp://a/b", "a:1"].iter().all(|it| redirected(&from, it).is_err()));
    }

    #[test]
    fn proxy_variables_apply_except_to_loopback_and_no_proxy_hosts() {
        let variables = [("https_proxy", "proxy:3128"), ("NO_PROXY", ".lan")];
        let proxies = proxies(|name| Some(variables.iter().find(|it| it.0 == name)?.1.into()));
        let urls = [
            "https://idp",
            "http://idp",
            "https://idp.lan",
            "https://127.0.0.1:1",
            "https://[::1]",
        ];
        let is_proxied = urls.map(|url| proxies.intercept(&Uri::from_static(url)).is_some());
        assert_eq!(is_proxied, [true, false, false, false, false]);
    }
}
