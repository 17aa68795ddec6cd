//! The schemas of a source that has the built-in registry.

use synod_cluster::metadata::SCHEMA_LEVEL;
use synod_cluster::metadata::mirror::Mirror;
use synod_registry::mirror::Follower;
use synod_registry::{ApiError, Command};

use super::Notes;
use crate::host::Host;
use crate::link::Link;

/// A schema that conflicts with a local one is only a warning, since no promotion could resolve it.
pub(super) async fn copy(
    follower: &mut Follower,
    (host, link): (&Host, &Link),
    mirror: &Mirror,
    notes: &mut Notes,
) {
    let fetch = async |target| fetch(link, target).await;
    if let Err(reason) = follower.follow(host.registry(), mirror.id, fetch).await {
        notes.problem("schemas", reason);
    }
    follower.warnings().iter().for_each(|warning| notes.warn("schemas", warning));
}

/// Whether topics get the source's settings for schema validation. Those of a source with another
/// registry would reject all records here.
pub(super) fn copies_validation(follower: &Follower, host: &Host) -> bool {
    follower.has_registry() && host.image().has_level(SCHEMA_LEVEL)
}

/// The same for a mirror that is not created yet.
pub(super) async fn would_copy_validation(host: &Host, link: &Link) -> bool {
    let subjects = fetch(link, "/subjects?deleted=true&limit=1".into()).await;
    subjects.is_ok_and(|list| list.is_some_and(|list| list != "[]"))
        && host.image().has_level(SCHEMA_LEVEL)
}

/// `None` if the source is Kafka or an older Synod.
async fn fetch(link: &Link, target: String) -> Result<Option<String>, String> {
    let command = Command::SchemaRequest { method: "GET".into(), target, body: String::new() };
    match link.query::<(u16, String)>(&command).await.map_err(|fault| fault.reason)? {
        None => Ok(None),
        Some((200, body)) => Ok(Some(body)),
        Some((_, body)) => {
            Err(serde_json::from_str(&body).map_or(body, |fault: ApiError| fault.message))
        }
    }
}
