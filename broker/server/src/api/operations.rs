//! Synod's own administrative operations, which all arrive in an OperateCluster request.
//!
//! An operation is JSON: its name as a string, or an object with its name as the only key. The
//! table below decides who may use it, whether it has a dry run, and what the audit log says.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use serde::de::{DeserializeOwned, IgnoredAny};
use synod_wire::RequestHeader;
use synod_wire::Str;
use synod_wire::messages::operate_cluster::{OperateClusterRequest, OperateClusterResponse};
use synod_wire::security::Operation::{Alter, Describe};
use synod_wire::security::ResourceType::Cluster;

use super::cluster::{
    activity, backups, list_connections, mirror_source, mirrors, operate_cluster, round_trips,
    tiered_sizes,
};
use super::queues::{commands, definitions};
use super::registry;
use super::security::alter_security::{Refusal, check_cluster, invalid};
use super::security::{access_keys, passwords};
use super::topics::deleted_topics;
use crate::context::Context;

/// Most bytes of an operation that is parsed on the shard's thread. Only schemas are longer.
pub(super) const SHORT_SIZE: usize = 32 << 10;

/// An operation that the table has admitted.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    /// [`Context::may_cluster`] tells whether the client has Alter on the cluster.
    pub(crate) context: &'a Context,
    pub(crate) header: &'a RequestHeader,
    pub(crate) is_dry_run: bool,
    pub(super) json: &'a Str,
}

/// JSON, or an error.
pub(crate) type Response = Result<Bytes, Refusal>;

impl Request<'_> {
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        serde_json::from_str(self.json).map_err(|_| unsupported())
    }
}

pub(crate) fn unsupported() -> Refusal {
    invalid("This broker does not support the operation.")
}

