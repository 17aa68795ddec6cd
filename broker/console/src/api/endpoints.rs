//! The administrative endpoints of the API. Each runs one `synod` command.

use synod_cli::{CommandHelp, Parameter};

pub(crate) struct Endpoint {
    pub(crate) method: &'static str,
    /// The path below `/api/v1`. Its parameters are the command's first positional arguments.
    pub(crate) path: &'static str,
    pub(crate) command: &'static str,
    /// The type of the response, in the notation of `schemas.json`.
    pub(crate) response: &'static str,
    /// Parameters of the command that the endpoint does not take.
    without: &'static [&'static str],
}

const fn endpoint(
    method: &'static str,
    path: &'static str,
    command: &'static str,
    response: &'static str,
) -> Endpoint {
    Endpoint { method, path, command, response, without: &[] }
}

pub(crate) const ENDPOINTS: &[Endpoint] = &[
    endpoint("GET", "/cluster", "cluster info", "Cluster"),
    endpoint("GET", "/cluster/health", "cluster health", "Health"),
    endpoint("GET", "/cluster/paxos", "cluster paxos", "[Replica]"),
    endpoint("GET", "/cluster/connections", "cluster connections", "Connections"),
    endpoint("GET", "/cluster/config", "cluster config get", "Settings"),
    endpoint("PATCH", "/cluster/config", "cluster config set", "ChangedSettings"),
    endpoint("DELETE", "/cluster/config", "cluster config unset", "ChangedSettings"),
    endpoint("GET", "/cluster/reassignments", "cluster reassignments", "[Reassignment]")
        .without(&["dry-run"]),
    endpoint("POST", "/cluster/rebalance", "cluster rebalance", "Operation"),
    endpoint("GET", "/brokers", "cluster brokers", "[Broker]"),
    endpoint("POST", "/brokers/{broker}/drain", "cluster drain", "Operation"),
    endpoint("POST", "/brokers/{broker}/undrain", "cluster undrain", "Operation"),
    endpoint("POST", "/brokers/{broker}/maintenance", "cluster maintenance", "Operation"),
    endpoint("POST", "/brokers/{broker}/decommission", "cluster decommission", "Operation"),
    endpoint("GET", "/topics", "topic list", "[ListedTopic|DeletedTopic]"),
    endpoint("GET", "/topics/{topic}", "topic describe", "[Topic]"),
    endpoint("PUT", "/topics/{topic}", "topic create", "[Outcome]"),
    endpoint("PATCH", "/topics/{topic}", "topic alter", "AlteredTopic"),
    endpoint("DELETE", "/topics/{topic}", "topic delete", "[Outcome]"),
    endpoint("POST", "/topics/{topic}/undelete", "topic undelete", "[Outcome]"),
    endpoint("POST", "/topics/{topic}/purge", "topic purge", "[Outcome]"),
    endpoint("POST", "/topics/{topic}/partitions", "topic add-partitions", "AddedPartitions"),
    endpoint("POST", "/topics/{topic}/reassign", "topic reassign", "ReassignedTopic"),
    endpoint("POST", "/topics/{topic}/trim", "topic trim", "[TrimmedPartition]"),
    endpoint("GET", "/topics/{topic}/pending", "topic pending", "[ScheduledRecord]"),
    endpoint("POST", "/topics/{topic}/cancel", "topic cancel", "JobPosition"),
    endpoint("GET", "/groups", "group list", "[ListedGroup]"),
    endpoint("GET", "/groups/{group}", "group describe", "[Group]"),
    endpoint("DELETE", "/groups/{group}", "group delete", "[Outcome]"),
    endpoint("POST", "/groups/{group}/reset", "group reset", "[ResetOffset]"),
    endpoint("DELETE", "/groups/{group}/offsets", "group offset-delete", "[DeletedOffset]"),
    endpoint("GET", "/groups/{group}/config", "group config", "[Config]")
        .without(&["set", "unset"]),
    endpoint("PATCH", "/groups/{group}/config", "group config", "[Config]"),
    endpoint("GET", "/queues", "queue list", "[Queue]"),
    endpoint("GET", "/queues/{queue}", "queue describe", "[Queue]"),
    endpoint("PUT", "/queues/{queue}", "queue create", "[Config]"),
    endpoint("PATCH", "/queues/{queue}", "queue alter", "[Config]"),
    endpoint("DELETE", "/queues/{queue}", "queue delete", "[Outcome]"),
    endpoint("POST", "/queues/{queue}/pause", "queue pause", "[Outcome]"),
    endpoint("POST", "/queues/{queue}/resume", "queue resume", "[Outcome]"),
    endpoint("POST", "/queues/{queue}/undelete", "queue undelete", "[Outcome]"),
    endpoint("POST", "/queues/{queue}/reset", "queue reset", "[ResetOffset]"),
    endpoint("GET", "/queues/{queue}/jobs", "queue peek", "[DescribedJob]"),
    endpoint("GET", "/queues/{queue}/jobs/{job}", "queue job", "DescribedJob"),
    endpoint("POST", "/queues/{queue}/jobs/{job}/cancel", "queue cancel", "DescribedJob"),
    endpoint("POST", "/queues/{queue}/jobs/{job}/run", "queue run", "DescribedJob"),
    endpoint("GET", "/queues/{queue}/dead", "queue dead", "DeadLetters"),
    endpoint("POST", "/queues/{queue}/redrive", "queue redrive", "Redrive"),
    endpoint("POST", "/queues/{queue}/retry", "queue retry", "Redrive"),
    endpoint("POST", "/queues/{queue}/discard", "queue discard", "Redrive"),
    endpoint("POST", "/queues/{queue}/purge", "queue purge", "Purged"),
    endpoint("GET", "/transactions", "transaction list", "[ListedTransaction|HangingTransaction]"),
    endpoint("GET", "/transactions/{id}", "transaction describe", "Transaction"),
    endpoint("POST", "/transactions/abort", "transaction abort", "Id|[HangingTransaction]"),
    endpoint("GET", "/mirrors", "mirror status", "[Mirror]").without(&["name", "wait"]),
    endpoint("GET", "/mirrors/{mirror}", "mirror status", "[Mirror]"),
    endpoint("PUT", "/mirrors/{mirror}", "mirror create", "Outcome"),
    endpoint("PATCH", "/mirrors/{mirror}", "mirror alter", "Outcome"),
    endpoint("DELETE", "/mirrors/{mirror}", "mirror delete", "Outcome"),
    endpoint("POST", "/mirrors/{mirror}/pause", "mirror pause", "Outcome"),
    endpoint("POST", "/mirrors/{mirror}/resume", "mirror resume", "Outcome"),
    endpoint("POST", "/mirrors/{mirror}/promote", "mirror promote", "Mirror"),
    endpoint("POST", "/mirrors/{mirror}/failover", "mirror failover", "Mirror"),
    endpoint("GET", "/backups", "backup list", "[Backup]").without(&["store"]),
    endpoint("GET", "/backups/status", "backup status", "BackupStatus"),
    endpoint("GET", "/backups/{backup}/topics", "backup topics", "[BackupTopic]")
        .without(&["store"]),
    endpoint("PUT", "/backups/{backup}", "backup create", "BackupJob"),
    endpoint("DELETE", "/backups/{backup}", "backup delete", "[Outcome]"),
    endpoint("POST", "/backups/{backup}/restore", "backup restore", "BackupJob"),
    endpoint("POST", "/backups/cancel", "backup cancel", "BackupJob"),
    endpoint("POST", "/backups/resume-retention", "backup resume-retention", "ResumedRetention"),
    endpoint("GET", "/users", "user list", "[User]"),
    endpoint("PUT", "/users/{user}", "user create", "CreatedUser"),
    endpoint("DELETE", "/users/{user}", "user delete", "[Outcome]"),
    endpoint("GET", "/acls", "acl list", "[Acl]"),
    endpoint("POST", "/acls/allow", "acl allow", "[Acl]"),
    endpoint("POST", "/acls/deny", "acl deny", "[Acl]"),
    endpoint("DELETE", "/acls", "acl delete", "[Acl]"),
    endpoint("GET", "/quotas", "quota list", "[Quota]"),
    endpoint("PATCH", "/quotas", "quota set", "[Quota]"),
    endpoint("DELETE", "/quotas", "quota delete", "[Quota]"),
    endpoint("GET", "/keys", "kv get", "Keys"),
    endpoint("PUT", "/keys", "kv put", "Revision"),
    endpoint("DELETE", "/keys", "kv delete", "DeletedKeys"),
    endpoint("GET", "/locks", "kv locks", "[Lock]"),
    endpoint("GET", "/leases", "lease list", "[string]"),
    endpoint("GET", "/leases/{lease}", "lease describe", "Lease"),
    endpoint("DELETE", "/leases/{lease}", "lease revoke", "Id"),
];

