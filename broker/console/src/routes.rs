//! The table of routes.

use futures_util::future::LocalBoxFuture;
use percent_encoding::percent_decode_str;

use crate::request::{Params, Request};
use crate::response::{Problem, Response};
use crate::{api, assets, confirmations, pages};

pub(crate) type Handler = fn(Request) -> LocalBoxFuture<'static, Result<Response, Problem>>;

struct Route {
    /// An HTTP method, or `*` for all.
    method: &'static str,
    pattern: &'static str,
    handler: Handler,
}

macro_rules! route {
    ($method:literal, $pattern:literal, $handler:path) => {
        Route { method: $method, pattern: $pattern, handler: |it| Box::pin($handler(it)) }
    };
}

/// All pages are directly under `/console/`, so that the same relative link works on each. Names
/// go into the query, because browsers rewrite a path segment such as `..`.
const ROUTES: &[Route] = &[
    route!("GET", "/console", pages::add_slash),
    route!("GET", "/console/assets/{name}", assets::serve),
    route!("GET", "/console/login", pages::login::form),
    route!("POST", "/console/login", pages::login::log_in),
    route!("POST", "/console/logout", pages::login::log_out),
    route!("GET", "/console/oidc-login", pages::login::go_to_provider),
    route!("GET", "/console/oidc-callback", pages::login::return_from_provider),
    route!("GET", "/console/account", pages::account::show),
    route!("POST", "/console/confirm", confirmations::confirm),
    route!("GET", "/console/", pages::overview::show),
    route!("GET", "/console/attention", pages::overview::attention::show),
    // Topics and records
    route!("GET", "/console/topics", pages::topics::list::show),
    route!("POST", "/console/topic-create", pages::topics::list::create),
    route!("POST", "/console/topic-delete", pages::topics::list::delete),
    route!("GET", "/console/deleted-topics", pages::topics::deleted::show),
    route!("POST", "/console/topic-undelete", pages::topics::deleted::undelete),
    route!("POST", "/console/topic-purge", pages::topics::deleted::purge),
    route!("GET", "/console/topic", pages::topics::records::show),
    route!("GET", "/console/topic-export", pages::topics::records::export),
    route!("POST", "/console/topic-produce", pages::topics::produce::produce),
    route!("GET", "/console/topic-partitions", pages::topics::partitions::show),
    route!("POST", "/console/topic-partitions", pages::topics::partitions::add),
    route!("GET", "/console/topic-settings", pages::topics::settings::show),
    route!("POST", "/console/topic-settings", pages::topics::settings::change),
    route!("GET", "/console/topic-summary", pages::topics::summary::show),
    route!("GET", "/console/topic-consumers", pages::topics::consumers::show),
    route!("GET", "/console/topic-acls", pages::acls::list),
    route!("POST", "/console/topic-empty", pages::topics::list::empty),
    route!("GET", "/console/record", pages::topics::record::show),
    route!("POST", "/console/record-again", pages::topics::produce::again),
    route!("GET", "/api/v1/topics/{topic}/records", api::records::read),
    route!("POST", "/api/v1/topics/{topic}/records", api::records::produce),
    route!("GET", "/console/schemas", pages::schemas::list),
    route!("GET", "/console/schema", pages::schemas::show),
    route!("POST", "/console/schema-config", pages::schemas::configure),
    route!("POST", "/console/schema-delete", pages::schemas::delete),
    // Groups and operations
    route!("GET", "/console/groups", pages::groups::list),
    route!("GET", "/console/group", pages::groups::show),
    route!("POST", "/console/group-reset", pages::groups::reset),
    route!("POST", "/console/group-delete", pages::groups::delete),
    route!("GET", "/console/queues", pages::queues::list),
    route!("GET", "/console/queue", pages::queues::show),
    route!("GET", "/console/queue-jobs", pages::queues::jobs::list),
    route!("GET", "/console/queue-job", pages::queues::jobs::show),
    route!("POST", "/console/job-cancel", pages::queues::jobs::cancel),
    route!("POST", "/console/job-run", pages::queues::jobs::run),
    route!("POST", "/console/queue-send", pages::queues::jobs::send),
    route!("POST", "/console/queue-create", pages::queues::create),
    route!("POST", "/console/queue-alter", pages::queues::alter),
    route!("POST", "/console/queue-pause", pages::queues::pause),
    route!("POST", "/console/queue-resume", pages::queues::resume),
    route!("POST", "/console/queue-reset", pages::queues::reset),
    route!("POST", "/console/queue-delete", pages::queues::delete),
    route!("GET", "/console/dead-letters", pages::dead_letters::list),
    route!("POST", "/console/queue-redrive", pages::dead_letters::redrive),
    route!("POST", "/console/queue-discard", pages::dead_letters::discard_matching),
    route!("POST", "/console/dead-letter-retry", pages::dead_letters::retry),
    route!("POST", "/console/dead-letter-discard", pages::dead_letters::discard),
    route!("POST", "/console/queue-purge", pages::queues::purge),
    route!("GET", "/console/schedules", pages::schedules::list),
    route!("GET", "/console/schedule", pages::schedules::show),
    route!("POST", "/console/schedule-create", pages::schedules::create),
    route!("POST", "/console/schedule-cancel", pages::schedules::cancel),
    route!("POST", "/console/schedule-drop", pages::schedules::drop_all),
    route!("GET", "/console/keys", pages::keys::list),
    route!("GET", "/console/key", pages::keys::show),
    route!("POST", "/console/key-put", pages::keys::put),
    route!("POST", "/console/key-delete", pages::keys::delete),
    route!("GET", "/console/locks", pages::locks::list),
    route!("POST", "/console/lock-release", pages::locks::release),
    route!("GET", "/console/brokers", pages::brokers::list),
    route!("POST", "/console/broker-operate", pages::brokers::operate),
    route!("GET", "/console/broker", pages::broker::show),
    route!("GET", "/console/settings", pages::settings::show),
    route!("POST", "/console/settings", pages::settings::change),
    route!("GET", "/console/reassignments", pages::reassignments::list),
    route!("POST", "/console/reassign", pages::reassignments::start),
    route!("POST", "/console/reassign-cancel", pages::reassignments::cancel),
    route!("GET", "/console/mirrors", pages::mirrors::list),
    route!("GET", "/console/mirror", pages::mirrors::show),
    route!("POST", "/console/mirror-create", pages::mirrors::create),
    route!("POST", "/console/mirror-operate", pages::mirrors::operate),
    route!("GET", "/console/backups", pages::backups::list),
    route!("POST", "/console/backup-create", pages::backups::create),
    route!("POST", "/console/backup-restore", pages::backups::restore),
    route!("POST", "/console/backup-cancel", pages::backups::cancel),
    route!("POST", "/console/backup-delete", pages::backups::delete),
    route!("POST", "/console/backup-resume-retention", pages::backups::resume_retention),
    route!("GET", "/console/transactions", pages::transactions::list),
    route!("POST", "/console/transaction-abort", pages::transactions::abort),
    route!("GET", "/console/connections", pages::connections::list),
    route!("GET", "/console/users", pages::users::list),
    route!("POST", "/console/user-create", pages::users::create),
    route!("POST", "/console/user-password", pages::users::change_password),
    route!("POST", "/console/user-delete", pages::users::delete),
    route!("GET", "/console/acls", pages::acls::list),
    route!("POST", "/console/acl-create", pages::acls::create),
    route!("POST", "/console/acl-delete", pages::acls::delete),
    route!("GET", "/console/quotas", pages::quotas::list),
    route!("POST", "/console/quota-set", pages::quotas::set),
    route!("POST", "/console/quota-delete", pages::quotas::delete),
    route!("GET", "/console/api", pages::api::show),
    // API
    route!("POST", "/api/v1/queues/{queue}/send", api::jobs::send),
    route!("POST", "/api/v1/queues/{queue}/receive", api::jobs::receive),
    route!("POST", "/api/v1/queues/{queue}/acknowledge", api::jobs::acknowledge),
    route!("POST", "/api/v1/queues/{queue}/release", api::jobs::release),
    route!("POST", "/api/v1/queues/{queue}/reject", api::jobs::reject),
    route!("POST", "/api/v1/queues/{queue}/extend", api::jobs::extend),
    route!("GET", "/api/v1/openapi.json", api::openapi::serve),
    route!("*", "/api/v1/*", api::admin::handle),
];

