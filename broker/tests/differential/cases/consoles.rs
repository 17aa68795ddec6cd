//! Requests that consoles and newer clients send whether or not the broker has the feature.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
    GroupId, ListConfigResourcesRequest,
};
use synod_wire::messages::describe_log_dirs::DescribeLogDirsRequest;

use super::describe::{BROKER, TOPIC};
use super::topic_ids::{call, code};
use crate::differential::run::{Run, error, list};
use crate::support::wire::{text, topic_name};

const ANY: i8 = 1;
const READ: i8 = 3;
const ALLOW: i8 = 3;

pub(crate) fn run(run: &mut Run) {
    let topic = run.create("listed", 1, &[]);
    config_resources(run, &topic);
    rules(run);
    newer_groups(run, &topic);
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    let answer = call(run, 5, &request).map(|response| {
        list(&response.results, |dir| {
            format!("{} cordoned {}", code(dir.error_code), dir.is_cordoned)
        })
    });
    run.note("describe log dirs v5", answer);
}

fn config_resources(run: &mut Run, topic: &str) {
    for (version, kinds) in
        [(0, &[][..]), (1, &[]), (1, &[TOPIC]), (1, &[BROKER]), (1, &[16, 32]), (1, &[TOPIC, 99])]
    {
        let request = ListConfigResourcesRequest::default().with_resource_types(kinds.to_vec());
        let answer = run.call(version, &request).map(|response| {
            let mut all = response.config_resources;
            all.retain(|it| it.resource_type != TOPIC || &*it.resource_name == topic);
            all.sort_by_key(|it| it.resource_type);
            let all = list(&all, |it| format!("{} {}", it.resource_type, it.resource_name));
            format!("{} {all}", error(response.error_code))
        });
        run.note(&format!("list config resources v{version}, kinds {kinds:?}"), answer);
    }
}

fn rules(run: &mut Run) {
    let describe = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let delete = DeleteAclsRequest::default().with_filters(vec![filter; 2]);
    let rule = AclCreation::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t"))
        .with_principal(text("User:a"))
        .with_host(text("*"))
        .with_operation(READ)
        .with_permission_type(ALLOW);
    let create = CreateAclsRequest::default().with_creations(vec![rule; 2]);
    for version in 1..=3 {
        let answer = run.call(version, &describe).map(|it| error(it.error_code));
        run.note(&format!("no authorizer, describe acls v{version}"), answer);
        let answer =
            run.call(version, &create).map(|all| list(&all.results, |it| error(it.error_code)));
        run.note(&format!("no authorizer, create acls v{version}"), answer);
        let answer = run
            .call(version, &delete)
            .map(|all| list(&all.filter_results, |it| error(it.error_code)));
        run.note(&format!("no authorizer, delete acls v{version}"), answer);
    }
}

fn newer_groups(run: &mut Run, topic: &str) {
    for version in 0..=1 {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&run.topic("newer-group"))))
            .with_member_id(text("m"))
            .with_rebalance_timeout_ms(10_000)
            .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
            .with_topic_partitions(Some(Vec::new()));
        let answer = run.call(version, &request).map(|it| error(it.error_code));
        run.note(&format!("consumer group heartbeat v{version}"), answer);
    }
}
