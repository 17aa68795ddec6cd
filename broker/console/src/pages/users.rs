//! SCRAM users.

use maud::html;
use synod_cli::CommandLine;
use synod_cli::reports::ListedUser;

use super::view::View;
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone};

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::<Vec<ListedUser>>::load(&request, CommandLine::new("user list")).await?;
    let rows = view.report.iter().map(|user| {
        let name = &user.name;
        let mechanisms = user.credentials.iter().map(|it| it.mechanism);
        let delete = link("user-delete", &[("name", name)]);
        let actions = html! {
            .actions {
                a .button href=(link("acls", &[("principal", &format!("User:{name}"))])) { "ACLs" }
                (ui::button(&request, delete, "Delete", Tone::Bad))
            }
        };
        let mechanisms = Vec::from_iter(mechanisms).join(", ");
        vec![Cell::text(name), Cell::text(mechanisms), Cell::markup(actions)]
    });
    let empty = html! {
        p { "Users authenticate with a password on listeners that have SASL enabled." }
        (ui::example(&request, "synod user create alice"))
    };
    let table =
        Table::new(&request, &["User", "Mechanisms", ""]).empty(ui::empty("No users", empty));
    let body = html! { (table.filter("Filter users")) (table.rows(rows.collect())) (view.command(&request)) };
    let dialog = |title, action, submit| {
        let fields = html! {
            (Field::new("name", "User name").required().text())
            // The browser must not fill in the password that it has saved for the login.
            label .field {
                span { "New password" }
                input type="password" name="password" autocomplete="new-password" required;
            }
        };
        ui::dialog(&request, title, ui::form(&request, link(action, &[]), submit, fields))
    };
    let tools = html! {
        (dialog("Change password", "user-password", "Change"))
        (dialog("Create user", "user-create", "Create"))
    };
    Ok(Page::new("users", "Users", body).tools(tools).into())
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    set_password(&request, "Create user", false).await
}

pub(crate) async fn change_password(request: Request) -> Result<Response, Problem> {
    set_password(&request, "Change password", true).await
}

/// One command does both, so the check keeps a typo from replacing another user's password.
async fn set_password(
    request: &Request,
    title: &str,
    must_exist: bool,
) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let name = name.strip_prefix("User:").unwrap_or(name);
    match request.admin().await?.users().await?.iter().any(|user| user.name == name) {
        true if !must_exist => {
            return Err(Problem::new(409, format!("user {name} already exists")));
        }
        false if must_exist => return Err(Problem::not_found(format!("there is no user {name}"))),
        _ => {}
    }
    let line = CommandLine::new("user create").arg(request.params().required("name")?);
    // The form is the confirmation, because another page would have to contain the password.
    let line = if must_exist { line.flag("yes") } else { line };
    let line = line.input(request.params().required("password")?);
    Action::new(title, line).run(request, link("users", &[])).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("user delete").arg(request.params().required("name")?);
    let action = Action::new("Delete user", line).destructive(
        "The user can no longer authenticate; its ACLs and quotas are kept. Deleting the last \
         super user leaves the cluster without an administrator.",
    );
    action.run(&request, link("users", &[])).await
}