/// The handler of a request, and the parameters in its path.
pub(crate) fn find(method: &str, path: &str) -> Result<(Handler, Params), Problem> {
    let method = if method == "HEAD" { "GET" } else { method };
    let mut allowed = Vec::new();
    for route in ROUTES {
        match matches(route.pattern, path) {
            Some(params) if [method, "*"].contains(&route.method) => {
                return Ok((route.handler, params));
            }
            Some(_) => allowed.push(route.method),
            None => {}
        }
    }
    Err(match allowed.is_empty() {
        true => Problem::not_found(format!("there is no page at {path}")),
        false => Problem::new(405, format!("{path} takes {}", allowed.join(" and "))),
    })
}

/// The decoded `{parameters}` of a path that fits the pattern. A final `*` matches any rest.
pub(crate) fn matches(pattern: &str, path: &str) -> Option<Params> {
    let mut params = Params::default();
    let mut segments = path.split('/');
    for expected in pattern.split('/') {
        let segment = segments.next()?;
        match expected.strip_prefix('{').and_then(|name| name.strip_suffix('}')) {
            Some(name) if !segment.is_empty() => {
                let value = percent_decode_str(segment).decode_utf8().ok()?;
                params.0.push((name.into(), value.into()));
            }
            None if expected == "*" => return Some(params),
            None if expected == segment => {}
            _ => return None,
        }
    }
    segments.next().is_none().then_some(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_parameter_is_one_decoded_segment() {
        let params = matches("/groups/{id}/lag", "/groups/a%2Fb+c/lag").expect("a match");
        assert_eq!(params.get("id"), Some("a/b+c"));
        for path in ["/groups//lag", "/groups/a/b/lag", "/groups/a/lag/", "/groups/%ff/lag"] {
            assert!(matches("/groups/{id}/lag", path).is_none(), "{path}");
        }
    }
}