struct Operation {
    name: &'static str,
    needs: Needs,
    effect: Effect,
    audit: Audit,
    handle: fn(Request<'_>) -> LocalBoxFuture<'_, Response>,
}

#[derive(Clone, Copy, PartialEq)]
enum Needs {
    DescribeCluster,
    AlterCluster,
    /// The handler checks the topics and groups that the operation names or lists.
    Resources,
}

#[derive(Clone, Copy, PartialEq)]
enum Effect {
    /// A dry run is the same as the operation.
    Reads,
    /// It has no dry run.
    Changes,
    /// Its dry run needs only Describe on the cluster, and is not audited.
    Plans,
}

#[derive(Clone, Copy)]
enum Audit {
    None,
    /// This function writes the request to the audit log, before the handler runs.
    Request(fn(Request<'_>) -> Result<(), Refusal>),
    /// The handler writes what it has changed or deleted, with the outcome.
    Outcome,
}

const BACKUP_AUDIT: Audit = Audit::Request(backups::audit);
const CLUSTER_AUDIT: Audit = Audit::Request(operate_cluster::audit);
const MIRROR_AUDIT: Audit = Audit::Request(mirrors::audit);

macro_rules! operations {
    ($($handle:path { $($name:literal: $needs:ident, $effect:ident, $audit:expr;)+ })+) => {
        &[$($(Operation {
            name: $name,
            needs: Needs::$needs,
            effect: Effect::$effect,
            audit: $audit,
            handle: |request| Box::pin($handle(request)),
        },)+)+]
    };
}

static OPERATIONS: &[Operation] = operations! {
    operate_cluster::handle {
        "look": AlterCluster, Plans, CLUSTER_AUDIT;
        "drain": AlterCluster, Plans, CLUSTER_AUDIT;
        "undrain": AlterCluster, Plans, CLUSTER_AUDIT;
        "replace": AlterCluster, Plans, CLUSTER_AUDIT;
        "remove": AlterCluster, Plans, CLUSTER_AUDIT;
        "begin_maintenance": AlterCluster, Plans, CLUSTER_AUDIT;
        "end_maintenance": AlterCluster, Plans, CLUSTER_AUDIT;
        "rebalance": AlterCluster, Plans, CLUSTER_AUDIT;
        "upgrade": AlterCluster, Plans, CLUSTER_AUDIT;
        "vote": AlterCluster, Plans, CLUSTER_AUDIT;
        "unsafe_recover": AlterCluster, Plans, CLUSTER_AUDIT;
    }
    activity::handle { "activity": DescribeCluster, Reads, Audit::None; }
    activity::of_group { "group_activity": Resources, Reads, Audit::None; }
    list_connections::handle { "list_connections": DescribeCluster, Reads, Audit::None; }
    round_trips::handle { "round_trips": DescribeCluster, Reads, Audit::None; }
    tiered_sizes::handle { "tiered_sizes": DescribeCluster, Reads, Audit::None; }
    access_keys::handle {
        "list_access_keys": DescribeCluster, Reads, Audit::None;
        "create_access_key": AlterCluster, Changes, Audit::Outcome;
        "delete_access_key": AlterCluster, Changes, Audit::Outcome;
    }
    passwords::handle {
        "describe_salts": AlterCluster, Reads, Audit::None;
        "compare_credentials": AlterCluster, Reads, Audit::None;
    }
    // Alter on the cluster includes changing the ACLs, so a restore gives no further access.
    backups::handle {
        "archive_status": DescribeCluster, Reads, Audit::None;
        "list_backups": DescribeCluster, Reads, Audit::None;
        "check_object_store": DescribeCluster, Reads, Audit::None;
        "list_backup_topics": AlterCluster, Reads, Audit::None;
        "read_backup_positions": AlterCluster, Reads, Audit::None;
        "verify_backup": AlterCluster, Changes, Audit::None;
        "create_backup": AlterCluster, Changes, BACKUP_AUDIT;
        "restore_topic": AlterCluster, Changes, BACKUP_AUDIT;
        "cancel_archive_job": AlterCluster, Changes, BACKUP_AUDIT;
        "delete_backup": AlterCluster, Changes, BACKUP_AUDIT;
        "adopt_cluster": AlterCluster, Changes, BACKUP_AUDIT;
        "take_over_object_store": AlterCluster, Changes, BACKUP_AUDIT;
        "clean_object_store": AlterCluster, Changes, BACKUP_AUDIT;
        "resume_retention": AlterCluster, Changes, BACKUP_AUDIT;
    }
    // The check of a mirror needs Alter too, because the broker connects to the address in it.
    mirrors::handle {
        "mirrors": DescribeCluster, Reads, Audit::None;
        "mirror": AlterCluster, Changes, MIRROR_AUDIT;
        "import_users": AlterCluster, Changes, Audit::Outcome;
    }
    mirror_source::handle {
        "queue_states": Resources, Reads, Audit::None;
        "schedule_states": Resources, Reads, Audit::None;
        "copied_epochs": Resources, Reads, Audit::None;
        "divergent_offsets": Resources, Reads, Audit::None;
        "allows_without_acl": DescribeCluster, Reads, Audit::None;
    }
    deleted_topics::handle {
        "list_deleted_topics": Resources, Reads, Audit::None;
        "undelete_topic": Resources, Changes, Audit::Outcome;
        "purge_topic": Resources, Changes, Audit::Outcome;
    }
    definitions::handle {
        "describe_queues": Resources, Reads, Audit::None;
        "list_queue_workers": Resources, Reads, Audit::None;
        "change_queue": Resources, Changes, Audit::Outcome;
        "delete_queue": Resources, Changes, Audit::Outcome;
        "undelete_queue": Resources, Changes, Audit::Outcome;
    }
    commands::handle {
        "list_unfinished": Resources, Reads, Audit::None;
        "describe_jobs": Resources, Reads, Audit::None;
        "list_scheduled": Resources, Reads, Audit::None;
        "find_scheduled": Resources, Reads, Audit::None;
        "acknowledge_jobs": Resources, Changes, Audit::None;
        "note_job_error": Resources, Changes, Audit::None;
        "run_job": Resources, Changes, Audit::None;
        "end_timers": Resources, Changes, Audit::None;
        "cancel_job": Resources, Changes, Audit::Outcome;
        "finish_jobs": Resources, Changes, Audit::Outcome;
        "purge_queue": Resources, Changes, Audit::Outcome;
        "plan_purge": Resources, Reads, Audit::None;
        "apply_purge": Resources, Changes, Audit::Outcome;
    }
    registry::handle { "schema_request": Resources, Changes, Audit::Outcome; }
};

/// The name of each operation, and whether a user with only Describe on the cluster may use it.
pub fn operation_names() -> impl Iterator<Item = (&'static str, bool)> {
    OPERATIONS.iter().map(|operation| (operation.name, operation.needs == Needs::DescribeCluster))
}

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: OperateClusterRequest,
) -> OperateClusterResponse {
    let request =
        Request { context, header, is_dry_run: request.dry_run, json: &request.operation };
    match run(request).await {
        Ok(outlook) => OperateClusterResponse { outlook, ..Default::default() },
        Err((error_code, message)) => {
            // The header of this API has no place for a denial.
            let is_bare_denial = error_code.name().ends_with("AUTHORIZATION_FAILED")
                && message.as_deref().is_none_or(|text| text == error_code.message());
            let denial = context.take_denial().filter(|_| is_bare_denial);
            let error_message = denial.map(|text| text.to_string().into()).or(message);
            OperateClusterResponse { error_code, error_message, ..Default::default() }
        }
    }
}

async fn run(request: Request<'_>) -> Response {
    let Some(operation) = find(request.json) else {
        authorize(
            request.context,
            if request.is_dry_run { Needs::DescribeCluster } else { Needs::AlterCluster },
        )?;
        return Err(unsupported());
    };
    let only_plans = request.is_dry_run && operation.effect == Effect::Plans;
    authorize(request.context, if only_plans { Needs::DescribeCluster } else { operation.needs })?;
    if request.is_dry_run && operation.effect == Effect::Changes {
        return Err(invalid("The operation has no dry run."));
    }
    if let Audit::Request(write) = operation.audit
        && !only_plans
    {
        write(request)?;
    }
    (operation.handle)(request).await
}

fn find(json: &str) -> Option<&'static Operation> {
    let only_key = || {
        let object: BTreeMap<String, IgnoredAny> = serde_json::from_str(json).ok()?;
        let has_one = object.len() == 1;
        object.into_keys().next().filter(|_| has_one)
    };
    let name = match json.len() {
        ..=SHORT_SIZE => serde_json::from_str::<String>(json).ok().or_else(only_key)?,
        _ => json.starts_with(r#"{"schema_request":"#).then(|| "schema_request".into())?,
    };
    OPERATIONS.iter().find(|operation| operation.name == name)
}

fn authorize(context: &Context, needs: Needs) -> Result<(), Refusal> {
    match needs {
        Needs::DescribeCluster => check_cluster(&context.with_rights(&[(Describe, Cluster)])),
        Needs::AlterCluster => check_cluster(&context.with_rights(&[(Alter, Cluster)])),
        Needs::Resources => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use synod_wire::messages::operate_cluster::ClusterOperation;
    use synod_wire::{backup, deleted_topics, jobs, mirror, queues};

    use super::*;

    /// Serde lists the names of an enum's variants when it finds none of them.
    fn variants<T: DeserializeOwned>() -> Vec<String> {
        let error = serde_json::from_str::<T>(r#""?""#).err().expect("no such variant").to_string();
        error.split('`').skip(3).step_by(2).map(String::from).collect()
    }

    #[test]
    fn every_command_of_the_protocol_has_exactly_one_row() {
        let mut expected = [
            variants::<ClusterOperation>(),
            variants::<backup::BackupCommand>(),
            variants::<deleted_topics::DeletedTopicsCommand>(),
            variants::<jobs::Command>(),
            variants::<jobs::KeyCommand>(),
            variants::<mirror::MirrorCommand>(),
            variants::<mirror::SourceQuery>(),
            variants::<queues::QueueCommand>(),
            variants::<synod_wire::security::PasswordCommand>(),
            variants::<synod_registry::Command>(),
            ["activity", "group_activity", "list_connections", "round_trips", "tiered_sizes"]
                .map(String::from)
                .into(),
        ]
        .concat();
        expected.sort();
        let names = BTreeSet::from_iter(operation_names().map(|(name, _)| name));
        assert_eq!(names.len(), OPERATIONS.len());
        assert_eq!(Vec::from_iter(names), expected);
    }

    #[test]
    fn operation_is_found_by_a_string_or_by_the_only_key_of_an_object() {
        for (json, expected) in [
            (r#""rebalance""#, Some("rebalance")),
            (r#" {"drain": 3}"#, Some("drain")),
            (r#"{"mirrors": null, "drain": 3}"#, None),
            (r#"["drain"]"#, None),
            (r#""other""#, None),
            ("", None),
        ] {
            assert_eq!(find(json).map(|operation| operation.name), expected, "{json}");
        }
    }
}
