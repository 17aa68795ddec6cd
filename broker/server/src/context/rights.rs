//! Authorizes requests. Each decision is written to the audit log.

use std::sync::{Arc, PoisonError};

use synod_cluster::config::LogLevel;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::security::{Access, Decision};
use synod_cluster::text::shown;
use synod_wire::ErrorCode;
use synod_wire::jobs::JobError;
use synod_wire::security::{CLUSTER_NAME, Operation, ResourceType};

use super::Context;
use crate::security::audit::{AUDIT, field};

/// An API's column in the table: what a client has to be allowed, for each kind of resource that
/// its requests name. A kind that is missing is refused.
pub(crate) type Rights = &'static [(Operation, ResourceType)];

/// What follows from a denial.
#[derive(Clone, Copy, PartialEq)]
enum Stake {
    /// The client is refused what it has asked for.
    Refusal,
    /// It is not shown something, or has another way.
    Sight,
}

/// Grants that a connection remembers, and the longest name in one.
const GRANTS: usize = 16;
const GRANTED_NAME_SIZE: usize = 255;

/// What a connection was allowed under the metadata up to `end`. Most ask for the same few things
/// over and over, and the rules are seldom in the processor's cache.
#[derive(Debug, Default)]
pub(super) struct Grants {
    end: u64,
    all: Vec<(Operation, ResourceType, Box<str>)>,
}

impl Grants {
    fn allow(
        &mut self,
        end: u64,
        (operation, kind, name): (Operation, ResourceType, &str),
        judge: impl FnOnce() -> bool,
    ) -> bool {
        if std::mem::replace(&mut self.end, end) != end {
            self.all.clear();
        }
        if self.all.iter().any(|it| (it.0, it.1, &*it.2) == (operation, kind, name)) {
            return true;
        }
        let is_allowed = judge();
        if is_allowed && self.all.len() < GRANTS && name.len() <= GRANTED_NAME_SIZE {
            self.all.push((operation, kind, name.into()));
        }
        is_allowed
    }
}

impl Context {
    /// Sets the user's `Group:` principals. Each re-authentication may change them.
    pub(crate) fn set_groups(&self, groups: Vec<String>) {
        self.connection.groups.store(groups.into());
        self.connection.grants.lock().unwrap_or_else(PoisonError::into_inner).all.clear();
    }

    /// Whether this broker enforces ACLs, by its own settings or by the cluster's.
    pub(crate) fn enforces_acls(&self) -> bool {
        self.broker().image_reader().look(|image| image.enforces_acls(&self.config().acl))
    }

    /// Whether access rules bind this client.
    pub(crate) fn is_checked(&self) -> bool {
        self.enforces_acls() && self.connection.client.listener.is_some()
    }

    /// Checks that the client may do to a resource what the request's API does.
    pub(crate) fn check(&self, kind: ResourceType, name: &str) -> Result<(), ErrorCode> {
        self.decide(self.needed(kind), kind, Some(name), Stake::Refusal)?;
        self.injected_error(kind, name)
    }

    pub(crate) fn check_cluster(&self) -> Result<(), ErrorCode> {
        self.check(ResourceType::Cluster, CLUSTER_NAME)
    }

    /// As [`Context::check`], for any one resource of a kind.
    pub(crate) fn check_any(&self, kind: ResourceType) -> Result<(), ErrorCode> {
        self.decide(self.needed(kind), kind, None, Stake::Refusal)
    }

    /// As [`Context::check`], where a denial is no refusal: for what is left out of a list.
    pub(crate) fn may(&self, kind: ResourceType, name: &str) -> bool {
        self.decide(self.needed(kind), kind, Some(name), Stake::Sight).is_ok()
    }

    pub(crate) fn may_cluster(&self) -> bool {
        self.may(ResourceType::Cluster, CLUSTER_NAME)
    }

    /// As [`Context::may`], for an operation other than the API's own.
    pub(crate) fn may_also(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.decide(Some(operation), kind, Some(name), Stake::Sight).is_ok()
    }

    /// Whether a report about the whole cluster may name this topic.
    pub(crate) fn may_describe(&self, topic: &str) -> bool {
        self.may_also(Operation::Describe, ResourceType::Topic, topic)
    }

    /// For a part of the request that does the work of another API.
    pub(crate) fn with_rights(&self, rights: Rights) -> Context {
        Context { rights, ..self.clone() }
    }

    /// Names the permission that was last denied on this connection, once.
    pub(crate) fn take_denial(&self) -> Option<Arc<String>> {
        self.connection.denial.load().as_ref()?;
        self.connection.denial.swap(None)
    }

    /// The error for a check that has just failed with this code.
    pub(crate) fn denied(&self, code: ErrorCode) -> JobError {
        let text = self.take_denial().map_or_else(|| code.message().into(), Arc::unwrap_or_clone);
        JobError::Denied(code, text)
    }

