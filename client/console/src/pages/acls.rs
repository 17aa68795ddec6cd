//! ACLs.

use maud::{Markup, html};
use serde_json::Value;
use synod_client::cli::CommandLine;

use super::view::{Fields, View, choice, with_options};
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
fn label<'a>(labels: &[(&str, &'a str)], value: &'a str) -> &'a str {
    labels.iter().find(|it| it.0 == value.replace('_', "-")).map_or(value, |it| it.1)
}

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let principal = request.params().get("principal");
    let line = principal.into_iter().fold(CommandLine::new("acl list"), CommandLine::arg);
    let view = match View::load(&request, line).await {
        Err(problem) if problem.message.ends_with("(SECURITY_DISABLED)") => {
            let advice = html! {
                p { "Every client may do everything. Set acl.enabled and acl.super_users on all brokers:" }
                (ui::command("synod serve --set acl.enabled=true --set acl.super_users=User:admin"))
            };
            return Ok(Page::new("acls", "ACLs", ui::empty("ACLs are not enabled", advice)).into());
        }
        view => view?,
    };
    let columns = ["Principal", "Permission", "Operation", "Resource", "Name", "Host", ""];
    let empty = html! {
        p { "An ACL allows or denies a principal one operation on a resource. For example:" }
        (ui::command("synod acl allow alice --producer --topic orders"))
    };
    let table = Table::new(&request, &columns).empty(ui::empty("No ACLs", empty));
    let body = html! {
        @if let Some(principal) = principal {
            (ui::notice(Tone::Neutral, html! {
                "These ACLs apply to " (ui::text(principal)) ". " a href="acls" { "Show all" }
            }))
        }
        (table.filter("Filter ACLs"))
        (table.rows(view.items().iter().map(|acl| row(&request, acl)).collect()))
        (view.command())
    };
    let form = ui::form(&request, link("acl-create", &[]), "Add", fields(principal));
    Ok(Page::new("acls", "ACLs", body).tools(ui::dialog(&request, "Add ACL", form)).into())
}

fn row(request: &Request, acl: &Value) -> Vec<Cell> {
    let permission = label(&PERMISSIONS, acl.text("permission"));
    let tone = if permission == "Allow" { Tone::Good } else { Tone::Bad };
    let name = html! {
        (ui::text(acl.text("name")))
        @if acl["pattern_type"] == "prefixed" { " " (ui::badge(Tone::Neutral, "Prefix")) }
    };
    let delete = link("acl-delete", &[("acl", &acl.to_string())]);
    vec![
        acl.text_cell("principal"),
        Cell::markup(ui::badge(tone, permission)).sorted_as(permission),
        Cell::text(label(&OPERATIONS, acl.text("operation"))),
        Cell::text(label(&RESOURCES, acl.text("resource_type"))),
        Cell::markup(name).sorted_as(acl.text("name")),
        acl.text_cell("host"),
        Cell::markup(html! { .actions { (ui::button(request, delete, "Delete", Tone::Bad)) } }),
    ]
}

fn fields(principal: Option<&str>) -> Markup {
    html! {
        (Field::new("principal", "Principal")
            .value(principal.unwrap_or_default())
            .hint("A user name, CN=name for a certificate, or * for all users")
            .required()
            .text())
        (Field::new("permission", "Permission").select(&PERMISSIONS))
        (Field::new("operation", "Operation").select(&OPERATIONS))
        (Field::new("resource", "Resource").select(&RESOURCES))
        (Field::new("name", "Resource name").hint("* for all; the cluster needs no name").text())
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
    let acl = serde_json::from_str(request.params().required("acl")?).unwrap_or_default();
    let action = Action::new("Delete ACL", deletion(&acl)?)
        .destructive("The change applies to running clients at once.");
    action.run(&request, link("acls", &[])).await
}

/// The command that deletes this ACL and no other.
fn deletion(acl: &Value) -> Result<CommandLine, Problem> {
    let (resource, name) = (acl.text("resource_type").replace('_', "-"), acl.text("name"));
    // The command splits topics at commas, so it would match the ACLs of other topics.
    if RESOURCES.iter().all(|it| it.0 != resource) || resource == "topic" && name.contains(',') {
        return Err(Problem::bad_request(
            "this ACL cannot be selected on its own; use synod acl delete with its principal",
        ));
    }
    let line = CommandLine::new("acl delete").arg(acl.text("principal"));
    let line = with_resource(line, &resource, name, acl["pattern_type"] == "prefixed");
    let filters = ["permission", "operation", "host"].into_iter();
    Ok(filters.fold(line, |line, name| line.option(name, acl.text(name))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_deletion_that_could_match_other_acls_is_rejected() {
        assert!(deletion(&json!({"resource_type": "topic", "name": "a,b"})).is_err());
        assert!(deletion(&json!({"resource_type": "delegation_token", "name": "a"})).is_err());
        assert!(deletion(&Value::Null).is_err());
        assert!(deletion(&json!({"resource_type": "group", "name": "a,b"})).is_ok());
    }
}
