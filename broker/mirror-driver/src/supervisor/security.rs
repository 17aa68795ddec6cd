//! ACLs and quotas. A mirror removes only those that it has set.

use std::collections::BTreeSet;
use std::net::IpAddr;

use synod_client::Error;
use synod_client::admin::{ConfigResource, QuotaEntity};
use synod_cluster::controller::mirrors::{MirrorRequest, fingerprint};
use synod_cluster::controller::request::{AlterSecurity, SecurityItem};
use synod_cluster::security::{AUDIT, Change, Entity, Named, Quota, QuotaKey, Secret};
use synod_cluster::text::shown;
use synod_mirror::Fault;
use synod_server::random_id;
use synod_wire::ErrorCode;
use synod_wire::mirror::{MirrorSettings, MirrorState, SourceQuery};
use synod_wire::security::{Acl, Operation, Permission};

use super::{Notes, Scan};
use crate::host::Host;
use crate::link::Link;

/// Most changes in one request to the controller.
const CHANGE_COUNT: usize = 1000;

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

const LOOP: &str = "the source copies them from this cluster too, so a removed one could come back";

const NOT_ENFORCED: &str = "the source enforces them, but this cluster does not; set acl.enabled on \
    its brokers, or pass --skip-acls";

/// Rejects a new mirror whose records every client could read here, but not at the source.
pub(crate) async fn check_enforcement(host: &Host, link: &Link) -> Result<(), Fault> {
    if link.settings.skip_acls || host.image().enforces_acls(host.acl_config()) {
        return Ok(());
    }
    let is_enforced = match link.admin().await?.acls().await {
        Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => Ok(true),
        acls => optional(acls).map(|acls| acls.is_some()),
    };
    match is_enforced {
        Ok(false) => Ok(()),
        Ok(true) => Err(Fault::lasting(format!("ACLs: {NOT_ENFORCED}"))),
        Err(reason) => Err(Fault::passing(format!("ACLs: {reason}"))),
    }
}

/// The source's ACLs and quotas, as changes. `None` for a kind that is not to be copied.
pub(super) struct Source {
    pub(super) acls: Option<Vec<Change>>,
    pub(super) quotas: Option<Vec<Change>>,
}

pub(super) async fn read(scan: &Scan<'_>, notes: &mut Notes) -> Result<Source, Fault> {
    let acls = read_acls(scan, notes).await?;
    let quotas = read_quotas(scan, notes).await?;
    Ok(Source { acls, quotas })
}

/// Whether the source copies the same kind from this cluster.
fn is_looped(scan: &Scan<'_>, is_skipped: fn(&MirrorSettings) -> bool) -> bool {
    let mut copying = scan.reverse.iter().filter(|mirror| mirror.state != MirrorState::Promoted);
    copying.any(|mirror| !is_skipped(&mirror.settings))
}

async fn read_acls(scan: &Scan<'_>, notes: &mut Notes) -> Result<Option<Vec<Change>>, Fault> {
    let admin = scan.link.admin().await?;
    let found = if scan.mirror.settings.skip_acls {
        Ok(None)
    } else if is_looped(scan, |settings| settings.skip_acls) {
        Err(LOOP.to_owned())
    } else {
        optional(admin.acls().await)
    };
    match found {
        Ok(Some(_)) if !scan.image.enforces_acls(scan.host.acl_config()) => {
            notes.problem("ACLs", NOT_ENFORCED);
            Ok(None)
        }
        Ok(Some(all)) => {
            compare_enforcement(scan, notes).await?;
            Ok(Some(all.into_iter().filter_map(|found| acl(found, notes)).collect()))
        }
        Ok(None) => Ok(None),
        Err(reason) => {
            notes.problem("ACLs", reason + "; fix that, or pass --skip-acls");
            Ok(None)
        }
    }
}

async fn read_quotas(scan: &Scan<'_>, notes: &mut Notes) -> Result<Option<Vec<Change>>, Fault> {
    let admin = scan.link.admin().await?;
    let found = if scan.mirror.settings.skip_quotas {
        Ok(None)
    } else if is_looped(scan, |settings| settings.skip_quotas) {
        Err(LOOP.to_owned())
    } else {
        optional(admin.quotas().await)
    };
    let all = match found {
        Ok(Some(all)) => all,
        Ok(None) => return Ok(None),
        Err(reason) => {
            notes.problem("quotas", reason + "; fix that, or pass --skip-quotas");
            return Ok(None);
        }
    };
    let mut changes = Vec::new();
    for (entity, values) in &all {
        for (key, value) in values {
            match quota(entity, key, *value) {
                Some(change) => changes.push(change),
                None => {
                    let subject = format!("quota {} of {entity}", shown(key));
                    notes.warn(subject, "Synod has no such quota");
                }
            }
        }
    }
    Ok(Some(changes))
}

