//! The request pipeline: guards, authentication, body, handler and response finalization.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use synod_cli::records::Registry;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use crate::action::Notices;
use crate::confirmations::Confirmations;
use crate::pages::overview;
use crate::request::{Context, Params, Request, link};
use crate::response::{Content, Event, Payload, Problem, Response};
use crate::routes::{self, Handler};
use crate::sessions::Sessions;
use crate::settings::Settings;
use crate::{guard, ui};

/// Largest body of a request.
const BODY_SIZE: usize = 16 << 20;

/// Largest body of a request whose user is not known.
const LOGIN_SIZE: usize = 32 << 10;

/// Bytes of the bodies of all requests. Further requests wait.
const BODY_BUDGET: usize = 4 * BODY_SIZE;

/// How long a request's body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// How often an idle stream checks that its user is still authenticated.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(1);

/// How long a page waits while the majority is lost.
const MAJORITY_WAIT: Duration = Duration::from_secs(1);

/// The state that all requests share.
pub(crate) struct App {
    pub(crate) settings: Settings,
    pub(crate) sessions: Sessions,
    pub(crate) confirmations: Confirmations,
    pub(crate) notices: Notices,
    pub(crate) overview: overview::State,
    /// The schema registry, or why its URL is invalid.
    pub(crate) registry: Option<Result<Arc<Registry>, String>>,
    body_budget: Arc<Semaphore>,
}

impl App {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            sessions: Sessions::default(),
            registry: settings.registry_url.as_deref().map(|url| Registry::new(url).map(Arc::new)),
            settings,
            confirmations: Confirmations::default(),
            notices: Notices::default(),
            overview: overview::State::default(),
            body_budget: Arc::new(Semaphore::new(BODY_BUDGET)),
        }
    }

    pub(crate) async fn respond(
        self: Rc<Self>,
        request: hyper::Request<Incoming>,
        peer: IpAddr,
    ) -> hyper::Response<Content> {
        let (head, body) = request.into_parts();
        let mut context = Context::new(self.clone(), head, peer);
        let admitted = self.admit(&mut context, body).await;
        let request = Request(Rc::new(context));
        let response = match admitted {
            Ok((handler, _budget)) => handle(handler, &request).await,
            Err(problem) => Err(problem),
        };
        finish(response.unwrap_or_else(|problem| report(&problem, &request)), &request)
    }

    /// Checks a request and completes its context.
    async fn admit(
        &self,
        context: &mut Context,
        body: Incoming,
    ) -> Result<(Handler, Option<OwnedSemaphorePermit>), Problem> {
        let Context { head, peer, query, params, client, .. } = context;
        let path = head.uri.path();
        // The error pages need the assets, which reveal nothing.
        let is_asset = path.starts_with("/console/assets/");
        let is_public = is_asset
            || [
                "/console",
                "/console/login",
                "/console/logout",
                "/console/oidc-login",
                "/console/oidc-callback",
            ]
            .contains(&path);
        if !is_asset {
            guard::check_host(head, &self.settings)?;
            guard::check_origin(head)?;
            *peer = guard::caller(head, *peer, &self.settings)?;
            guard::check_peer(*peer, &self.settings)?;
        }
        *query = Params::parse(head.uri.query().unwrap_or_default().as_bytes())?;
        if !is_public {
            *client = self.sessions.identify(head, *peer, &self.settings).await?;
            if client.is_none() {
                let message = match self.settings.mechanisms.is_empty() {
                    true => "authenticate with an OAuth token: Authorization: Bearer TOKEN",
                    false => "authenticate as a user of the cluster: curl -u USER:PASSWORD",
                };
                return Err(Problem::new(401, message));
            }
            if !head.method.is_safe() {
                self.settings.check_writable()?;
            }
        }
        let handler;
        (handler, *params) = routes::find(head.method.as_str(), path)?;
        if guard::header(head, "content-encoding")
            .is_some_and(|it| ["gzip", "deflate", "br", "zstd"].contains(&it))
        {
            return Err(Problem::new(
                415,
                "Content-Encoding is not supported; send the body as it is",
            ));
        }
        let (bytes, budget) = self.read_body(body, is_public).await?;
        if is_form(head) {
            params.0.extend(Params::parse(&bytes)?.0);
        }
        params.0.extend(query.0.iter().cloned());
        context.body = bytes;
        Ok((handler, budget))
    }

    async fn read_body(
        &self,
        body: Incoming,
        is_public: bool,
    ) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Problem> {
        let limit = if is_public { LOGIN_SIZE } else { BODY_SIZE };
        let too_large = || Problem::new(413, format!("the request is larger than {limit} bytes"));
        let size = body.size_hint().upper().unwrap_or(limit as u64);
        if size > limit as u64 {
            return Err(too_large());
        }
        let budget = match size {
            0 => None,
            size => self.body_budget.clone().acquire_many_owned(size as u32).await.ok(),
        };
        match timeout(BODY_TIMEOUT, Limited::new(body, limit).collect()).await {
            Ok(Ok(body)) => Ok((body.to_bytes(), budget)),
            Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
            Ok(Err(error)) => Err(Problem::bad_request(format!("cannot read the body: {error}"))),
            Err(_) => Err(Problem::new(408, "the request's body did not arrive in time")),
        }
    }
}

fn is_api(head: &Parts) -> bool {
    !head.uri.path().starts_with("/console")
}

