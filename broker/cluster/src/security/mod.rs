//! Users, ACLs and quotas, as part of the cluster metadata.

mod acls;
mod quotas;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub use acls::{Access, AclFilter, Acls, Decision, PatternFilter};
pub use quotas::{Entity, Named, Quota, QuotaKey, Quotas, TokenBucket};
use serde::{Deserialize, Serialize};
use synod_wire::security::{Acl, ScramCredential, ScramMechanism};

/// The target of the events of the audit log.
pub const AUDIT: &str = "audit";

/// The decided users, access rules and quotas. Clones share them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityImage {
    pub acls: Arc<Acls>,
    pub users: Arc<BTreeMap<Arc<str>, Credentials>>,
    pub quotas: Arc<Quotas>,
    /// By their ids.
    pub access_keys: Arc<BTreeMap<Arc<str>, AccessKey>>,
    /// From this all brokers make up the same salt for a user who does not exist.
    pub secret: Option<Secret>,
    /// Estimated memory of the ACLs, users and quotas, in bytes.
    size: u64,
}

/// Memory of one ACL, credential or quota besides its strings, with the maps that only it needs.
const ENTRY_SIZE: usize = 1024;

/// What checks one user's password; never empty.
pub type Credentials = BTreeMap<ScramMechanism, Arc<ScramCredential>>;

/// Signs a user's requests to the SQS API. Verifying a signature needs the secret itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    pub user: Arc<str>,
    pub secret: Secret,
    pub created_ms: i64,
}

impl AccessKey {
    /// The secret as its user has it.
    pub fn secret_text(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.secret.0))
    }
}

/// Random bytes that no log line shows.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub [u8; 16]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// A change says how something is from now on, whatever it was. So a snapshot is made of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    AclAdded(Acl),
    AclRemoved(Acl),
    CredentialSet { user: Arc<str>, credential: Arc<ScramCredential> },
    CredentialRemoved { user: Arc<str>, mechanism: ScramMechanism },
    QuotaSet { entity: Entity, key: QuotaKey, quota: Option<Quota> },
    SecretSet(Secret),
    AccessKeySet { id: Arc<str>, key: Option<AccessKey> },
}

impl SecurityImage {
    pub fn credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&Arc<ScramCredential>> {
        self.users.get(user)?.get(&mechanism)
    }

    /// Whether it is so already.
    pub fn holds(&self, change: &Change) -> bool {
        match change {
            Change::AclAdded(acl) => self.acls.contains(acl),
            Change::AclRemoved(acl) => !self.acls.contains(acl),
            Change::CredentialSet { user, credential } => {
                self.credential(user, credential.mechanism) == Some(credential)
            }
            Change::CredentialRemoved { user, mechanism } => {
                self.credential(user, *mechanism).is_none()
            }
            Change::QuotaSet { entity, key, quota } => self.quotas.of(entity, *key) == *quota,
            Change::SecretSet(secret) => self.secret == Some(*secret),
            Change::AccessKeySet { id, key } => self.access_keys.get(id) == key.as_ref(),
        }
    }

    /// Estimated memory in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// By how many bytes a change would grow [`SecurityImage::size`].
    pub fn growth(&self, change: &Change) -> i64 {
        let entry = |strings: usize| (ENTRY_SIZE + strings) as i64;
        let of_credential = |user: &str, it: Option<&Arc<ScramCredential>>| {
            it.map_or(0, |it| entry(user.len() + it.salt.len()))
        };
        match change {
            Change::AclAdded(acl) | Change::AclRemoved(acl) => {
                let count = i64::from(matches!(change, Change::AclAdded(_)));
                let size = entry(2 * (acl.name.len() + acl.principal.len()) + acl.host.len());
                (count - i64::from(self.acls.contains(acl))) * size
            }
            Change::CredentialSet { user, credential } => {
                let old = self.credential(user, credential.mechanism);
                of_credential(user, Some(credential)) - of_credential(user, old)
            }
            Change::CredentialRemoved { user, mechanism } => {
                -of_credential(user, self.credential(user, *mechanism))
            }
            Change::QuotaSet { entity, key, quota } => {
                let names = entity.parts().map(|(_, named)| match named {
                    Named::Name(name) => name.len(),
                    Named::Default => 0,
                });
                let old = self.quotas.of(entity, *key);
                (i64::from(quota.is_some()) - i64::from(old.is_some())) * entry(names.sum())
            }
            Change::SecretSet(_) => 0,
            Change::AccessKeySet { id, key } => {
                let size = |it: Option<&AccessKey>| it.map_or(0, |it| entry(it.user.len()));
                size(key.as_ref()) - size(self.access_keys.get(id))
            }
        }
    }

