//! SASL mechanisms and credentials.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use synod_security::encoding::text_of_file;
use synod_wire::security::{Mechanism, ScramMechanism};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::scram;
use crate::Error;

/// A SASL mechanism with its credentials. Cheap to clone; `Debug` shows no secret. If a broker
/// limits the session lifetime, the client re-authenticates automatically on the same connection.
///
/// ```
/// use synod_client::security::{Sasl, ScramMechanism};
/// let sasl = Sasl::scram(ScramMechanism::Sha512, "alice", "sesame");
/// assert!(!format!("{sasl:?}").contains("sesame"));
/// ```
#[derive(Clone)]
pub struct Sasl(pub(crate) Arc<Method>);

pub(crate) enum Method {
    Plain(Account),
    Scram(ScramMechanism, Account),
    Token(Box<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>),
}

pub(crate) struct Account {
    pub(crate) user: String,
    pub(crate) password: String,
    /// Caches the salted password: hashing is slow by design, and all brokers use the same salt.
    last: Mutex<Salted>,
}

#[derive(Default)]
struct Salted {
    salt: Vec<u8>,
    iterations: u32,
    password: Vec<u8>,
}

impl Sasl {
    /// Authenticates with PLAIN, which sends the password in clear text: use it with TLS.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Arc::new(Method::Plain(Account::new(user.into(), password.into()))))
    }

    /// Authenticates with SCRAM. The password is not sent, and the broker must prove that it has
    /// the user's credential.
    pub fn scram(
        mechanism: ScramMechanism,
        user: impl Into<String>,
        password: impl Into<String>,
    ) -> Self {
        Self(Arc::new(Method::Scram(mechanism, Account::new(user.into(), password.into()))))
    }

    /// Authenticates with OAUTHBEARER, using the token that `source` returns. It is called for
    /// every authentication, so it should cache valid tokens. Its errors are retriable.
    ///
    /// ```
    /// let sasl = synod_client::security::Sasl::token(|| async { std::env::var("TOKEN") });
    /// ```
    pub fn token<F, E>(source: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display + 'static,
    {
        let source = move || source().map_err(|error| error.to_string()).boxed();
        Self(Arc::new(Method::Token(Box::new(source))))
    }

    /// Authenticates with OAUTHBEARER, reading the token from this file each time.
    pub fn token_file(path: impl Into<PathBuf>) -> Self {
        let path: Arc<Path> = path.into().into();
        Self::token(move || {
            let (path, name) = (path.clone(), path.display().to_string());
            async { spawn_blocking(|| text_of_file(&std::fs::read(path)?)).await? }
                .map_err(move |error| format!("{name}: {error}"))
        })
    }

    /// The configured SASL mechanism.
    pub fn mechanism(&self) -> Mechanism {
        match *self.0 {
            Method::Plain(_) => Mechanism::Plain,
            Method::Scram(mechanism, _) => Mechanism::Scram(mechanism),
            Method::Token(_) => Mechanism::OAuthBearer,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let is_bad = |text: &str| text.is_empty() || text.contains('\0');
        if self.account().is_some_and(|it| is_bad(&it.user) || is_bad(&it.password)) {
            return Err(Error::config("the user and password must not be empty or contain NUL"));
        }
        Ok(())
    }

    /// The user name and the password, unless the mechanism uses a token.
    pub fn user_and_password(&self) -> Option<(&str, &str)> {
        self.account().map(|it| (&*it.user, &*it.password))
    }

    fn account(&self) -> Option<&Account> {
        match &*self.0 {
            Method::Plain(account) | Method::Scram(_, account) => Some(account),
            Method::Token(_) => None,
        }
    }
}

impl fmt::Debug for Sasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sasl")
            .field("mechanism", &self.mechanism())
            .field("user", &self.account().map(|account| &account.user))
            .finish_non_exhaustive()
    }
}

impl Account {
    fn new(user: String, password: String) -> Self {
        Self { user, password, last: Mutex::default() }
    }

    /// Returns the salted password, and computes it on a blocking thread if it is not cached.
    pub(crate) async fn salted(
        &self,
        mechanism: ScramMechanism,
        salt: Vec<u8>,
        iterations: u32,
    ) -> Result<Vec<u8>, Error> {
        let mut last = self.last.lock().await;
        if last.salt != salt || last.iterations != iterations {
            let password = self.password.clone();
            let hashing = spawn_blocking(move || {
                let password = scram::salted(mechanism, password.as_bytes(), &salt, iterations);
                Salted { salt, iterations, password }
            });
            *last = hashing.await.map_err(|_| Error::Closed)?;
        }
        Ok(last.password.clone())
    }
}
