//! Logging in and out.

use std::time::Duration;

use maud::html;

use crate::oidc::Provider;
use crate::request::{Params, Request, link};
use crate::response::{Problem, Response};
use crate::sessions::{Cookie, Credentials, random_token};
use crate::ui::{self, Field, Page, Tone};

/// The secret of a login at the identity provider, and the page to show afterwards.
const PENDING: Cookie = Cookie { name: "synod_login", age: Duration::from_secs(600) };

pub(crate) async fn form(request: Request) -> Result<Response, Problem> {
    Ok(match request.settings().needs_login() {
        true => page(&request, None).into(),
        false => Response::redirect("./"),
    })
}

pub(crate) async fn log_in(request: Request) -> Result<Response, Problem> {
    let field = |name| request.params().raw(name).unwrap_or_default().to_owned();
    let credentials = Credentials::Password { user: field("user"), password: field("password") };
    Ok(or_form(&request, begin_session(&request, credentials, None, &field("next")).await))
}

pub(crate) async fn go_to_provider(request: Request) -> Result<Response, Problem> {
    let ((provider, host), secret) = (provider(&request)?, random_token()? + &random_token()?);
    // Browsers drop a cookie of more than 4 KiB.
    let next = request.query().get("next").filter(|it| it.len() < 1024).unwrap_or_default();
    let pending = link("", &[("secret", &secret), ("next", next)]);
    let cookie = PENDING.set(&request.0.head, &pending[1..], request.settings());
    let url = provider.login_url(host, &secret).await;
    Ok(or_form(&request, url.map(|it| Response::redirect(it).header("set-cookie", cookie))))
}

pub(crate) async fn return_from_provider(request: Request) -> Result<Response, Problem> {
    let (head, settings) = (&request.0.head, request.settings());
    let login = async {
        let pending = Params::parse(PENDING.get(head).unwrap_or_default().as_bytes())?;
        let unknown = "this login has expired, or began in another browser; log in again";
        let secret = pending.get("secret").ok_or(Problem::new(401, unknown))?;
        let (provider, host) = provider(&request)?;
        let grant = provider.redeem(host, secret, request.query()).await?;
        let refresh_token = grant.refresh_token.clone();
        let next = pending.get("next").unwrap_or_default();
        let response =
            begin_session(&request, Credentials::Grant(grant), refresh_token, next).await?;
        Ok(response.header("set-cookie", PENDING.set(head, "", settings)))
    };
    Ok(or_form(&request, login.await))
}

fn provider(request: &Request) -> Result<(&Provider, &str), Problem> {
    let provider = request.settings().provider().zip(request.header("host"));
    provider.ok_or_else(|| Problem::not_found("console.oidc_client_id is not set"))
}

async fn begin_session(
    request: &Request,
    credentials: Credentials,
    refresh_token: Option<String>,
    next: &str,
) -> Result<Response, Problem> {
    let (sessions, head, peer) = (&request.app().sessions, &request.0.head, request.0.peer);
    let cookie =
        sessions.log_in(head, peer, credentials, refresh_token, request.settings()).await?;
    Ok(Response::redirect(next_page(next)).header("set-cookie", cookie))
}

fn or_form(request: &Request, result: Result<Response, Problem>) -> Response {
    result.unwrap_or_else(|it| Response::from(page(request, Some(&it))).status(it.status))
}

pub(crate) async fn log_out(request: Request) -> Result<Response, Problem> {
    let cookie = request.app().sessions.log_out(&request.0.head, request.settings());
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
        @if request.query().flag("ended") {
            (ui::notice(Tone::Neutral, html! {
                "Your session has ended: its password was changed, it has expired, or the broker "
                "has restarted. Log in again."
            }))
        }
        @let has_provider = request.settings().provider().is_some();
        @if has_provider {
            a .button.primary href=(link("oidc-login", &[("next", field("next"))])) {
                "Log in with single sign-on"
            }
        }
        @if !request.settings().mechanisms.is_empty() {
            form .fields method="post" action="login" {
                (ui::hidden("next", field("next")))
                (Field::new("user", "User").value(field("user")).required().text())
                (Field::new("password", "Password").required().password())
                button .button.primary[!has_provider] { "Log in" }
            }
        } @else if !has_provider {
            p { "This cluster has only OAuth. Set console.oidc_client_id to log in here." }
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
