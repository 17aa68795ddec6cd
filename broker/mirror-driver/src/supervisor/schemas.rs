//! The schemas of a source that has the built-in registry.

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

/// Whether a mirror that is not created yet would copy the settings for schema validation.
pub(super) async fn would_copy_validation(link: &Link) -> bool {
    let subjects = fetch(link, "/subjects?deleted=true&limit=1".into()).await;
    subjects.is_ok_and(|list| list.is_some_and(|list| list != "[]"))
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