impl Endpoint {
    const fn without(self, without: &'static [&'static str]) -> Self {
        Self { without, ..self }
    }

    pub(crate) fn path_parameters(&self) -> impl Iterator<Item = &'static str> {
        self.path.split('/').filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'))
    }

    pub(crate) fn has_body(&self) -> bool {
        !["GET", "DELETE"].contains(&self.method)
    }

    /// Whether the field `password` is passed to the command as its input.
    pub(crate) fn takes_password(&self) -> bool {
        self.command == "user create"
    }

    /// What the command does, and the parameters that are not in the path.
    pub(crate) fn help(&self) -> (String, Vec<Parameter>) {
        let Some(CommandHelp { about, mut parameters, .. }) = CommandHelp::of(self.command) else {
            return Default::default();
        };
        let in_path = self.path_parameters().count();
        let mut positionals = 0;
        parameters.retain(|it| {
            positionals += usize::from(it.is_positional);
            match it.name.as_str() {
                name if self.without.contains(&name) => false,
                _ if it.is_positional => positionals > in_path,
                // Nothing prompts, and a path names exactly one resource.
                "yes" => false,
                "regex" => in_path == 0,
                _ => true,
            }
        });
        (about, parameters)
    }
}

/// The name of a parameter in a query or a body, spelled like the keys of the responses.
pub(crate) fn field_name(parameter: &Parameter) -> String {
    parameter.name.replace('-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands that the console runs and the API does not, each with the reason.
    const WITHOUT_ENDPOINT: [(&str, &str); 9] = [
        ("kv quota", "quotas are keys of the store, which /keys reads and writes"),
        ("mirror check", "PUT /mirrors/{mirror} makes the same checks"),
        ("queue send", "POST /queues/{queue}/send takes a body of any type"),
        ("schema config", REGISTRY),
        ("schema delete", REGISTRY),
        ("schema diff", REGISTRY),
        ("schema list", REGISTRY),
        ("schema show", REGISTRY),
        ("schema versions", REGISTRY),
    ];

    const REGISTRY: &str = "the schema registry has a REST API of its own";

    #[test]
    fn every_command_has_an_endpoint_or_a_reason() {
        let has_endpoint = |name: &&str| ENDPOINTS.iter().any(|endpoint| endpoint.command == *name);
        let mut others = Vec::from_iter(CommandHelp::names().filter(|name| !has_endpoint(name)));
        others.sort_unstable();
        assert_eq!(others, WITHOUT_ENDPOINT.map(|(name, _)| name));
        assert!(ENDPOINTS.iter().all(|endpoint| CommandHelp::of(endpoint.command).is_some()));
    }
}
