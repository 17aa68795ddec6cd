//! ACLs.

use maud::{Html, html};
use serde::Serialize;
use serde_json::json;
use synod_cli::CommandLine;
use synod_client::wire::security::{Acl, PatternType, Permission};

use super::topics::topic_page;
use super::view::{View, choice, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone};

/// Subcommands, with their labels.
const PERMISSIONS: [(&str, &str); 2] = [("allow", "Allow"), ("deny", "Deny")];

/// Flags, with their labels.
const RESOURCES: [(&str, &str); 4] = [
    ("topic", "Topic"),
    ("group", "Group"),
    ("transactional-id", "Transactional id"),
    ("cluster", "Cluster"),
];

const OPERATIONS: [(&str, &str); 11] = [
    ("read", "Read"),
    ("write", "Write"),
    ("describe", "Describe"),
    ("create", "Create"),
    ("delete", "Delete"),
    ("alter", "Alter"),
    ("describe-configs", "DescribeConfigs"),
    ("alter-configs", "AlterConfigs"),
    ("cluster-action", "ClusterAction"),
    ("idempotent-write", "IdempotentWrite"),
    ("all", "All"),
];

/// The label of a value in a command's output.
fn label(labels: &[(&str, &str)], value: impl Serialize) -> String {
    let name = json_name(value);
    labels.iter().find(|it| it.0 == name.replace('_', "-")).map_or(name, |it| it.1.into())
}

/// The name of an enum's variant in the output of `acl list --json`.
fn json_name(value: impl Serialize) -> String {
    json!(value).as_str().unwrap_or_default().into()
}

/// With `name`, this is a tab of that topic.
pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let principal = request.params().get("principal");
    let line = principal.into_iter().fold(CommandLine::new("acl list"), CommandLine::arg);
    let topic = request.params().get("name");
    let line = topic.into_iter().fold(line, |line, name| line.option("topic", name));
    let page = |body| match topic {
        Some(name) => topic_page(name, "topic-acls", body),
        None => Page::new("acls", "ACLs", body),
    };
    let view = match View::<Vec<Acl>>::load(&request, line).await {
        Err(problem) if problem.message.ends_with("(SECURITY_DISABLED)") => {
            let advice = html! {
                p { "Every client may do everything. Set acl.enabled and acl.super_users on all brokers:" }
                (ui::command("synod serve --set acl.enabled=true --set acl.super_users=User:admin"))
            };
            return Ok(page(ui::empty("ACLs are not enabled", advice)).into());
        }
        view => view?,
    };
    let columns = ["Principal", "Permission", "Operation", "Resource", "Name", "Host", ""];
    let empty = html! {
        p { "An ACL allows or denies a principal one operation on a resource. For example:" }
        (ui::example(&request, "synod acl allow alice --producer --topic orders"))
    };
    let table = Table::new(&request, &columns).empty(ui::empty("No ACLs", empty));
    let body = html! {
        @if let Some(principal) = principal {
            (ui::notice(Tone::Neutral, html! {
                "These ACLs apply to " (ui::text(principal)) ". " a href="acls" { "Show all" }
            }))
        }
        (table.filter("Filter ACLs"))
        (table.rows(view.report.iter().map(|acl| row(&request, acl)).collect()))
        (view.command(&request))
    };
    let form = ui::form(&request, link("acl-create", &[]), "Add", fields(principal, topic));
    Ok(page(body).tools(ui::dialog(&request, "Add ACL", form)).into())
}

