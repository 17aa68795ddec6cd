//! Confluent's REST API, without HTTP: a method, a target and a body lead to a status and a body.

mod input;
mod schemas;
mod settings;
mod subjects;
mod transfer;

use input::{Parameters, Target, number_of, subject_of};
use serde::Serialize;
use serde_json::json as object;
use synod_cluster::text::shown;
use synod_schemas::SchemaKey;
use synod_schemas::api::ApiError;
use synod_wire::security::Operation;

use crate::client::Client;
use crate::edit::Against;
use crate::errors::{FORBIDDEN, NO_ROUTE, NO_SCHEMA, Result, STORE_FAILED, error};

/// The permissions of a request's user.
///
/// A subject has the ACLs of a topic: `orders-key` and `orders-value` those of `orders`, and any
/// other those of a topic with its own name.
pub trait User {
    /// Whether the user may do this to a topic, or else to the cluster. A denial is audited.
    fn is_allowed(&self, operation: Operation, topic: Option<&str>) -> bool;

    /// Whether a listing may show what belongs to a topic, or else to the cluster.
    fn may_describe(&self, topic: Option<&str>) -> bool;

    /// Writes a change to the audit log.
    fn note_change(&self, change: &str);
}

/// An HTTP status and JSON, or a schema's text.
pub type Response = (u16, String);

/// `target` is the path with the query.
pub async fn respond(
    client: &Client,
    user: &dyn User,
    method: &str,
    target: &str,
    body: String,
) -> Response {
    let routed = async {
        let Target { segments, parameters } = Target::parse(target)?;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        Request { client, user, parameters }.route(method, &segments, body).await
    };
    routed.await.map_or_else(|fault| failure(&fault), |body| (200, body))
}

/// The response for an error.
pub fn failure(fault: &ApiError) -> Response {
    (fault.status(), serde_json::to_string(fault).unwrap_or_default())
}

struct Request<'a> {
    client: &'a Client,
    user: &'a dyn User,
    parameters: Parameters,
}

impl Request<'_> {
    async fn route(&self, method: &str, path: &[&str], body: String) -> Result<String> {
        match (method, path) {
            ("GET" | "POST", []) => Ok("{}".into()),
            ("GET", ["contexts"]) => json(&["."]),
            ("GET", ["v1", "metadata", "id"]) => {
                let id = self.client.cluster_id();
                let clusters = object!({"kafka-cluster": id, "schema-registry-cluster": id});
                json(&object!({"scope": {"path": [], "clusters": clusters}, "id": ""}))
            }
            ("GET", ["v1", "metadata", "version"]) => {
                json(&object!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}))
            }
            ("GET", ["schemas"]) => self.list_schemas().await,
            ("GET", ["schemas", "types"]) => json(&["JSON", "PROTOBUF", "AVRO"]),
            ("GET", ["schemas", kind @ ("ids" | "guids"), name, rest @ ..]) => {
                let key = match *kind {
                    "ids" => name.parse().ok().map(SchemaKey::Id),
                    _ => name.parse().ok().map(SchemaKey::Guid),
                };
                let unknown = || error(NO_SCHEMA, format!("Schema {} not found.", shown(name)));
                self.read_schema(key.ok_or_else(unknown)?, rest).await
            }
            ("GET", ["subjects"]) => self.list_subjects().await,
            (_, ["subjects", subject, rest @ ..]) => {
                self.route_subject(method, subject_of(subject)?, rest, body).await
            }
            ("POST", ["compatibility", "subjects", subject, "versions", rest @ ..]) => {
                let against = match rest {
                    [] => Against::AsConfigured,
                    [number] => number_of(number)?.map_or(Against::Latest, Against::Version),
                    _ => return Err(no_route()),
                };
                self.check_compatibility(subject_of(subject)?, against, body).await
            }
            (_, [kind @ ("config" | "mode"), rest @ ..]) if rest.len() < 2 => {
                let subject = rest.first().map_or(Ok(""), |subject| subject_of(subject))?;
                match (method, *kind) {
                    ("GET", "config") => self.read_config(subject).await,
                    ("PUT", "config") => self.set_config(subject, &body).await,
                    ("DELETE", "config") => self.delete_config(subject).await,
                    ("GET", _) => self.read_mode(subject).await,
                    ("PUT", _) => self.set_mode(subject, &body).await,
                    ("DELETE", _) => self.delete_mode(subject).await,
                    _ => Err(no_route()),
                }
            }
            ("GET", ["synod", "export"]) => self.export().await,
            ("POST", ["synod", "import"]) => self.import(body).await,
            _ => Err(no_route()),
        }
    }

    async fn route_subject(
        &self,
        method: &str,
        subject: &str,
        path: &[&str],
        body: String,
    ) -> Result<String> {
        match (method, path) {
            ("POST", []) => self.find(subject, body).await,
            ("DELETE", []) => self.delete_subject(subject).await,
            ("GET", ["versions"]) => self.list_versions(subject).await,
            ("POST", ["versions"]) => self.register(subject, body).await,
            ("GET", ["versions", number]) => {
                json(&self.read_version(subject, number_of(number)?).await?)
            }
            ("GET", ["versions", number, "schema"]) => {
                Ok(self.read_version(subject, number_of(number)?).await?.schema)
            }
            ("GET", ["versions", number, "referencedby"]) => {
                self.list_referrers(subject, number_of(number)?).await
            }
            ("DELETE", ["versions", number]) => {
                self.delete_version(subject, number_of(number)?).await
            }
            _ => Err(no_route()),
        }
    }

    /// The empty subject is the whole registry.
    fn authorize(&self, operation: Operation, subject: &str) -> Result<()> {
        let topic = topic_of(subject);
        if self.user.is_allowed(operation, topic) {
            return Ok(());
        }
        let resource =
            topic.map_or("the cluster".into(), |topic| format!("the topic '{}'", shown(topic)));
        Err(error(
            FORBIDDEN,
            format!("The request needs the permission {} on {resource}.", operation.name()),
        ))
    }

    fn shows(&self, subject: &str) -> bool {
        self.user.may_describe(topic_of(subject))
    }

    /// As [`json`], for a value that may be large.
    async fn large_json(&self, value: impl Serialize + Send + 'static) -> Result<String> {
        self.client.offload(move || json(&value)).await?
    }
}

fn topic_of(subject: &str) -> Option<&str> {
    let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
    (!subject.is_empty()).then_some(topic.unwrap_or(subject))
}

fn json(value: &impl Serialize) -> Result<String> {
    serde_json::to_string(value).map_err(|fault| error(STORE_FAILED, fault))
}

fn no_route() -> ApiError {
    error(NO_ROUTE, "The schema registry has no such route.")
}