/// For a source that enforces ACLs, warns if the same ACLs allow something else here.
async fn compare_enforcement(scan: &Scan<'_>, notes: &mut Notes) -> Result<(), Fault> {
    let here = scan.image.allows_without_acls(scan.host.acl_config());
    let mut allows = scan.link.query(&SourceQuery::AllowsWithoutAcl).await?;
    if let (None, Some(broker)) = (allows, scan.source.brokers().next()) {
        let settings =
            scan.link.admin().await?.describe_config(&ConfigResource::Broker(broker.id)).await;
        // Kafka lists the setting only if it is set, and may hide its value.
        allows = settings.ok().and_then(|all| {
            match all.iter().find(|setting| setting.name == ALLOW_EVERYONE) {
                Some(setting) => {
                    setting.value.as_ref().map(|value| value.eq_ignore_ascii_case("true"))
                }
                None => Some(false),
            }
        });
    }
    if allows != Some(here) {
        let there = allows.map_or("hidden".into(), |allows| allows.to_string());
        notes.warn("ACLs", format!("{ALLOW_EVERYONE} is {there} at the source, and {here} here"));
    }
    Ok(())
}

/// `None` if the source has no such thing.
fn optional<T>(outcome: Result<T, Error>) -> Result<Option<T>, String> {
    match outcome {
        Err(
            Error::Unsupported { .. } | Error::Broker { code: ErrorCode::SECURITY_DISABLED, .. },
        ) => Ok(None),
        outcome => outcome.map(Some).map_err(|error| format!("cannot read them: {error}")),
    }
}

fn acl(acl: Acl, notes: &mut Notes) -> Option<Change> {
    if acl.host != "*" && acl.host.parse::<IpAddr>().is_err() {
        notes.problem(
            format!("ACL {acl}"),
            "its host is not an IP address; replace it at the source",
        );
        return None;
    }
    let denies_writes = acl.permission == Permission::Deny && acl.operation == Operation::Write;
    if denies_writes && &*acl.principal == "User:*" {
        let reason =
            "it is copied, so it will stop producers here too; remove it after the promotion";
        notes.warn(format!("ACL {acl}"), reason);
    }
    Some(Change::AclAdded(acl))
}

fn quota(source: &QuotaEntity, key: &str, value: f64) -> Option<Change> {
    let mut entity = Entity::default();
    for (kind, name) in source.parts() {
        *entity.part_mut(kind)? = Some(match name {
            None => Named::Default,
            Some(name) if kind == "ip" => {
                Named::Name(name.parse::<IpAddr>().ok()?.to_canonical().to_string().into())
            }
            Some(name) => Named::Name(name.into()),
        });
    }
    let key = QuotaKey::ALL.into_iter().find(|known| known.name() == key)?;
    Some(Change::QuotaSet { entity, key, quota: Some(Quota::new(value)?) })
}

pub(super) async fn copy(scan: &Scan<'_>, notes: &mut Notes) -> Result<(), Fault> {
    let Source { acls, quotas } = read(scan, notes).await?;
    let local = scan.image.security();
    let wanted = acls.iter().chain(&quotas).flatten();
    let kept: BTreeSet<u64> = wanted.clone().map(fingerprint).collect();
    let removals = local.changes().into_iter().filter_map(|change| match change {
        Change::AclAdded(acl) if acls.is_some() => Some(Change::AclRemoved(acl)),
        Change::QuotaSet { entity, key, .. } if quotas.is_some() => {
            Some(Change::QuotaSet { entity, key, quota: None })
        }
        _ => None,
    });
    let removals = removals.filter(|change| {
        let fingerprint = fingerprint(change);
        scan.mirror.copied.contains(&fingerprint) && !kept.contains(&fingerprint)
    });
    let mut changes: Vec<_> =
        wanted.filter(|change| !local.holds(change)).cloned().chain(removals).collect();
    if changes.is_empty() {
        return Ok(());
    }
    // A rule that allows must not be in force before one that denies.
    changes.sort_by_key(
        |change| !matches!(change, Change::AclAdded(acl) if acl.permission == Permission::Deny),
    );
    scan.link.describe(&[]).await?;
    for changes in changes.chunks(CHANGE_COUNT) {
        let new_secret = Secret(random_id().map_err(Fault::passing)?);
        let request =
            AlterSecurity { items: vec![SecurityItem::Make(changes.to_vec())], new_secret };
        if let Err(error) =
            scan.host.change(MirrorRequest::CopySecurity(scan.mirror.id, request)).await
        {
            notes.problem("ACLs and quotas", error.message);
            break;
        }
        for change in changes.iter().map(Change::to_string) {
            tracing::info!(target: AUDIT, mirror = scan.mirror.name, change, "changed");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_without_security_has_nothing_to_copy_but_a_rejected_request_is_a_problem() {
        let failed = |code| {
            optional::<()>(Err(Error::Broker { code, context: "".into(), message: "".into() }))
        };
        assert_eq!(failed(ErrorCode::SECURITY_DISABLED), Ok(None));
        assert!(failed(ErrorCode::CLUSTER_AUTHORIZATION_FAILED).is_err());
    }
}