/// The API's bodies are never forms, although `curl -d` labels them so.
fn is_form(head: &Parts) -> bool {
    let content_type = guard::header(head, "content-type").unwrap_or_default();
    !is_api(head) && content_type.starts_with("application/x-www-form-urlencoded")
}

async fn handle(handler: Handler, request: &Request) -> Result<Response, Problem> {
    let result = run(handler, request).await;
    let is_live = request.method() == "GET" && request.query().flag(ui::LIVE);
    match &result {
        Ok(Response { payload: Payload::Page(_), .. }) | Err(_) if is_live => {
            Ok(updates(handler, request.clone(), result))
        }
        _ => result,
    }
}

/// Without a majority, most slow pages would only retry until their timeout.
async fn run(handler: Handler, request: &Request) -> Result<Response, Problem> {
    let mut work = handler(request.clone()).map_err(|problem| request.explain(problem));
    let has_own_timeouts = ["/console/", "/console/topics"].contains(&request.path());
    if request.method() != "GET" || is_api(&request.0.head) || has_own_timeouts {
        return work.await;
    }
    loop {
        if let Ok(result) = timeout(MAJORITY_WAIT, &mut work).await {
            return result;
        } else if (request.settings().is_cut_off.0)() {
            return Err(Problem::new(503, "this broker cannot reach a majority of the cluster"));
        }
    }
}

/// Renders a page again and again, and sends each version that differs from the one before.
fn updates(handler: Handler, request: Request, first: Result<Response, Problem>) -> Response {
    let start = (Some(first), String::new(), ui::RETRY_INTERVAL);
    let events = stream::unfold(start, move |(mut first, sent, mut interval)| {
        let request = request.clone();
        async move {
            loop {
                let result = match first.take() {
                    Some(result) => result,
                    None => {
                        sleep(interval).await;
                        run(handler, &request).await
                    }
                };
                let markup = match result.map(|response| response.payload) {
                    Ok(Payload::Page(page)) => {
                        interval = page.interval.unwrap_or(interval);
                        page.update()
                    }
                    Ok(Payload::Content(_)) => return None,
                    Err(problem) => ui::failed_update(&problem),
                };
                let markup = markup.into_string();
                if markup != sent {
                    return Some((Event::new("page", &markup), (None, markup, interval)));
                }
            }
        }
    });
    Response::events(events.boxed_local())
}

/// The response to a request that failed.
fn report(problem: &Problem, request: &Request) -> Response {
    let needs_login = problem.status == 401 && request.settings().needs_login();
    if is_api(&request.0.head) || request.wants_events() {
        let response = Response::json(&problem.to_json()).status(problem.status);
        // The challenge would make a browser open its own dialog over a page of the console.
        return match needs_login && !request.wants_events() {
            true if request.settings().mechanisms.is_empty() => {
                response.header("www-authenticate", "Bearer")
            }
            true => response.header("www-authenticate", "Basic realm=\"Synod\", charset=\"UTF-8\""),
            false => response,
        };
    }
    if needs_login {
        let next = if request.method() == "GET" { request.link_with(&[]) } else { String::new() };
        let ended = if Sessions::has_cookie(&request.0.head) { "true" } else { "" };
        return Response::redirect(
            request.root() + &link("login", &[("next", &next), ("ended", ended)]),
        );
    }
    Response::from(ui::error_page(problem, request)).status(problem.status)
}

/// Ends a stream with an error once its user is no longer authenticated. The user's connections to
/// the brokers would survive a new password, as those of any Kafka client do.
fn until_revoked(
    chunks: LocalBoxStream<'static, Bytes>,
    request: Request,
    has_events: bool,
) -> LocalBoxStream<'static, Bytes> {
    let checked = stream::unfold(Some((chunks, request)), move |state| async move {
        let (mut chunks, request) = state?;
        loop {
            let next = timeout(REVOCATION_INTERVAL, chunks.next()).await;
            if request.client().ok()?.is_revoked(request.settings()) {
                let message =
                    "the session has ended or the password has changed; authenticate again";
                let error = Problem::new(401, message).to_json().to_string();
                let last =
                    if has_events { Event::new("error", error).encode() } else { error + "\n" };
                return Some((last.into(), None));
            }
            if let Ok(chunk) = next {
                return Some((chunk?, Some((chunks, request))));
            }
        }
    });
    checked.boxed_local()
}

fn finish(response: Response, request: &Request) -> hyper::Response<Content> {
    let Response { status, mut headers, payload } = response;
    let mut finished = hyper::Response::new(match payload {
        Payload::Content(Content::Stream(chunks)) if request.user().is_some() => {
            let has_events = headers.iter().any(|(_, value)| value == "text/event-stream");
            Content::Stream(until_revoked(chunks, request.clone(), has_events))
        }
        Payload::Content(content) => content,
        Payload::Page(page) => {
            headers.push(("content-type", "text/html; charset=utf-8".into()));
            Content::Whole(page.render(request).into_string().into())
        }
    });
    *finished.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    let own = headers.iter().map(|(name, value)| (*name, value.as_str()));
    for (name, value) in guard::HEADERS.into_iter().chain(own) {
        if let Ok(value) = HeaderValue::from_str(value) {
            match name {
                "set-cookie" => _ = finished.headers_mut().append(name, value),
                _ => _ = finished.headers_mut().insert(name, value),
            }
        }
    }
    finished
}
