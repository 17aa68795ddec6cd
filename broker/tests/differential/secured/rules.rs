//! ACL matching, and the APIs that create, describe and delete ACLs.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter as Filter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::topics::metadata;
use super::trial::{Trial, ask};
use crate::differential::run::{error, list};
use crate::support::wire::text;

/// Names in the order of their codes.
const OPERATIONS: &str = "unknown any all read write create delete alter describe cluster-action \
    describe-configs alter-configs idempotent-write create-tokens describe-tokens two-phase-commit";
const RESOURCES: &str = "unknown any topic group cluster txn token user";

const ANY: i8 = 1;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Reads `[deny] OPERATION RESOURCE [NAME] [from HOST] [for PRINCIPAL]`. `NAME*` is a prefix.
pub(super) fn rule(user: &str, rule: &str) -> AclCreation {
    let own = format!("User:{user}");
    let (rule, principal) = rule.split_once(" for ").unwrap_or((rule, &own));
    let (rule, host) = rule.split_once(" from ").unwrap_or((rule, "*"));
    let (rule, permission) = rule.strip_prefix("deny ").map_or((rule, ALLOW), |it| (it, DENY));
    let words: Vec<&str> = rule.split(' ').collect();
    let name = words.get(2).unwrap_or(&"kafka-cluster");
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    AclCreation::default()
        .with_operation(code(OPERATIONS, words[0]))
        .with_resource_type(code(RESOURCES, words[1]))
        .with_resource_name(text(prefix.unwrap_or(name)))
        .with_resource_pattern_type(if prefix.is_some() { PREFIXED } else { LITERAL })
        .with_principal(text(principal))
        .with_host(text(host))
        .with_permission_type(permission)
}

fn code(names: &str, name: &str) -> i8 {
    (0..).zip(names.split(' ')).find(|(_, it)| *it == name).expect("a known name").0
}

pub(super) fn any_rule() -> Filter {
    Filter::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

pub(super) fn description(filter: &Filter) -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(filter.resource_type_filter)
        .with_resource_name_filter(filter.resource_name_filter.clone())
        .with_pattern_type_filter(filter.pattern_type_filter)
        .with_principal_filter(filter.principal_filter.clone())
        .with_host_filter(filter.host_filter.clone())
        .with_operation(filter.operation)
        .with_permission_type(filter.permission_type)
}

pub(super) fn deletion(filters: &[Filter]) -> DeleteAclsRequest {
    DeleteAclsRequest::default().with_filters(filters.into())
}

fn creation(rules: &[AclCreation]) -> CreateAclsRequest {
    CreateAclsRequest::default().with_creations(rules.into())
}

pub(super) fn run(trial: &mut Trial) {
    let denials = any_rule().with_permission_type(DENY);
    trial.row("", 1..=3, &description(&denials), "describe cluster");
    // If a refused one took effect, those after it would be allowed.
    trial.row("", 1..=3, &creation(&[rule("*", "all cluster")]), "alter cluster");
    trial.row("", 1..=3, &deletion(&[denials]), "alter cluster");
    fitting(trial);
    creating(trial);
    filtering(trial);
}

/// The operations in the answer tell all that the rules allow.
fn fitting(trial: &mut Trial) {
    let look = metadata(&["t"]).with_include_topic_authorized_operations(true);
    let sets = [
        "read topic t",
        "write topic t",
        "create topic t",
        "delete topic t",
        "alter topic t",
        "alter-configs topic t",
        "alter-configs topic t, describe topic t",
        "all topic t",
        "all topic *",
        "all topic t*",
        "all topic tt*",
        "all topic **",
        "all topic T",
        "all group t",
        "all topic t, deny read topic t",
        "all topic t, deny alter-configs topic t",
        "all topic t, deny write topic *",
        "all topic *, deny write topic t*",
        "all topic *, deny all topic tt*",
        "read topic t, deny read topic t",
        "read topic t, deny all topic t",
        "read topic t, deny describe topic t",
        "read topic t from 127.0.0.1",
        "read topic t from 127.0.0.2",
        "all topic t, deny read topic t from 127.0.0.1",
        "all topic t, deny read topic t from 127.0.0.2",
    ];
    trial.under("rules", 12, &look, &sets);
    for set in [
        "read topic t for User:*",
        "read topic t for User:ANONYMOUS",
        "read topic t for User:Alice, read topic t for User:al*",
        "read topic t for Group:alice, read topic t for Group:*, read topic t for user:alice",
        "all topic t, deny all topic t for User:*",
    ] {
        trial.under("rules", 12, &look, &[set]);
        let answer = ask(&mut trial.anonymous(), 12, &look);
        trial.note(&format!("Metadata v12 rules: anonymous with [{set}]"), answer);
    }
    trial.case("of the super user, whom a rule denies", 12, &look);
}