    /// Says that the client lacks a permission. The broker may have looked the name up, so it is
    /// shown only to a client that may describe the resource.
    pub(crate) fn lacks(
        &self,
        operation: Operation,
        kind: ResourceType,
        name: Option<&str>,
    ) -> String {
        let is_shown = |name: &&str| {
            kind != ResourceType::Cluster && self.may_also(Operation::Describe, kind, name)
        };
        let kind = kind.name().to_lowercase().replace('_', " ");
        let resource = match name.filter(is_shown) {
            Some(name) => format!("{kind} {}", shown(name)),
            None => format!("the {kind}"),
        };
        format!("{} lacks the permission {operation:?} on {resource}", shown(self.principal()))
    }

    fn needed(&self, kind: ResourceType) -> Option<Operation> {
        self.rights.iter().find(|right| right.1 == kind).map(|right| right.0)
    }

    fn decide(
        &self,
        operation: Option<Operation>,
        resource_type: ResourceType,
        name: Option<&str>,
        stake: Stake,
    ) -> Result<(), ErrorCode> {
        let judge = |image: &MetadataImage, operation| {
            let (principal, host) = (self.principal(), self.peer().ip());
            let groups = &self.connection.groups.load();
            self.judge(
                image,
                &Access { principal, groups, host, operation, resource_type },
                name,
                stake,
            )
        };
        let is_allowed = |operation| {
            let is_unlogged = stake == Stake::Refusal
                && !matches!(self.config().audit.level, LogLevel::Debug | LogLevel::Trace);
            self.broker().image_reader().look(|image| match name.filter(|_| is_unlogged) {
                None => judge(image, operation),
                Some(name) => {
                    let grants = self.connection.grants.lock();
                    let mut grants = grants.unwrap_or_else(PoisonError::into_inner);
                    grants.allow(image.end(), (operation, resource_type, name), || {
                        judge(image, operation)
                    })
                }
            })
        };
        if !self.is_checked() || operation.is_some_and(is_allowed) {
            return Ok(());
        }
        if let (Stake::Refusal, Some(operation)) = (stake, operation) {
            self.connection.denial.store(Some(self.lacks(operation, resource_type, name).into()));
        }
        match resource_type {
            ResourceType::Topic => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            ResourceType::Group => Err(ErrorCode::GROUP_AUTHORIZATION_FAILED),
            ResourceType::TransactionalId => Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
            _ => Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        }
    }

    fn judge(
        &self,
        image: &MetadataImage,
        access: &Access<'_>,
        name: Option<&str>,
        stake: Stake,
    ) -> bool {
        let (config, acls) = (&self.config().acl, &image.security().acls);
        let decision = match name {
            _ if access.principals().any(|own| image.is_super_user(config, own)) => None,
            Some(name) => Some(image.decide_access(access, name)),
            None => Some(acls.decide_any(access)),
        };
        let is_allowed = decision.is_none_or(|it| it.allows(image.allows_without_acls(config)));
        let rule = || match decision {
            None => "super user".to_owned(),
            Some(Decision::Rule(acl)) => acl.to_string(),
            Some(Decision::NotAllowed) => "no ACL allows it".to_owned(),
            Some(Decision::NoRules) => "the resource has no ACLs".to_owned(),
        };
        macro_rules! audit {
            ($level:ident) => {
                tracing::$level!(
                    target: AUDIT,
                    principal = field(access.principal),
                    host = %access.host,
                    api = self.api.name(),
                    operation = access.operation.name(),
                    resource_type = access.resource_type.name(),
                    resource = name.map(field),
                    rule = field(&rule()),
                    groups = access
                        .has_unknown_groups()
                        .then_some("unknown: the token lacks oauth.groups_claim"),
                    "{}", if is_allowed { "allowed" } else { "denied" }
                )
            };
        }
        match (stake, is_allowed) {
            (Stake::Sight, _) => audit!(trace),
            (Stake::Refusal, true) => audit!(debug),
            (Stake::Refusal, false) => {
                self.broker().metrics().security.denials.add(1);
                audit!(info);
            }
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_is_cached_per_operation_and_resource_until_the_metadata_changes() {
        let mut grants = Grants::default();
        let (read, topic) = (Operation::Read, ResourceType::Topic);
        assert!(grants.allow(1, (read, topic, "a"), || true));
        assert!(grants.allow(1, (read, topic, "a"), || false));
        for other in
            [(read, topic, "b"), (Operation::Write, topic, "a"), (read, ResourceType::Group, "a")]
                .repeat(2)
        {
            assert!(!grants.allow(1, other, || false), "{other:?}");
        }
        assert!(!grants.allow(2, (read, topic, "a"), || false));
    }
}
