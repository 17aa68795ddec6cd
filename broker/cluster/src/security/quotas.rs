//! Client quotas: finding the one that applies, and computing throttle times.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What a quota bounds, on each broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuotaKey {
    ProducerByteRate,
    ConsumerByteRate,
    /// Hundredths of a thread.
    RequestPercentage,
    /// Partitions created or deleted in a second.
    ControllerMutationRate,
    /// The only one of addresses.
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const ALL: [QuotaKey; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }
}

/// An amount in each second: finite and greater than zero. Text in the log, which reads back as the
/// very same number.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Quota(f64);

impl Eq for Quota {}

impl Quota {
    pub fn new(value: f64) -> Option<Quota> {
        (value.is_finite() && value > 0.0).then_some(Quota(value))
    }

    pub fn value(self) -> f64 {
        self.0
    }

    /// What may be used at once after a rest: as much as Kafka's eleven windows of a second hold.
    pub fn burst(self) -> f64 {
        self.0 * 11.0
    }
}

impl TryFrom<String> for Quota {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Quota, Self::Error> {
        text.parse().ok().and_then(Quota::new).ok_or("not a valid quota")
    }
}

impl From<Quota> for String {
    fn from(quota: Quota) -> String {
        quota.0.to_string()
    }
}

/// Whom a part of an entity means.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Named {
    /// Each one without a quota of their own.
    Default,
    Name(Arc<str>),
}

/// Who has a quota: a user, a client id, both together, or an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Entity {
    pub user: Option<Named>,
    pub client_id: Option<Named>,
    pub ip: Option<Named>,
}

impl Entity {
    /// The parts that it has, by Kafka's words.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &Named)> {
        let parts = [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)];
        parts.into_iter().filter_map(|(kind, named)| Some((kind, named.as_ref()?)))
    }

    /// The place of a part; `None` for a word that names none.
    pub fn part_mut(&mut self, kind: &str) -> Option<&mut Option<Named>> {
        match kind {
            "user" => Some(&mut self.user),
            "client-id" => Some(&mut self.client_id),
            "ip" => Some(&mut self.ip),
            _ => None,
        }
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(kind, named)| match named {
            Named::Default => format!("default {kind}"),
            Named::Name(name) => format!("{kind} {name}"),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(", "))
    }
}

/// All quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<Entity, BTreeMap<QuotaKey, Quota>>);

impl Quotas {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Entity, &BTreeMap<QuotaKey, Quota>)> {
        self.0.iter()
    }

    /// A client's most specific quota, and all who share it: a user's is for all their clients.
    pub fn of_client(&self, user: &str, client_id: &str, key: QuotaKey) -> Option<(Quota, Entity)> {
        let choices = |name: &str| [Some(Named::Name(name.into())), Some(Named::Default), None];
        let (users, clients) = (choices(user), choices(client_id));
        let mut pairs = users.iter().flat_map(|user| clients.iter().map(move |it| (user, it)));
        pairs.find_map(|(user, client_id)| {
            let entity = Entity { user: user.clone(), client_id: client_id.clone(), ip: None };
            let quota = self.of(&entity, key)?;
            let user = entity.user.and(users[0].clone());
            let client_id = entity.client_id.and(clients[0].clone());
            Some((quota, Entity { user, client_id, ip: None }))
        })
    }

    /// As [`Quotas::of_client`], for new connections from an address.
    pub fn of_address(&self, address: IpAddr) -> Option<(Quota, Entity)> {
        let entity = |ip| Entity { ip: Some(ip), ..Entity::default() };
        let own = entity(Named::Name(address.to_string().into()));
        let key = QuotaKey::ConnectionCreationRate;
        Some((self.of(&own, key).or_else(|| self.of(&entity(Named::Default), key))?, own))
    }

    pub(super) fn of(&self, entity: &Entity, key: QuotaKey) -> Option<Quota> {
        self.0.get(entity)?.get(&key).copied()
    }

    pub(super) fn set(&mut self, entity: &Entity, key: QuotaKey, quota: Option<Quota>) {
        let quotas = self.0.entry(entity.clone()).or_default();
        match quota {
            Some(quota) => quotas.insert(key, quota),
            None => quotas.remove(&key),
        };
        if quotas.is_empty() {
            self.0.remove(entity);
        }
    }
}

/// How much of a quota is used up. Times are those of any steady clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenBucket {
    used: f64,
    at: Duration,
    rate: f64,
}

impl TokenBucket {
    /// Takes an amount, however much is left. Says how long it takes until the debt is paid.
    pub fn take(&mut self, amount: f64, quota: Quota, now: Duration) -> Duration {
        *self = TokenBucket { used: self.used(now) + amount, at: now, rate: quota.value() };
        let debt = (self.used - quota.burst()).max(0.0);
        Duration::try_from_secs_f64(debt / self.rate).unwrap_or(Duration::MAX)
    }

    /// Whether it is as good as a new one.
    pub fn is_full(&self, now: Duration) -> bool {
        self.used(now) <= 0.0
    }

    fn used(&self, now: Duration) -> f64 {
        (self.used - self.rate * now.saturating_sub(self.at).as_secs_f64()).max(0.0)
    }
}
