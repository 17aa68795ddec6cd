//! Logging in and out.

use maud::html;

use crate::request::Request;
use crate::response::{Problem, Response};
use crate::sessions::Credentials;
use crate::ui::{self, Field, Page};

pub(crate) async fn form(request: Request) -> Result<Response, Problem> {
    Ok(match request.settings().needs_login() {
        true => page(&request, None).into(),
        false => Response::redirect("./"),
    })
}

pub(crate) async fn log_in(request: Request) -> Result<Response, Problem> {
    let field = |name| request.params().raw(name).unwrap_or_default().to_owned();
    let credentials = Credentials { user: field("user"), password: field("password") };
    let sessions = &request.app().sessions;
    Ok(
        match sessions
            .log_in(&request.0.head, request.0.peer, credentials, request.settings())
            .await
        {
            Ok(cookie) => {
                Response::redirect(next_page(&field("next"))).header("set-cookie", cookie)
            }
            Err(problem) => Response::from(page(&request, Some(&problem))).status(problem.status),
        },
    )
}

pub(crate) async fn log_out(request: Request) -> Result<Response, Problem> {
    let cookie = request.app().sessions.log_out(&request.0.head);
    Ok(Response::redirect("login").header("set-cookie", cookie))
}

/// Where the user wanted to go, if that is a page of the console.
fn next_page(next: &str) -> String {
    let page = next.split('?').next().unwrap_or_default();
    let is_page = page.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let is_link = next.bytes().all(|byte| byte.is_ascii_graphic());
    match (is_page || page == "./") && is_link {
        true => format!("./{}", next.trim_start_matches("./")),
        false => "./".into(),
    }
}

fn page(request: &Request, problem: Option<&Problem>) -> Page {
    let field = |name| request.params().get(name).unwrap_or_default();
    let body = html! {
        p .muted { "Use your user of the cluster. You can see and change what your ACLs allow." }
        @if let Some(problem) = problem { (ui::problem(problem)) }
        form .fields method="post" action="login" {
            (ui::hidden("next", field("next")))
            (Field::new("user", "User").value(field("user")).required().text())
            (Field::new("password", "Password").required().password())
            button .button.primary { "Log in" }
        }
    };
    Page::new("", "Log in", body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_never_redirects_outside_the_console() {
        assert_eq!(next_page("topic?name=a%2Fb"), "./topic?name=a%2Fb");
        assert_eq!(next_page("./?page=2"), "./?page=2");
        for next in ["//evil.example", "https://evil.example", "\\\\evil", "../x", "a?\r\nx: y", ""]
        {
            assert_eq!(next_page(next), "./", "{next}");
        }
    }
}
