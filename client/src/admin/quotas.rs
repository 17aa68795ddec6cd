//! Quotas for users, client ids and IP addresses.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use synod_wire::Str;
use synod_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use synod_wire::messages::describe_client_quotas::DescribeClientQuotasRequest;
use synod_wire::security::Escaped;

use super::{Admin, answered};
use crate::Error;

/// The entity that a quota applies to: a user, a client id, both, or an IP address. The name `None`
/// is the default entity, which covers each one without a quota of its own.
///
/// ```
/// let entity = synod_client::admin::QuotaEntity::default().user(Some("alice")).client_id(None);
/// assert_eq!(entity.to_string(), "user alice, each client-id");
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct QuotaEntity(BTreeMap<String, Option<String>>);

impl QuotaEntity {
    /// Sets the user name, without the `User:` prefix.
    pub fn user(self, name: Option<&str>) -> Self {
        self.with("user", name)
    }

    /// Sets the client id.
    pub fn client_id(self, name: Option<&str>) -> Self {
        self.with("client-id", name)
    }

    /// Sets the IP address.
    pub fn ip(self, address: Option<&str>) -> Self {
        self.with("ip", address)
    }

    /// Kind (`user`, `client-id` or `ip`) and name of each part.
    pub fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0.iter().rev().map(|(kind, name)| (kind.as_str(), name.as_deref()))
    }

    fn with(mut self, kind: &str, name: Option<&str>) -> Self {
        self.0.insert(kind.to_owned(), name.map(str::to_owned));
        self
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(kind, name)| match name {
            Some(name) => format!("{kind} {name}"),
            None => format!("each {kind}"),
        });
        Escaped(&parts.collect::<Vec<_>>().join(", ")).fmt(f)
    }
}

impl Admin {
    /// Returns all quotas, by entity and quota key.
    ///
    /// # Errors
    /// [`Error::Broker`] when this client may not see the cluster's settings.
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Error> {
        let request = DescribeClientQuotasRequest::default();
        let asked = self.ask(&request, |it| answered("quotas", it.error_code, &it.error_message));
        let entries = asked.await?.entries.unwrap_or_default().into_iter().map(|entry| {
            let entity = entry.entity.iter().fold(QuotaEntity::default(), |entity, part| {
                entity.with(&part.entity_type, part.entity_name.as_deref())
            });
            (entity, entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect())
        });
        Ok(entries.collect())
    }

    /// Sets quotas, and removes those whose value is `None`. Quotas are enforced per broker.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let alice = synod_client::admin::QuotaEntity::default().user(Some("alice"));
    /// admin.alter_quotas(&alice, &[("producer_byte_rate", Some(1e6))]).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] when a key, a value or the entity is rejected.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), Error> {
        let parts = entity.parts().map(|(kind, name)| EntityData {
            entity_type: kind.into(),
            entity_name: name.map(Str::from),
        });
        let ops = changes.iter().map(|&(key, value)| OpData {
            key: key.into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
        let entries = vec![EntryData { entity: parts.collect(), ops: ops.collect() }];
        let request = AlterClientQuotasRequest { entries, validate_only: false };
        let context = format!("quotas of {entity}");
        let changed = self.change(&request, |response| {
            let mut results = response.entries.iter();
            results.try_for_each(|it| answered(&context, it.error_code, &it.error_message))
        });
        changed.await.map(drop)
    }
}
