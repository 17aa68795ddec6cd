//! The queues, schemas, users, ACLs and quotas of a file. Their keys are the flags of the commands
//! that create them.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, FromArgMatches};
use synod_client::admin::QuotaEntity;
use synod_wire::security::Permission;
use toml::{Table, Value};

use super::users::WantedUser;
use crate::commands::queue::configure::{CreateArgs, NewQueue};
use crate::commands::schema::declared::{self, DeclaredSubject};
use crate::commands::{acl, diagnostics, quota};

const QUEUE_KEYS: &str = "topic partitions ordering max-deliveries lock-duration backoff \
    max-backoff max-rate max-in-flight dead-letter-topic no-dead-letters config";
const ACL_KEYS: &str = "operation producer consumer sender worker operator topic group queue \
    transactional-id cluster prefixed host";
const QUOTA_KEYS: &str = "for-user each-user for-client each-client for-ip each-ip";

#[derive(Default)]
pub(super) struct Sections {
    pub(super) queues: Vec<NewQueue>,
    pub(super) subjects: Vec<DeclaredSubject>,
    pub(super) users: Vec<WantedUser>,
    pub(super) acls: Vec<(Permission, acl::AddArgs)>,
    pub(super) quotas: BTreeMap<(QuotaEntity, String), f64>,
}

#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct File {
    queue: BTreeMap<String, Table>,
    schema: BTreeMap<String, Table>,
    user: BTreeMap<String, Table>,
    acl: Vec<Table>,
    quota: Vec<Table>,
}

impl Sections {
    /// Paths in the text are relative to `directory`.
    pub(super) fn parse(text: &str, directory: &Path) -> Result<Self, String> {
        let file: File = toml::from_str(text).or(Err(
            "write the sections as [queue.NAME], [schema.SUBJECT], [user.NAME], [[acl]] and \
             [[quota]]",
        ))?;
        let mut all = Self::default();
        for (name, table) in file.queue {
            let args = arguments::<CreateArgs>(table, QUEUE_KEYS, vec![name.clone()]);
            all.queues.push(args.map_err(|why| format!("queue.{name}: {why}"))?.into());
        }
        for (name, table) in file.schema {
            let subject = match table.contains_key("file") {
                true => arguments::<DeclaredSubject>(table, declared::KEYS, vec![name.clone()]),
                false => Err("the key file is missing; put a subject with dots in quotes".into()),
            };
            all.subjects
                .push(subject.map_err(|why| format!("schema.{name}: {why}"))?.within(directory));
        }
        for (name, table) in file.user {
            let user = WantedUser::read(&name, table, directory);
            all.users.push(user.map_err(|why| format!("user.{name}: {why}"))?);
        }
        for (number, table) in (1..).zip(file.acl) {
            all.acls.push(acl_entry(table).map_err(|why| format!("acl {number}: {why}"))?);
        }
        for (number, table) in (1..).zip(file.quota) {
            all.add_quotas(table).map_err(|why| format!("quota {number}: {why}"))?;
        }
        Ok(all)
    }

    pub(super) fn is_empty(&self) -> bool {
        let Self { queues, subjects, users, acls, quotas } = self;
        queues.len() + subjects.len() + users.len() + acls.len() + quotas.len() == 0
    }

    fn add_quotas(&mut self, mut table: Table) -> Result<(), String> {
        let given = quota::KEYS.iter().filter_map(|it| table.remove_entry(*it)).collect();
        let keys = format!("{QUOTA_KEYS} {}", quota::KEYS.join(" "));
        let mut args: quota::SetArgs = arguments(table, &keys, values(&Value::Table(given)))?;
        for it in args.quotas().map_err(|it| it.reason())? {
            if self.quotas.insert((it.entity, it.key.clone()), it.value).is_some() {
                return Err(format!("{} is set twice", it.key));
            }
        }
        Ok(())
    }
}

/// It is valid, but the topics of its queues are not known yet.
pub(super) fn acl_entry(mut table: Table) -> Result<(Permission, acl::AddArgs), String> {
    let (permission, principal) = match (table.remove("allow"), table.remove("deny")) {
        (Some(Value::String(name)), None) => (Permission::Allow, name),
        (None, Some(Value::String(name))) => (Permission::Deny, name),
        _ => return Err("expected one principal, as allow = 'NAME' or deny = 'NAME'".into()),
    };
    let args = arguments::<acl::AddArgs>(table, ACL_KEYS, vec![principal])?;
    args.rules(permission, &acl::QueueTopics::new()).map(|_| (permission, args))
}

fn arguments<A: Args + FromArgMatches>(
    table: Table,
    keys: &str,
    positional: Vec<String>,
) -> Result<A, String> {
    let mut words = Vec::new();
    for (key, value) in table {
        let flag = key.replace('_', "-");
        if !keys.split(' ').any(|it| it == flag) {
            return Err(format!("unknown key {key}: use {}", keys.replace(' ', ", ")));
        }
        match value {
            Value::Boolean(is_set) => words.extend(is_set.then(|| format!("--{flag}"))),
            // An ACL without a host applies to all.
            _ if values(&value).is_empty() && flag != "config" => {
                return Err(format!("{key} is empty"));
            }
            _ => words.extend(values(&value).iter().map(|it| format!("--{flag}={it}"))),
        }
    }
    let words =
        words.iter().map(String::as_str).chain(["--"]).chain(positional.iter().map(String::as_str));
    diagnostics::parse(&Vec::from_iter(words)).map_err(|failure| {
        let reason = failure.reason();
        let first = reason.trim_start_matches("error: ").lines().take_while(|it| !it.is_empty());
        Vec::from_iter(first.map(str::trim)).join(" ")
    })
}

/// A table becomes `NAME=VALUE`s, with dots in the names of nested ones.
fn values(value: &Value) -> Vec<String> {
    let entries = |(name, value): (&String, &Value)| {
        let sign = if value.is_table() { '.' } else { '=' };
        Vec::from_iter(values(value).iter().map(|it| format!("{name}{sign}{it}")))
    };
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(values).collect(),
        Value::Table(table) => table.iter().flat_map(entries).collect(),
        other => vec![other.to_string()],
    }
}