fn creating(trial: &mut Trial) {
    trial.grant(&[]);
    let rule = |text| rule("z", text);
    for text in [
        "read topic a",
        "read topic ",
        "read topic no/name",
        "cluster-action topic a",
        "two-phase-commit txn a",
        "describe token a",
        "create-tokens user a",
        "alter cluster other",
        "alter cluster *",
        "alter cluster kafka-cluster*",
        "read topic b for z",
        "read topic b for ",
        "read topic b for *",
        "read topic b for User:",
        "read topic b for :z",
        "read topic b for User:CN=z,O=a:b",
        "read topic c from ::1",
    ] {
        trial.case(&format!("[{text}]"), 3, &creation(&[rule(text)]));
    }
    let good = || rule("read topic a");
    for code in [0, ANY, 99] {
        let rules = [
            good().with_resource_type(code),
            good().with_resource_pattern_type(code),
            good().with_operation(code),
            good().with_permission_type(code),
        ];
        trial.case(&format!("{code} in each field"), 3, &creation(&rules));
    }
    trial.case("none", 3, &creation(&[]));
    trial.case("again", 3, &creation(&[good()]));
    trial.case("twice", 3, &creation(&[rule("read topic d"), rule("read topic d")]));
    let mixed = creation(&["read topic e", "read topic ", "read topic f"].map(rule));
    let results = trial.admin.call(3, &mixed).results;
    trial.note("CreateAcls v3 good, bad, good", list(&results, |it| error(it.error_code)));
    trial.catch_up();
    trial.case("of what was created", 3, &description(&any_rule()));
    let hosts = ["read topic c from ", "read topic c from localhost"];
    trial.case("hosts that are no address", 3, &creation(&hosts.map(rule)));
}

fn filtering(trial: &mut Trial) {
    trial.grant(&[
        "read topic ab, write topic a*, all topic *, read topic abc*, read group ab",
        "deny read topic ab from 127.0.0.2, describe topic ab* for User:*",
    ]);
    let named = |pattern, name| {
        any_rule().with_pattern_type_filter(pattern).with_resource_name_filter(Some(text(name)))
    };
    let principal = |name| any_rule().with_principal_filter(Some(text(name)));
    let group = any_rule().with_resource_type_filter(code(RESOURCES, "group"));
    for (what, filter) in [
        ("any ab", named(ANY, "ab")),
        ("matching ab", named(MATCH, "ab")),
        ("matching *", named(MATCH, "*")),
        ("matching no name", any_rule().with_pattern_type_filter(MATCH)),
        ("literal ab", named(LITERAL, "ab")),
        ("literal *", named(LITERAL, "*")),
        ("prefixed ab", named(PREFIXED, "ab")),
        ("groups", group.clone()),
        ("User:bob", principal("User:bob")),
        ("User:*", principal("User:*")),
        ("host", any_rule().with_host_filter(Some(text("127.0.0.2")))),
        ("operation all", any_rule().with_operation(code(OPERATIONS, "all"))),
        ("operation describe", any_rule().with_operation(code(OPERATIONS, "describe"))),
    ] {
        trial.case(what, 3, &description(&filter));
    }
    for (what, filter) in [
        ("empty name", named(ANY, "")),
        ("empty principal", principal("")),
        ("resource 99", any_rule().with_resource_type_filter(99)),
        ("pattern 99", any_rule().with_pattern_type_filter(99)),
        ("operation 0", any_rule().with_operation(0)),
        ("operation 99", any_rule().with_operation(99)),
        ("permission 99", any_rule().with_permission_type(99)),
    ] {
        trial.case(what, 3, &description(&filter));
        trial.case(what, 3, &deletion(&[filter]));
    }
    trial.case("none", 3, &deletion(&[]));
    trial.case("twice", 3, &deletion(&[group.clone(), group]));
    trial.case("matching ab", 3, &deletion(&[named(MATCH, "ab")]));
    trial.catch_up();
    trial.case("of what is left", 3, &description(&any_rule()));
}
