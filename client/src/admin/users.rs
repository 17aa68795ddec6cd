//! SCRAM user administration.

use std::collections::BTreeMap;

use synod_wire::ErrorCode;
use synod_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest as AlterRequest, ScramCredentialDeletion,
    ScramCredentialUpsertion,
};
use synod_wire::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use synod_wire::security::ScramMechanism;

use super::{Admin, answered};
use crate::Error;
use crate::security::{random, scram};

/// A user that has a password.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// admin.set_password("alice", "sesame", 4096).await?;
/// for user in admin.users().await? {
///     println!("{:?} logs in by {:?}", user.name, user.iterations.keys());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// Its name, without `User:`.
    pub name: String,
    /// The iteration count of each of its SCRAM mechanisms.
    pub iterations: BTreeMap<ScramMechanism, i32>,
}

impl Admin {
    /// All users, by name.
    ///
    /// # Errors
    /// [`Error::Broker`] when this client may not describe the cluster.
    pub async fn users(&self) -> Result<Vec<User>, Error> {
        // Null also means all users, but Kafka sends no response when it denies such a request.
        let request = DescribeUserScramCredentialsRequest { users: Some(Vec::new()) };
        let asked = self.ask(&request, |it| answered("users", it.error_code, &it.error_message));
        let mut users = Vec::new();
        for found in asked.await?.results {
            answered("users", found.error_code, &found.error_message)?;
            let known = found.credential_infos.iter().filter_map(|credential| {
                Some((ScramMechanism::from_code(credential.mechanism)?, credential.iterations))
            });
            users.push(User { name: found.user.to_string(), iterations: known.collect() });
        }
        users.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(users)
    }

    /// Creates a user, or replaces its password, for every SCRAM mechanism. Brokers accept 4096 to
    /// 16384 iterations. The salted password in the request is enough to authenticate, so use TLS.
    ///
    /// # Errors
    /// [`Error::Broker`] if the change is rejected. Brokers change one mechanism at a time, so
    /// after any error the old password may still be valid for a mechanism.
    pub async fn set_password(
        &self,
        user: &str,
        password: &str,
        iterations: u16,
    ) -> Result<(), Error> {
        for mechanism in ScramMechanism::ALL {
            let salt = random()?;
            let salted = scram::salted(mechanism, password.as_bytes(), &salt, iterations.into());
            let upsertions = vec![ScramCredentialUpsertion {
                name: user.into(),
                mechanism: mechanism.code(),
                iterations: iterations.into(),
                salt: salt.to_vec().into(),
                salted_password: salted.into(),
            }];
            self.alter_user(user, &AlterRequest { upsertions, deletions: Vec::new() }).await?;
        }
        Ok(())
    }

    /// Removes a user's passwords and access keys. Its ACLs and quotas are kept.
    ///
    /// # Errors
    /// [`Error::Broker`], with `RESOURCE_NOT_FOUND` when there is no such user.
    pub async fn delete_user(&self, user: &str) -> Result<(), Error> {
        let unknown = ErrorCode::RESOURCE_NOT_FOUND;
        let mut result = Err(Error::broker(unknown, format!("user {user}"), Some("no such user")));
        for mechanism in ScramMechanism::ALL.map(ScramMechanism::code) {
            let deletions = vec![ScramCredentialDeletion { name: user.into(), mechanism }];
            match self.alter_user(user, &AlterRequest { deletions, upsertions: Vec::new() }).await {
                Ok(()) => result = Ok(()),
                Err(error) if error.code() == Some(unknown) => {}
                Err(error) => return Err(error),
            }
        }
        result
    }

    async fn alter_user(&self, user: &str, request: &AlterRequest) -> Result<(), Error> {
        let context = format!("user {user}");
        let changed = self.change(request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| answered(&context, it.error_code, &it.error_message))
        });
        changed.await.map(drop)
    }
}
