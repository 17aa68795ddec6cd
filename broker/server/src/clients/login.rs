//! SASL authentication and re-authentication of a connection: the handshake and the token exchange.
//! The connection handles no other request meanwhile.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use synod_wire::messages::api_versions::ApiVersionsResponse;
use synod_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use synod_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use synod_wire::security::Mechanism;
use synod_wire::{ApiKey, ErrorCode, Message, Reader, RequestHeader, encode_response};
use tokio::time::{Instant, sleep_until};

use super::error::ConnectionError;
use crate::api::{self, Answer, ApiError, read_header};
use crate::context::Context;
use crate::limits::LOGIN_FAILURE_DELAY;
use crate::net::{FrameReader, InboundFrame, Segments, WriteHalf};
use crate::security::audit::{AUDIT, field};
use crate::security::{Exchange, Failure, Listener, Step};

type Result<T> = std::result::Result<T, ConnectionError>;

/// Minimum time between two re-authentications.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// A SASL session with a limited lifetime.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    mechanism: Mechanism,
    renewable_from: Instant,
    ends: Instant,
}

impl Session {
    /// Whether `request` starts a re-authentication. Other APIs fail once the session has expired.
    pub(super) fn is_renewed_by(&self, request: &[u8], context: &Context) -> Result<bool> {
        let now = Instant::now();
        if request.starts_with(&ApiKey::SASL_HANDSHAKE.0.to_be_bytes()) {
            return Ok(now >= self.renewable_from);
        }
        if now >= self.ends {
            let failure =
                Failure::new(context.user(), "the SASL session expired without re-authentication");
            return Err(ConnectionError::Login(self.mechanism.name(), failure));
        }
        Ok(false)
    }
}

/// Counts and logs a successful authentication.
pub(super) fn note_login(context: &Context, mechanism: &str) {
    context.broker().metrics().security.logins.add(1);
    let (principal, listener) = (field(context.principal()), context.listener_name());
    let host = context.peer().ip();
    tracing::debug!(target: AUDIT, principal, %host, listener, mechanism, "authenticated");
}

pub(super) struct Login<'a> {
    pub(super) context: &'a Context,
    pub(super) listener: &'a Listener,
    pub(super) reader: &'a mut FrameReader,
    pub(super) writer: &'a mut WriteHalf,
    /// The session that is being renewed.
    pub(super) session: Option<Session>,
}

