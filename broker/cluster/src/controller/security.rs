//! Changes to users, ACLs and quotas.

use super::ControllerContext;
use crate::controller::request::{AlterSecurity, Outcomes, SecurityItem};
use crate::metadata::error::{AdminError, AdminErrorKind};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::security::{Change, SecurityImage};

/// Changes that one request may make, as in Kafka.
const CHANGES_PER_REQUEST: usize = 10_000;

/// The error message for a change that would exceed `memory.acls`.
pub const ACL_LIMIT_MESSAGE: &str = "ACLs, users and quotas have reached their memory limit. \
    Delete some, use prefixed ACLs, or raise memory.acls on every broker.";

/// Tells of each item what it changes. All look at the image as it was before the request.
pub fn alter_security(
    image: &MetadataImage,
    request: &AlterSecurity,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<Vec<Change>>) {
    let (mut all, mut size) = (Vec::new(), image.security().size());
    let outcomes = request.items.iter().map(|item| {
        let changes = changes_of(image.security(), item)?;
        if all.len() + changes.len() > CHANGES_PER_REQUEST {
            let message = format!("One request can make at most {CHANGES_PER_REQUEST} changes.");
            return Err(AdminError::new(AdminErrorKind::LimitExceeded, message));
        }
        // Removals do not count: two items may remove the same thing.
        let growths = changes.iter().map(|it| image.security().growth(it).max(0).unsigned_abs());
        let growth: u64 = growths.sum();
        if growth > 0 && size + growth > context.acls_limit {
            return Err(AdminError::new(AdminErrorKind::LimitExceeded, ACL_LIMIT_MESSAGE));
        }
        size += growth;
        all.extend(changes.iter().cloned());
        Ok(changes)
    });
    let outcomes = outcomes.collect();
    if (!all.is_empty() || size > 0) && image.security().secret.is_none() {
        all.push(Change::SecretSet(request.new_secret));
    }
    (all.into_iter().map(MetadataRecord::from).collect(), outcomes)
}

fn changes_of(security: &SecurityImage, item: &SecurityItem) -> Result<Vec<Change>, AdminError> {
    match item {
        SecurityItem::RemoveAcls(filter) => {
            let found = security.acls.iter().filter(|acl| filter.matches(acl));
            Ok(found.cloned().map(Change::AclRemoved).collect())
        }
        SecurityItem::Make(changes) => {
            let (known, new): (Vec<_>, _) =
                changes.iter().cloned().partition(|it| security.holds(it));
            let revoked = revoked_keys(security, changes);
            let is_unknown = known.iter().any(|it| matches!(it, Change::CredentialRemoved { .. }));
            if is_unknown && revoked.is_empty() {
                let message = "The user has no such credential.";
                return Err(AdminError::new(AdminErrorKind::UnknownCredential, message));
            }
            Ok([new, revoked].concat())
        }
    }
}

/// Deletes the access keys of the users who have no password after these changes have removed one.
/// Kafka's API has no other way to delete a user, so this includes a user who has only keys.
fn revoked_keys(security: &SecurityImage, changes: &[Change]) -> Vec<Change> {
    let named = Vec::from_iter(changes.iter().filter_map(|change| match change {
        Change::CredentialRemoved { user, .. } => Some(user),
        _ => None,
    }));
    if named.is_empty() || security.access_keys.is_empty() {
        return Vec::new();
    }
    let mut after = security.clone();
    changes.iter().for_each(|change| after.apply(change));
    let is_deleted = |user| named.contains(&user) && !after.users.contains_key(user);
    let keys = security.access_keys.iter().filter(|(_, key)| is_deleted(&key.user));
    keys.map(|(id, _)| Change::AccessKeySet { id: id.clone(), key: None }).collect()
}
