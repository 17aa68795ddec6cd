//! Authentication and authorization of KV clients. The ACLs of the store's internal topic apply.

use std::net::SocketAddr;
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use synod_etcd::Error;
use synod_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use synod_kv::KV_TOPIC;
use synod_wire::security::CALLER_HEADER;
use synod_wire::security::Operation::{AlterConfigs, Read, Write};
use synod_wire::security::ResourceType::Topic;
use tokio::time::{Instant, sleep_until};

use super::Port;
use super::connection::Client;
use crate::clock::unix_time_ms;
use crate::context::{Context, Rights};
use crate::limits::LOGIN_FAILURE_DELAY;
use crate::security::{Failure, audit, check_password, tokens};

/// Every request needs it: writes tell of what was there, too.
pub(super) const READ: Rights = &[(Read, Topic)];
pub(super) const WRITE: Rights = &[(Write, Topic)];
pub(super) const SET_QUOTAS: Rights = &[(AlterConfigs, Topic)];

/// Who has sent a request.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) client: Arc<Client>,
    token: Option<Arc<str>>,
    /// The signed address for which a console has sent it.
    acts_for: Option<Arc<str>>,
    /// When the request arrived. As in etcd, a stream outlives the token that opened it.
    arrived_ms: i64,
}

impl Caller {
    pub(super) fn new(client: Arc<Client>, headers: &HeaderMap) -> Caller {
        let token = headers.get("token").or_else(|| headers.get(AUTHORIZATION));
        let token =
            token.and_then(|it| Some(it.to_str().ok()?.trim_start_matches("Bearer ").into()));
        let acts_for = headers.get(CALLER_HEADER).map(|it| it.to_str().unwrap_or_default().into());
        Caller { client, token, acts_for, arrived_ms: unix_time_ms() }
    }

    /// Goes by the users and rules of now.
    pub(super) fn check(&self, rights: Rights) -> Result<(), Error> {
        let Client { port, local, peer, user, .. } = &*self.client;
        let user = match user {
            Some(user) => user,
            None => {
                let token = self.token.as_ref().ok_or(Error::NO_USER)?;
                &tokens::verify(port.broker.image().security(), token, self.arrived_ms)
                    .ok_or(Error::INVALID_TOKEN)?
            }
        };
        self.client.admit();
        if !port.broker.image_reader().look(|image| image.enforces_acls(&port.broker.config().acl))
        {
            return Ok(());
        }
        let context = Context::new(port.broker.clone(), Some(port.listener.clone()), *local, *peer);
        context.note_user(user);
        if self.acts_for.as_ref().is_some_and(|signed| !context.note_caller(signed)) {
            return Err(Error::PERMISSION_DENIED);
        }
        context.with_rights(rights).check(Topic, KV_TOPIC).or(Err(Error::PERMISSION_DENIED))
    }
}

pub(super) async fn authenticate(
    client: &Client,
    AuthenticateRequest { name, password }: AuthenticateRequest,
) -> Result<AuthenticateResponse, Error> {
    let Client { port, peer, user: None, .. } = client else { return Err(Error::NO_LOGINS) };
    let _turn = client.login.lock().await;
    let (image, arrived) = (port.broker.image(), Instant::now());
    let user =
        note_login(port, *peer, "PLAIN", check_password(image.security(), &name, &password).await);
    let end_ms = match i64::try_from(port.listener.config.sasl.session_lifetime.as_millis()) {
        Ok(0) | Err(_) => i64::MAX,
        Ok(lifetime_ms) => unix_time_ms() + lifetime_ms,
    };
    let Some(token) = user.and_then(|user| tokens::issue(image.security(), &user, end_ms)) else {
        sleep_until(arrived + LOGIN_FAILURE_DELAY).await;
        return Err(Error::LOGIN_FAILED);
    };
    client.admit();
    Ok(AuthenticateResponse { token: token.into(), ..AuthenticateResponse::default() })
}

/// Counts and logs what came of a login. Returns the user.
pub(super) fn note_login(
    port: &Port,
    peer: SocketAddr,
    mechanism: &str,
    outcome: Result<String, Failure>,
) -> Option<String> {
    audit::note_login(port.broker.metrics(), &port.listener, peer.ip(), mechanism, outcome)
}