fn row(request: &Request, acl: &Acl) -> Vec<Cell> {
    let permission = &label(&PERMISSIONS, acl.permission);
    let tone = if acl.permission == Permission::Allow { Tone::Good } else { Tone::Bad };
    let name = html! {
        (ui::text(&acl.name))
        @if acl.pattern_type == PatternType::Prefixed { " " (ui::badge(Tone::Neutral, "Prefix")) }
    };
    let delete = link("acl-delete", &[("acl", &json!(acl).to_string())]);
    vec![
        Cell::text(&acl.principal),
        Cell::markup(ui::badge(tone, permission)).sorted_as(permission),
        Cell::text(label(&OPERATIONS, acl.operation)),
        Cell::text(label(&RESOURCES, acl.resource_type)),
        Cell::markup(name).sorted_as(&acl.name),
        Cell::text(&acl.host),
        Cell::markup(html! { .actions { (ui::button(request, delete, "Delete", Tone::Bad)) } }),
    ]
}

fn fields(principal: Option<&str>, topic: Option<&str>) -> Html {
    html! {
        (Field::new("principal", "Principal")
            .value(principal.unwrap_or_default())
            .hint("A user name, Group:name, CN=name for a certificate, or * for all users")
            .required()
            .text())
        (Field::new("permission", "Permission").select(&PERMISSIONS))
        (Field::new("operation", "Operation").select(&OPERATIONS))
        (Field::new("resource", "Resource").select(&RESOURCES))
        (Field::new("name", "Resource name")
            .value(topic.unwrap_or_default())
            .hint("* for all; the cluster needs no name").text())
        (Field::new("prefixed", "The name is a prefix").checkbox())
        (Field::new("host", "Client IP address").placeholder("Any").text())
    }
}

fn with_resource(line: CommandLine, resource: &str, name: &str, is_prefix: bool) -> CommandLine {
    match resource {
        "cluster" => line.flag("cluster"),
        _ if is_prefix => line.option(resource, name).flag("prefixed"),
        _ => line.option(resource, name),
    }
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let form = request.params();
    let permission = choice(form, "permission", &PERMISSIONS)?;
    let resource = choice(form, "resource", &RESOURCES)?;
    let name = if resource == "cluster" { "" } else { form.required("name")? };
    let line = CommandLine::new(&format!("acl {permission}")).arg(form.required("principal")?);
    let line = with_options(line, form, &["operation", "host"]);
    let mut action =
        Action::new("Add ACL", with_resource(line, resource, name, form.flag("prefixed")));
    if permission == "deny" {
        action = action.destructive("This ACL overrides all ACLs that allow the operation.");
    }
    action.run(&request, link("acls", &[])).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let acl = request.params().required("acl")?;
    let action = Action::new("Delete ACL", deletion(acl)?)
        .destructive("The change applies to running clients at once.");
    action.run(&request, link("acls", &[])).await
}

/// The command that deletes this ACL and no other.
fn deletion(json: &str) -> Result<CommandLine, Problem> {
    let ambiguous = || {
        Problem::bad_request(
            "this ACL cannot be selected on its own; use synod acl delete with its principal",
        )
    };
    let acl: Acl = serde_json::from_str(json).map_err(|_| ambiguous())?;
    let (resource, name) = (json_name(acl.resource_type).replace('_', "-"), &acl.name);
    // The command splits topics at commas, so it would match the ACLs of other topics.
    if RESOURCES.iter().all(|it| it.0 != resource) || resource == "topic" && name.contains(',') {
        return Err(ambiguous());
    }
    let line = CommandLine::new("acl delete").arg(&acl.principal);
    let line = with_resource(line, &resource, name, acl.pattern_type == PatternType::Prefixed);
    let line = line.option("permission", json_name(acl.permission));
    Ok(line.option("operation", json_name(acl.operation)).option("host", &acl.host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_that_could_match_other_acls_is_rejected() {
        let delete = |resource_type: &str, name: &str| {
            let acl = json!({
                "resource_type": resource_type, "pattern_type": "literal", "name": name,
                "principal": "User:a", "host": "*", "operation": "read", "permission": "allow",
            });
            deletion(&acl.to_string())
        };
        assert!(delete("topic", "a,b").is_err());
        assert!(delete("delegation_token", "a").is_err());
        assert!(deletion("null").is_err());
        assert!(delete("group", "a,b").is_ok());
    }
}