impl Login<'_> {
    /// Authenticates a new connection, which may send ApiVersions before the handshake.
    pub(super) async fn begin(mut self) -> Result<Option<Session>> {
        let mut frame = self.receive().await?;
        // A client repeats ApiVersions once if its first version was too new.
        for _ in 0..2 {
            if frame.body.starts_with(&ApiKey::API_VERSIONS.0.to_be_bytes()) {
                if let Answer::Frame(answer) = api::start(self.context, frame).await?.await? {
                    self.context.entry().note_sent(answer.size());
                    self.send(answer.segments()).await?;
                }
                frame = self.receive().await?;
            }
        }
        drop(frame.share);
        self.handshake(frame.body).await
    }

    /// Authenticates the client, starting with its SaslHandshake request.
    pub(super) async fn handshake(mut self, request: Bytes) -> Result<Option<Session>> {
        let (header, reader) = read_header(request)?;
        if header.key() != ApiKey::SASL_HANDSHAKE {
            return Err(out_of_turn(&header));
        }
        let asked = decode::<SaslHandshakeRequest>(&header, reader)?.mechanism;
        let enabled = &self.listener.config.sasl.mechanisms;
        let mechanism = enabled.iter().copied().find(|it| it.name() == &*asked);
        let error_code =
            mechanism.map_or(ErrorCode::UNSUPPORTED_SASL_MECHANISM, |_| ErrorCode::NONE);
        let mechanisms = enabled.iter().map(|it| it.name().into()).collect();
        self.respond(&header, &SaslHandshakeResponse { error_code, mechanisms }).await?;
        let Some(mechanism) = mechanism else {
            let failure = Failure::new("", format!("{asked} is not enabled in sasl.mechanisms"));
            return Err(ConnectionError::Login("SASL", failure));
        };
        self.exchange(mechanism, header.api_version == 0).await
    }

    /// Exchanges SASL tokens. With `is_bare` (handshake version 0), they are sent as raw frames
    /// instead of SaslAuthenticate requests.
    async fn exchange(&mut self, mechanism: Mechanism, is_bare: bool) -> Result<Option<Session>> {
        let mut exchange = Exchange::Begun(mechanism);
        loop {
            let (header, token) = self.receive_token(is_bare).await?;
            let arrived = Instant::now();
            let step = exchange.step(&token, self.listener, self.context.image().security()).await;
            let failure = match step {
                Ok((answer, Step::More(next))) => {
                    self.send_token(header, answer, None).await?;
                    exchange = next;
                    continue;
                }
                Ok((answer, Step::Done { user, groups, lifetime }))
                    if self.is_same(mechanism, &user) =>
                {
                    self.context.set_groups(groups);
                    if mechanism != Mechanism::OAuthBearer {
                        self.context.note_password();
                    }
                    let longest = Some(self.listener.config.sasl.session_lifetime);
                    let lifetime =
                        lifetime.into_iter().chain(longest.filter(|it| !it.is_zero())).min();
                    note_login(self.context, mechanism.name());
                    self.send_token(header, answer, lifetime).await?;
                    let renewable_from =
                        arrived + self.session.map_or(Duration::ZERO, |_| RENEWAL_PAUSE);
                    let ends = lifetime.map(|lifetime| Instant::now() + lifetime);
                    return Ok(ends.map(|ends| Session { mechanism, renewable_from, ends }));
                }
                Ok((_, Step::Done { user, .. })) => {
                    Failure::new(&user, "re-authentication must use the same user and mechanism")
                }
                Err(failure) => failure,
            };
            let mut text = format!("Authentication failed: invalid credentials for {mechanism}");
            if failure.is_public {
                text = format!("{text}: {}", failure.reason);
            }
            // Report the failure now, because the connection may be closed during the delay.
            ConnectionError::Login(mechanism.name(), failure).report(self.context);
            sleep_until(arrived + LOGIN_FAILURE_DELAY).await;
            if let Some(header) = header {
                let refusal = SaslAuthenticateResponse {
                    error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
                    error_message: Some(text.into()),
                    ..Default::default()
                };
                self.respond(&header, &refusal).await?;
            }
            return Err(ConnectionError::Io(ErrorKind::PermissionDenied.into()));
        }
    }

    /// Records the user at first authentication. Afterwards, checks that user and mechanism match.
    fn is_same(&self, mechanism: Mechanism, user: &str) -> bool {
        self.session.is_none_or(|it| it.mechanism == mechanism) && self.context.note_user(user)
    }

    async fn receive_token(&mut self, is_bare: bool) -> Result<(Option<RequestHeader>, Bytes)> {
        let body = self.receive().await?.body;
        if is_bare {
            return Ok((None, body));
        }
        let (header, reader) = read_header(body)?;
        let error_code = ErrorCode::ILLEGAL_SASL_STATE;
        match header.key() {
            ApiKey::SASL_AUTHENTICATE => {
                let token = decode::<SaslAuthenticateRequest>(&header, reader)?.auth_bytes;
                return Ok((Some(header), token));
            }
            ApiKey::SASL_HANDSHAKE => {
                self.respond(&header, &SaslHandshakeResponse { error_code, ..Default::default() })
                    .await?;
            }
            ApiKey::API_VERSIONS => {
                self.respond(&header, &ApiVersionsResponse { error_code, ..Default::default() })
                    .await?;
            }
            _ => {}
        }
        Err(out_of_turn(&header))
    }

    async fn send_token(
        &mut self,
        header: Option<RequestHeader>,
        token: String,
        lifetime: Option<Duration>,
    ) -> Result<()> {
        let Some(header) = header else {
            let size = u32::try_from(token.len()).unwrap_or(u32::MAX).to_be_bytes();
            return self.send(&[size.to_vec().into(), token.into()]).await;
        };
        let session_lifetime_ms =
            lifetime.map_or(0, |it| it.as_millis().try_into().unwrap_or(i64::MAX));
        let auth_bytes = token.into();
        self.respond(
            &header,
            &SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() },
        )
        .await
    }

    async fn receive(&mut self) -> Result<InboundFrame> {
        self.reader.next().await?.ok_or(ConnectionError::Io(ErrorKind::UnexpectedEof.into()))
    }

    async fn respond(&mut self, to: &RequestHeader, response: &impl Message) -> Result<()> {
        let frame = encode_response(to.correlation_id, to.api_version, response);
        self.send(frame.map_err(ApiError::from)?.segments()).await
    }

    async fn send(&mut self, segments: &[Bytes]) -> Result<()> {
        Ok(Segments::new(segments).write(self.writer).await?)
    }
}

fn decode<M: Message>(header: &RequestHeader, mut reader: Reader) -> Result<M> {
    Ok(M::decode(&mut reader, header.api_version).map_err(ApiError::from)?)
}

fn out_of_turn(header: &RequestHeader) -> ConnectionError {
    let reason = format!(
        "{} request before authentication; check that the client is configured for SASL",
        header.key()
    );
    ConnectionError::Login("SASL", Failure::new("", reason))
}
