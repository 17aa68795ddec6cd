//! DescribeClientQuotas (48) and AlterClientQuotas (49).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use synod_cluster::controller::request::SecurityItem;
use synod_cluster::security::{Change, Entity, Named, Quota, QuotaKey};
use synod_cluster::text::shown;
use synod_wire::messages::alter_client_quotas::{
    self, AlterClientQuotasRequest, AlterClientQuotasResponse, EntryResult, OpData,
};
use synod_wire::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::alter_security;
use super::alter_security::{Refusal, check_cluster, checked_name, invalid};
use crate::api::once::each_once;
use crate::context::Context;

/// How a component matches.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) async fn describe(
    context: &Context,
    _: &RequestHeader,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let found = check_cluster(context).and_then(|()| find(context, &request));
    let (error_code, error_message) = found.as_ref().err().cloned().unwrap_or_default();
    DescribeClientQuotasResponse {
        error_code,
        error_message,
        entries: found.ok(),
        ..Default::default()
    }
}

fn find(
    context: &Context,
    request: &DescribeClientQuotasRequest,
) -> Result<Vec<EntryData>, Refusal> {
    let DescribeClientQuotasRequest { components, strict } = request;
    let is_valid = |it: &ComponentData| {
        matches!((it.match_type, &it.match_name), (EXACT, Some(_)) | (DEFAULT | ANY, None))
    };
    if !components.iter().all(is_valid) {
        return Err(invalid(
            "A filter needs a name if its match type is exact, and must not have one otherwise.",
        ));
    }
    let mut kinds = components.iter().map(|it| &it.entity_type).filter(|it| !it.is_empty());
    if let Some(kind) = kinds.find(|kind| Entity::default().part_mut(kind).is_none()) {
        let text = format!("Unknown entity type {}; expected user, client-id or ip.", shown(kind));
        return Err((ErrorCode::UNSUPPORTED_VERSION, Some(text.into())));
    }
    let wanted = entity_of(components.iter().map(|it| (&it.entity_type, &it.match_name)))?;
    let is_any =
        |kind| components.iter().any(|it| &*it.entity_type == kind && it.match_type == ANY);
    let fits = |entity: &Entity| {
        let has = |(kind, named)| {
            entity.parts().any(|it| it.0 == kind && (it.1 == named || is_any(kind)))
        };
        wanted.parts().all(has) && (!strict || entity.parts().count() == components.len())
    };
    let image = context.image();
    let found = image.security().quotas.iter().filter(|(entity, _)| fits(entity));
    let entries = found.map(|(entity, quotas)| {
        let parts = entity.parts().map(|(kind, named)| EntityData {
            entity_type: kind.into(),
            entity_name: if let Named::Name(name) = named {
                Some(Str::from(&**name))
            } else {
                None
            },
        });
        let values =
            quotas.iter().map(|(key, it)| ValueData { key: key.name().into(), value: it.value() });
        EntryData { entity: parts.collect(), values: values.collect() }
    });
    Ok(entries.collect())
}

pub(crate) async fn alter(
    context: &Context,
    _: &RequestHeader,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let allowed = check_cluster(context);
    let mut counts = BTreeMap::<_, usize>::new();
    for entry in &request.entries {
        *counts.entry(names_of(entry)).or_default() += 1;
    }
    let entries = each_once(request.entries, names_of);
    let items = entries.iter().map(|entry| {
        let changes = allowed.clone().and_then(|()| changes_of(entry))?;
        if counts.get(&names_of(entry)) != Some(&1) {
            return Err(invalid("The entity is listed more than once."));
        }
        Ok(SecurityItem::Make(if request.validate_only { Vec::new() } else { changes }))
    });
    let outcomes = alter_security::alter(context, items.collect()).await;
    let entries = entries.into_iter().zip(outcomes).map(|(entry, outcome)| {
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        EntryResult { error_code, error_message, entity: entry.entity }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}

/// An entity as it was asked for, in whatever order.
fn names_of(entry: &alter_client_quotas::EntryData) -> BTreeSet<(Str, Option<Str>)> {
    entry.entity.iter().map(|it| (it.entity_type.clone(), it.entity_name.clone())).collect()
}

fn changes_of(entry: &alter_client_quotas::EntryData) -> Result<Vec<Change>, Refusal> {
    let entity = entity_of(entry.entity.iter().map(|it| (&it.entity_type, &it.entity_name)))?;
    if entity == Entity::default() {
        return Err(invalid("A quota entity needs a user, a client-id or an ip."));
    }
    let mut quotas = BTreeMap::new();
    // What there cannot be is removed already.
    let is_known = |name: &str| keys_of(&entity).any(|key| key.name() == name);
    for operation in entry.ops.iter().filter(|it| !it.remove || is_known(&it.key)) {
        let (key, quota) = quota_of(&entity, operation)?;
        if quotas.insert(key, quota).is_some() {
            return Err(invalid(format!("{} is listed more than once.", key.name())));
        }
    }
    let change = |(key, quota)| Change::QuotaSet { entity: entity.clone(), key, quota };
    Ok(quotas.into_iter().map(change).collect())
}

fn keys_of(entity: &Entity) -> impl Iterator<Item = QuotaKey> {
    let fits = |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
    QuotaKey::ALL.into_iter().filter(fits)
}

fn quota_of(entity: &Entity, asked: &OpData) -> Result<(QuotaKey, Option<Quota>), Refusal> {
    let Some(key) = keys_of(entity).find(|key| key.name() == &*asked.key) else {
        let known = keys_of(entity).map(QuotaKey::name).collect::<Vec<_>>().join(", ");
        return Err(invalid(format!(
            "Unknown quota key {}; expected one of {known}.",
            shown(&asked.key)
        )));
    };
    let has_fractions =
        matches!(key, QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate);
    let expected = match Quota::new(asked.value) {
        _ if asked.remove => return Ok((key, None)),
        None => "greater than 0; to block a client, use a deny ACL",
        Some(_) if !has_fractions && asked.value.fract() != 0.0 => "a whole number",
        Some(_) if !has_fractions && asked.value > i64::MAX as f64 => "less than 2^63",
        Some(_) if entity.ip.is_some() && asked.value > i32::MAX.into() => "less than 2^31",
        quota => return Ok((key, quota)),
    };
    Err(invalid(format!("{} must be {expected}.", key.name())))
}

fn entity_of<'a>(
    parts: impl Iterator<Item = (&'a Str, &'a Option<Str>)>,
) -> Result<Entity, Refusal> {
    let mut entity = Entity::default();
    for (kind, name) in parts {
        let named = match name.as_deref() {
            None => Named::Default,
            Some(name) if &**kind == "ip" => match name.parse::<IpAddr>() {
                Ok(address) => Named::Name(address.to_canonical().to_string().into()),
                Err(_) => return Err(invalid(format!("{} is not an IP address.", shown(name)))),
            },
            Some(name) => Named::Name(checked_name("name", name)?.into()),
        };
        match entity.part_mut(kind) {
            Some(part @ None) => *part = Some(named),
            _ => {
                return Err(invalid(
                    "The entity types must be user, client-id or ip, each at most once.",
                ));
            }
        }
    }
    if entity.ip.is_some() && entity.parts().count() > 1 {
        return Err(invalid("An ip cannot be combined with a user or a client-id."));
    }
    Ok(entity)
}