    pub fn apply(&mut self, change: &Change) {
        if self.holds(change) {
            return;
        }
        self.size = self.size.saturating_add_signed(self.growth(change));
        match change {
            Change::AclAdded(acl) => Arc::make_mut(&mut self.acls).add(acl),
            Change::AclRemoved(acl) => Arc::make_mut(&mut self.acls).remove(acl),
            Change::CredentialSet { user, credential } => {
                let known = Arc::make_mut(&mut self.users).entry(user.clone()).or_default();
                known.insert(credential.mechanism, credential.clone());
            }
            Change::CredentialRemoved { user, mechanism } => {
                let users = Arc::make_mut(&mut self.users);
                let known = users.entry(user.clone()).or_default();
                known.remove(mechanism);
                if known.is_empty() {
                    users.remove(user);
                }
            }
            Change::QuotaSet { entity, key, quota } => {
                Arc::make_mut(&mut self.quotas).set(entity, *key, *quota);
            }
            Change::SecretSet(secret) => self.secret = Some(*secret),
            Change::AccessKeySet { id, key } => {
                let keys = Arc::make_mut(&mut self.access_keys);
                keys.remove(id);
                keys.extend(key.clone().map(|key| (id.clone(), key)));
            }
        }
    }

    /// The changes that lead from nothing to this.
    pub fn changes(&self) -> Vec<Change> {
        let acls = self.acls.iter().cloned().map(Change::AclAdded);
        let users = self.users.iter().flat_map(|(user, credentials)| {
            let credentials = credentials.values().cloned();
            credentials.map(|credential| Change::CredentialSet { user: user.clone(), credential })
        });
        let quotas = self.quotas.iter().flat_map(|(entity, quotas)| {
            quotas.iter().map(|(&key, &quota)| Change::QuotaSet {
                entity: entity.clone(),
                key,
                quota: Some(quota),
            })
        });
        let keys = self.access_keys.iter();
        let keys =
            keys.map(|(id, key)| Change::AccessKeySet { id: id.clone(), key: Some(key.clone()) });
        let secret = self.secret.map(Change::SecretSet);
        acls.chain(users).chain(quotas).chain(keys).chain(secret).collect()
    }
}

/// For the audit log: without keys, salts and secrets.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::AclAdded(acl) => write!(f, "ACL added: {acl}"),
            Change::AclRemoved(acl) => write!(f, "ACL removed: {acl}"),
            Change::CredentialSet { user, credential } => {
                write!(f, "{} password set: {user}", credential.mechanism)
            }
            Change::CredentialRemoved { user, mechanism } => {
                write!(f, "{mechanism} password removed: {user}")
            }
            Change::QuotaSet { entity, key, quota: Some(quota) } => {
                write!(f, "quota {} set to {}: {entity}", key.name(), quota.value())
            }
            Change::QuotaSet { entity, key, quota: None } => {
                write!(f, "quota {} removed: {entity}", key.name())
            }
            Change::SecretSet(_) => f.write_str("secret set"),
            Change::AccessKeySet { id, key: Some(key) } => {
                write!(f, "access key {id} created: {}", key.user)
            }
            Change::AccessKeySet { id, key: None } => write!(f, "access key {id} deleted"),
        }
    }
}
