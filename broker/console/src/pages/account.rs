//! The principals of the user who is logged in.

use maud::{Html, html};
use synod_client::wire::security::UNKNOWN_GROUPS;

use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Page};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let user = request.user().ok_or_else(|| Problem::not_found("this console has no login"))?;
    let groups = html! {
        @if user.groups.is_empty() {
            "None"
        } @else if user.groups == [UNKNOWN_GROUPS] {
            "Unknown, because your token lacks the claim named by oauth.groups_claim. "
            "Every ACL that denies a group applies to you."
        } @else {
            @for group in &user.groups { div { (acls_link(group)) } }
        }
    };
    let facts = ui::facts(&[
        ("Name", ui::text(&user.display_name)),
        ("Principal", acls_link(&format!("User:{}", user.name))),
        ("Groups", groups),
    ]);
    Ok(Page::new("account", "Account", ui::card("", facts)).into())
}

fn acls_link(principal: &str) -> Html {
    html! { a href=(link("acls", &[("principal", principal)])) { (ui::text(principal)) } }
}
