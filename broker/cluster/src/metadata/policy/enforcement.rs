//! The part of the policy that decides about access: whether ACLs are enforced, and what the
//! brokers' listeners require of clients.

use super::{Choice, PolicyKey, Strength, key};
use crate::config::{AclConfig, Config, Protection};
use crate::metadata::record::ConfigScope::AllBrokers;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::security::Change;

pub(super) const ACLS: PolicyKey = key("acl.enabled", "false", Strength::Flag("true"));

// Only the brokers that enforce ACLs by their own configuration declare these two.
pub(super) const ALLOW_WITHOUT_ACLS: PolicyKey = PolicyKey {
    choice: Choice::StrongestDeclared,
    ..key("acl.allow_if_no_acl_found", "false", Strength::Flag("false"))
};
const SUPER_USERS: PolicyKey = PolicyKey {
    choice: Choice::StrongestDeclared,
    ..key("acl.super_users", "", Strength::Common(";"))
};

// While a cluster is being secured, a broker must still be able to restart with its old listeners.
const TLS: PolicyKey = PolicyKey {
    choice: Choice::Unanimous,
    ..key("listeners.tls", "false", Strength::Flag("true"))
};
const AUTHENTICATION: PolicyKey = PolicyKey { setting: "listeners.authentication", ..TLS };

pub(super) static OTHER_KEYS: [PolicyKey; 3] = [SUPER_USERS, TLS, AUTHENTICATION];

pub(super) fn declarations(config: &Config) -> Vec<(PolicyKey, String)> {
    let AclConfig { enabled, super_users, allow_if_no_acl_found } = &config.acl;
    let mut declared = Vec::new();
    if *enabled || config.is_chosen(ACLS.setting) {
        declared.push((ACLS, enabled.to_string()));
    }
    if *enabled {
        declared.push((ALLOW_WITHOUT_ACLS, allow_if_no_acl_found.to_string()));
        declared.push((SUPER_USERS, super_users.join(";")));
    }
    let protection = config.protection();
    if protection != Protection::default() || config.open_ports.is_some() {
        declared.push((TLS, protection.tls.to_string()));
        declared.push((AUTHENTICATION, protection.authentication.to_string()));
    }
    declared
}

/// The records of a backup, and whether they enforce ACLs. Before cluster version 10 a backup did
/// not say so, and ACLs must not be restored without their effect.
#[must_use]
pub fn with_enforcement(mut records: Vec<MetadataRecord>) -> (Vec<MetadataRecord>, bool) {
    let enforced = ACLS.record(AllBrokers, Some("true"));
    let has_acls = records.iter().any(|record| match record {
        MetadataRecord::SecurityChanged { change } => matches!(**change, Change::AclAdded(_)),
        _ => false,
    });
    let is_turned_off = records.contains(&ACLS.record(AllBrokers, Some("false")));
    let is_enforced = records.contains(&enforced) || has_acls && !is_turned_off;
    if is_enforced {
        records.retain(|record| !ACLS.is_set_by(record));
        records.insert(0, enforced);
    }
    (records, is_enforced)
}

impl PolicyKey {
    fn is_set_by(&self, record: &MetadataRecord) -> bool {
        matches!(record, MetadataRecord::ConfigSet { name, .. } if self.is_named(name))
    }

    fn is_true(&self, image: &MetadataImage) -> bool {
        self.in_force(image) == Some("true")
    }
}

/// Enforcement on a broker whose own settings are `own`.
impl MetadataImage {
    #[must_use]
    pub fn enforces_acls(&self, own: &AclConfig) -> bool {
        own.enabled || ACLS.is_true(self)
    }

    #[must_use]
    pub fn allows_without_acls(&self, own: &AclConfig) -> bool {
        match ALLOW_WITHOUT_ACLS.in_force(self) {
            Some(value) => value == "true" && (own.allow_if_no_acl_found || !own.enabled),
            None => own.allow_if_no_acl_found,
        }
    }

    /// A broker that enforces ACLs by its own settings has its own super users, so that an operator
    /// who is locked out needs only one broker. The others have those that all of them name.
    #[must_use]
    pub fn is_super_user(&self, own: &AclConfig, principal: &str) -> bool {
        if own.enabled {
            return own.super_users.iter().any(|user| user == principal);
        }
        let users = SUPER_USERS.in_force(self).unwrap_or_default();
        users.split_terminator(';').any(|user| user == principal)
    }

    /// The settings in force.
    #[must_use]
    pub fn acl_config(&self, own: &AclConfig) -> AclConfig {
        let inherited = SUPER_USERS.in_force(self).unwrap_or_default().split_terminator(';');
        AclConfig {
            enabled: self.enforces_acls(own),
            super_users: match own.enabled {
                true => own.super_users.clone(),
                false => inherited.map(Into::into).collect(),
            },
            allow_if_no_acl_found: self.allows_without_acls(own),
        }
    }

    /// What the strictest listener of every broker has required.
    #[must_use]
    pub fn protection(&self) -> Protection {
        Protection { tls: TLS.is_true(self), authentication: AUTHENTICATION.is_true(self) }
    }
}
