//! gRPC calls to one broker.

use std::fmt::Display;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use synod_client::ClientConfig;
use synod_client::security::{Mechanism, Tls};
use synod_etcd::frame::{self, Frames};
use synod_etcd::messages::{AuthenticateRequest, AuthenticateResponse, Text};
use synod_etcd::protobuf::{Budget, Message};
use synod_etcd::{Code, Error, Rpc};
use tokio::net::TcpStream;
use tokio_util::either::Either;

#[derive(Clone, Debug)]
pub(super) struct Connection {
    url: String,
    sender: SendRequest<Full<Bytes>>,
    token: Option<Text>,
    caller: Option<Box<str>>,
}

/// What a broker answers to one call.
#[derive(Debug)]
pub(super) struct Responses {
    body: Incoming,
    frames: Frames,
}

impl Connection {
    /// `url` begins with `http://` or `https://`.
    pub(super) async fn open(url: &str, config: &ClientConfig) -> Result<Connection, Error> {
        let (scheme, address) = url.split_once("://").unwrap_or_default();
        let socket = TcpStream::connect(address).await.map_err(|it| broken(url, it))?;
        socket.set_nodelay(true).map_err(|it| broken(url, it))?;
        let stream = if scheme == "https" {
            let tls = config.tls.clone().map_or_else(Tls::with_system_cas, Ok);
            let tls = tls.map_err(|it| Error::new(Code::InvalidArgument, it))?;
            Either::Left(tls.connect(address, socket).await.map_err(|it| broken(url, it))?)
        } else {
            Either::Right(socket)
        };
        // Pings find a broker that hangs while a watch or a lock waits.
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(config.request_timeout / 4)
            .keep_alive_timeout(config.request_timeout / 2)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|it| broken(url, it))?;
        tokio::spawn(connection);
        Ok(Connection { url: url.to_owned(), sender, token: None, caller: config.caller.clone() })
    }

    /// Sends one request, and logs in if the broker asks for that.
    pub(super) async fn call(
        &mut self,
        method: Rpc,
        request: &impl Message,
        config: &ClientConfig,
    ) -> Result<Responses, Error> {
        match self.send(method, request).await {
            Err(error) if error == Error::NO_USER || error == Error::INVALID_TOKEN => {
                self.log_in(config).await?;
                self.send(method, request).await
            }
            responses => responses,
        }
    }

    async fn log_in(&mut self, config: &ClientConfig) -> Result<(), Error> {
        let refuse =
            |reason| Err(Error::new(Code::Unauthenticated, format!("{} {reason}", self.url)));
        let login =
            config.sasl.as_ref().and_then(|it| Some((it.mechanism(), it.user_and_password()?)));
        let (user, password) = match login {
            Some((Mechanism::Scram(_), _)) if !self.url.starts_with("https:") => {
                return refuse(
                    "requires a password but does not use TLS; pass --mechanism PLAIN to send it \
                     unencrypted",
                );
            }
            Some((_, account)) => account,
            None => return refuse("requires a user and a password; pass --user"),
        };
        let (name, password) = (user.to_owned().into(), password.to_owned().into());
        let mut responses =
            self.send(Rpc::Authenticate, &AuthenticateRequest { name, password }).await?;
        self.token = Some(responses.next::<AuthenticateResponse>().await?.token);
        Ok(())
    }

    async fn send(&mut self, method: Rpc, request: &impl Message) -> Result<Responses, Error> {
        let mut head = Request::post(format!("{}{}", self.url, method.grpc_path()))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("hasleader", "true");
        if let Some(token) = &self.token {
            head = head.header("token", &**token);
        }
        if let Some(caller) = &self.caller {
            head = head.header(synod_wire::security::CALLER_HEADER, &**caller);
        }
        let request = head.body(frame::grpc(request).into()).map_err(|it| broken(&self.url, it))?;
        let response =
            self.sender.send_request(request).await.map_err(|it| broken(&self.url, it))?;
        check_status(response.headers())?;
        Ok(Responses { body: response.into_body(), frames: Frames::default() })
    }
}

impl Responses {
    /// The end of the stream is an error, too.
    pub(super) async fn next<R: Message>(&mut self) -> Result<R, Error> {
        loop {
            if let Some(bytes) = self.frames.next_grpc(frame::MESSAGE_SIZE)? {
                return R::decode(&bytes, Budget::ANSWER);
            }
            let frame = self.body.frame().await.ok_or(Error::STOPPED)?;
            let frame = frame.map_err(|it| broken("the connection was lost", it))?;
            frame.trailers_ref().map_or(Ok(()), check_status)?;
            self.frames.push(frame.data_ref().map_or(&[], |it| it));
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), Error> {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok());
    let Some(status) = text("grpc-status").filter(|it| *it != "0") else { return Ok(()) };
    let code = status.parse().ok().and_then(|it| Code::from_number(it).ok());
    Err(Error::new(code.unwrap_or(Code::Unknown), text("grpc-message").unwrap_or(status)))
}

pub(super) fn broken(what: &str, error: impl Display) -> Error {
    Error::new(Code::Unavailable, format!("{what}: {error}"))
}
