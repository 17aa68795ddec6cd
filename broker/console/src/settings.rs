//! The console's settings.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use synod_client::ClientConfig;
use synod_client::cluster::Topic;
use synod_client::security::Mechanism;
use synod_client::wire::jobs::JobsOf;

use crate::oidc::Provider;
use crate::response::Problem;
use crate::tokens::Tokens;

/// How the console reaches the cluster, and who may use it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The settings of the console's Kafka clients, without credentials.
    pub client: ClientConfig,
    /// The SASL mechanisms that a user's password is tried with.
    pub mechanisms: Vec<Mechanism>,
    /// If set, a console without a login serves only these addresses and loopback.
    pub anonymous_clients: Option<Vec<IpAddr>>,
    /// Reverse proxies, whose `X-Forwarded-For` header names the caller.
    pub proxies: Vec<IpAddr>,
    /// Whether to reject every request that changes something.
    pub read_only: bool,
    /// Names that the `Host` header may have, besides IP addresses and `localhost`.
    pub hosts: Vec<String>,
    /// The URL of a Confluent-compatible schema registry.
    pub registry_url: Option<String>,
    /// Ends the sessions and streams of a user whose password has changed.
    pub password_versions: PasswordVersions,
    /// This broker's addresses for the commands that pages show. `:PORT` has the page's host.
    pub advertised: Vec<String>,
    /// Verifies the bearer tokens of the API and of single sign-on.
    pub tokens: Option<Tokens>,
    pub(crate) is_cut_off: Hook<Arc<dyn Fn() -> bool + Send + Sync>>,
    pub(crate) sign_caller: Hook<SignCaller>,
    pub(crate) is_current: Hook<IsCurrent>,
    /// The broker's own way to its queues. On a Kafka connection, a long poll would block others.
    pub(crate) jobs: Option<Hook<JobsOf>>,
}

/// Signs a caller's address, so that the brokers authorize that instead of the console's.
type SignCaller = Arc<dyn Fn(IpAddr) -> Option<String> + Send + Sync>;

/// Whether a topic has this id and these partitions and leaders in the broker's own metadata.
type IsCurrent = Arc<dyn Fn(&Topic) -> bool + Send + Sync>;

/// A function of the broker.
#[derive(Clone)]
pub(crate) struct Hook<F>(pub(crate) F);

impl<F> fmt::Debug for Hook<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hook")
    }
}

/// Maps a user's name to a number that changes when the password is set or the user is deleted.
#[derive(Clone)]
pub struct PasswordVersions(Arc<dyn Fn(&str) -> u64 + Send + Sync>);

impl PasswordVersions {
    /// `version_of` runs for each request and each chunk of a stream, so it must be quick.
    pub fn new(version_of: impl Fn(&str) -> u64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(version_of))
    }

    pub(crate) fn of(&self, user: &str) -> u64 {
        (self.0)(user)
    }
}

impl fmt::Debug for PasswordVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordVersions")
    }
}

impl Settings {
    /// The settings of a console without a login.
    pub fn new(client: ClientConfig) -> Self {
        Self {
            client,
            mechanisms: Vec::new(),
            anonymous_clients: None,
            proxies: Vec::new(),
            sign_caller: Hook(Arc::new(|_| None)),
            is_current: Hook(Arc::new(|_| false)),
            read_only: false,
            hosts: Vec::new(),
            registry_url: None,
            password_versions: PasswordVersions::new(|_| 0),
            advertised: Vec::new(),
            is_cut_off: Hook(Arc::new(|| false)),
            jobs: None,
            tokens: None,
        }
    }

    /// Enables the routes that send, receive and acknowledge jobs.
    pub fn with_jobs(self, jobs: JobsOf) -> Self {
        Self { jobs: Some(Hook(jobs)), ..self }
    }

    /// Lets slow pages fail early while the broker reaches no majority.
    pub fn with_majority_check(self, is_cut_off: Arc<dyn Fn() -> bool + Send + Sync>) -> Self {
        Self { is_cut_off: Hook(is_cut_off), ..self }
    }

    /// Saves a Metadata request for each read and write of records.
    pub fn with_topic_check(self, is_current: IsCurrent) -> Self {
        Self { is_current: Hook(is_current), ..self }
    }

    /// Makes ACLs with a host apply to the caller's address.
    pub fn with_signed_callers(self, sign_caller: SignCaller) -> Self {
        Self { sign_caller: Hook(sign_caller), ..self }
    }

    /// The signed address of a caller; `None` while no ACL can depend on it.
    pub(crate) fn caller(&self, address: IpAddr) -> Option<Box<str>> {
        (self.sign_caller.0)(address).map(Into::into)
    }

    pub(crate) fn needs_login(&self) -> bool {
        !self.mechanisms.is_empty() || self.tokens.is_some()
    }

    pub(crate) fn provider(&self) -> Option<&Provider> {
        self.tokens.as_ref()?.provider.as_deref()
    }

    pub(crate) fn check_writable(&self) -> Result<(), Problem> {
        match self.read_only {
            true => Err(Problem::new(403, "the console and the API are read-only on this broker")),
            false => Ok(()),
        }
    }
}
