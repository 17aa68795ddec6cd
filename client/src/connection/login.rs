//! SASL authentication, and re-authentication before the session expires (KIP-368).

use std::time::Duration;

use bytes::Bytes;
use synod_wire::ErrorCode;
use synod_wire::messages::sasl_authenticate::SaslAuthenticateRequest;
use synod_wire::messages::sasl_handshake::SaslHandshakeRequest;
use synod_wire::security::Escaped;
use tokio::time::{Instant, sleep_until, timeout};

use super::Versions;
use super::pending::decode;
use super::socket::Socket;
use crate::Error;
use crate::security::{Method, Proof, Sasl, random};

/// The SaslHandshake version whose tokens are sent in SaslAuthenticate requests (Kafka 1.0).
const HANDSHAKE_VERSION: i16 = 1;

/// Minimum interval between authentications; brokers reject an earlier one.
const LEAST_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Login {
    sasl: Sasl,
    /// The negotiated SaslAuthenticate version.
    version: i16,
    /// When the last SaslAuthenticate response arrived.
    answered: Instant,
    /// How long after `answered` requests may be sent. It is shorter than the session lifetime, so
    /// that they arrive before the session expires.
    good_for: Option<Duration>,
}

impl Login {
    /// Authenticates a new connection, if SASL is configured.
    pub(super) async fn first(
        socket: &mut Socket,
        versions: &Versions,
    ) -> Result<Option<Self>, Error> {
        let Some(sasl) = socket.config.sasl.clone() else { return Ok(None) };
        sasl.validate()?;
        let version = versions.choose::<SaslAuthenticateRequest>(&socket.address);
        let version = version.map_err(|_| refused(socket, "this broker does not support SASL"))?;
        let mut login = Self { sasl, version, answered: Instant::now(), good_for: None };
        login.run(socket).await?;
        Ok(Some(login))
    }

    /// Whether the next request has to wait for [`Login::renew`]. The session of an idle connection
    /// may expire: brokers still accept re-authentication afterwards.
    pub(super) fn is_due(&self) -> bool {
        self.good_for.is_some_and(|time| self.answered.elapsed() >= time)
    }

    /// Re-authenticates. No request may be in flight.
    pub(super) async fn renew(&mut self, socket: &mut Socket) -> Result<(), Error> {
        sleep_until(self.answered + LEAST_PAUSE).await;
        self.run(socket).await
    }

    async fn run(&mut self, socket: &mut Socket) -> Result<(), Error> {
        self.handshake(socket).await?;
        match &*self.sasl.0.clone() {
            Method::Plain(account) => {
                let token = format!("\0{}\0{}", account.user, account.password);
                self.step(socket, token).await.map(drop)
            }
            Method::Scram(mechanism, account) => {
                let (mut proof, first) = Proof::begin(*mechanism, &account.user, &random()?);
                let challenge = proof.handle_challenge(&self.step(socket, first).await?);
                let (salt, iterations) = challenge.map_err(|reason| refused(socket, &reason))?;
                let salted = account.salted(*mechanism, salt, iterations).await?;
                let last = self.step(socket, proof.answer(&salted)).await?;
                proof.verify(&salted, &last).map_err(|reason| refused(socket, &reason))
            }
            Method::Token(source) => {
                let token = timeout(socket.config.connect_timeout, source()).await;
                let token = token.unwrap_or_else(|_| Err("the token provider timed out".into()));
                let first = token.and_then(bearer).map_err(|reason| Error::Connect {
                    address: (*socket.address).into(),
                    reason: format!("cannot get a token to authenticate with: {reason}").into(),
                })?;
                let objection = self.step(socket, first).await?;
                if objection.is_empty() {
                    return Ok(());
                }
                // The broker waits for this acknowledgement before it fails the authentication.
                let _ = self.step(socket, "\x01".into()).await;
                let objection = String::from_utf8_lossy(&objection);
                Err(refused(socket, &format!("the token was rejected: {objection}")))
            }
        }
    }

    async fn handshake(&self, socket: &mut Socket) -> Result<(), Error> {
        let mechanism = self.sasl.mechanism();
        let request = SaslHandshakeRequest { mechanism: mechanism.name().into() };
        let answer = socket.ask(&request, HANDSHAKE_VERSION).await?;
        let answer = decode::<SaslHandshakeRequest>(answer, HANDSHAKE_VERSION, &socket.address)?;
        let reason = match answer.error_code {
            ErrorCode::NONE => return Ok(()),
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => {
                let others: Vec<&str> = answer.mechanisms.iter().map(|name| &**name).collect();
                format!("this port accepts the mechanisms {}, not {mechanism}", others.join(", "))
            }
            ErrorCode::ILLEGAL_SASL_STATE if self.good_for.is_none() => {
                "this port does not use SASL: remove the user or token, or use another port".into()
            }
            code => code.message().into(),
        };
        Err(refused(socket, &reason))
    }

    /// Sends a SASL token and returns the broker's token.
    async fn step(&mut self, socket: &mut Socket, token: String) -> Result<Bytes, Error> {
        let request = SaslAuthenticateRequest { auth_bytes: token.into() };
        let answer = socket.ask(&request, self.version).await?;
        let answer = decode::<SaslAuthenticateRequest>(answer, self.version, &socket.address)?;
        if answer.error_code != ErrorCode::NONE {
            let message = answer.error_message.as_deref().filter(|text| !text.is_empty());
            return Err(refused(socket, message.unwrap_or(answer.error_code.message())));
        }
        let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        self.good_for = lifetime.map(|ms| Duration::from_millis(ms - ms / 5));
        self.answered = Instant::now();
        Ok(answer.auth_bytes)
    }
}

/// The first message of OAUTHBEARER (RFC 7628).
fn bearer(token: String) -> Result<String, String> {
    let token = token.trim();
    let is_token = token.chars().all(|c| c.is_ascii_alphanumeric() || "-._~+/=".contains(c));
    if token.is_empty() || !is_token {
        return Err("expected only the token, without quotes or JSON around it".into());
    }
    Ok(format!("n,,\x01auth=Bearer {token}\x01\x01"))
}

fn refused(socket: &Socket, reason: &str) -> Error {
    let reason = Escaped(reason).to_string().into();
    Error::Authentication { address: (*socket.address).into(), reason }
}
