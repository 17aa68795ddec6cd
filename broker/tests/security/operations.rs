//! Synod's own administrative operations reject every user who lacks their permission.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use synod_client::Cluster;
use synod_client::admin::Admin;
use synod_client::wire::ErrorCode;

use super::cli::closed;
use crate::support::cli;

/// These list only what the user may describe, so they succeed with an empty list.
const LISTINGS: [&str; 2] = ["list_deleted_topics", "list_queue_workers"];

/// The parameters of each operation whose handler checks them. The others fail before that.
fn parameters(deleted_id: &Value) -> BTreeMap<&'static str, Value> {
    let queue = json!({"group": "jobs", "topic": "jobs"});
    BTreeMap::from([
        ("queue_states", queue.clone()),
        ("schedule_states", json!({"topic": "jobs"})),
        ("copied_epochs", json!({"topic": "jobs"})),
        ("divergent_offsets", json!({"topic": "jobs"})),
        ("undelete_topic", json!({"id": deleted_id, "replace": false})),
        ("purge_topic", deleted_id.clone()),
        ("group_activity", json!("jobs")),
        ("describe_queues", json!("jobs")),
        ("change_queue", json!({"name": "jobs"})),
        ("delete_queue", json!({"name": "jobs", "scope": "no_topics"})),
        ("undelete_queue", json!({"name": "jobs"})),
        ("list_unfinished", json!({"queue": queue, "partition": 0})),
        ("list_scheduled", json!({"topic": "jobs.delayed", "selection": {"id": []}})),
        ("find_scheduled", json!({"topic": "jobs.delayed", "id": []})),
        ("acknowledge_jobs", json!({"queue": queue, "partition": 0, "member": "m", "batches": []})),
        ("note_job_error", json!({"queue": queue, "partition": 0, "offset": 0, "error": ""})),
        ("finish_jobs", json!({"queue": queue, "partition": 0, "offsets": {"start": 0, "end": 1}})),
        ("describe_jobs", json!({"queue": queue, "partition": 0, "offsets": [0]})),
        ("cancel_job", json!({"queue": queue, "partition": 0, "offset": 0})),
        ("run_job", json!({"queue": queue, "partition": 0, "offset": 0})),
        ("end_timers", json!({"queue": queue, "partition": 0})),
        ("purge_queue", json!({"queue": queue})),
        ("plan_purge", json!({"queue": queue})),
        ("apply_purge", json!({"queue": queue, "ends": {}})),
        ("schema_request", json!({"method": "GET", "target": "/config/jobs-value", "body": ""})),
        ("list_connections", json!({"first": 0})),
    ])
}

#[tokio::test]
async fn every_operation_rejects_a_user_without_its_permission() {
    let (site, broker) = closed("groups.offsets_partitions=1");
    site.run(
        "synod user create bob < password; synod user create ann < password
         synod acl allow ann --cluster -o describe
         synod queue create jobs; synod topic create gone; synod topic delete gone",
    );
    let deleted = cli::json(&site.run("synod topic list --deleted --json"));
    let parameters = parameters(&deleted[0]["id"]);
    let denials = [
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode::GROUP_AUTHORIZATION_FAILED,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ];
    for (user, may_describe) in [("bob", false), ("ann", true)] {
        let cluster = Cluster::connect(site.user(broker.listener("SASL_SSL"), user)).await;
        let admin = Admin::new(cluster.expect("a cluster"));
        for (name, needs_only_describe) in synod_server::operation_names() {
            let operation = json!({name: parameters.get(name)});
            let result = admin.job_command::<Value>(name, &operation).await;
            let code = result.as_ref().err().and_then(|error| error.code());
            if LISTINGS.contains(&name) {
                assert_eq!(result.expect("a list"), json!([]), "{user}: {name}");
            } else {
                let is_allowed = may_describe && needs_only_describe;
                let is_denied = code.is_some_and(|code| denials.contains(&code));
                assert_eq!(is_denied, !is_allowed, "{user}: {name}: {result:?}");
            }
        }
    }
}
