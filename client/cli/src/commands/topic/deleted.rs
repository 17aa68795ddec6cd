//! `synod topic undelete`, `topic purge` and `topic list --deleted`.

use std::time::{SystemTime, UNIX_EPOCH};

use synod_client::Error;
use synod_client::admin::{Admin, DeletedTopic};
use synod_wire::ErrorCode;

use super::args::{ListArgs, PurgeArgs, UndeleteArgs};
use crate::arguments::topic_names::Patterns;
use crate::terminal::amounts::{bytes, duration};
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, print_table};
use crate::terminal::prompt;

pub(crate) async fn list(args: ListArgs) -> Result<(), Failure> {
    let patterns = args.regex.then(|| Patterns::new(&args.topics)).transpose()?;
    let mut topics = args.admin.admin().await?.deleted_topics().await?;
    topics.retain(|it| match &patterns {
        Some(patterns) => patterns.is_match(&it.name),
        None => args.topics.is_empty() || args.topics.contains(&it.name),
    });
    let now_ms =
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
    let between = |from: i64, to: i64| duration(to.saturating_sub(from).max(0).unsigned_abs());
    let row = |it: &DeletedTopic| {
        [
            it.name.clone(),
            it.id.clone(),
            it.partitions.to_string(),
            bytes(it.size),
            format!("{} ago", between(it.deleted_ms, now_ms)),
            format!("in {}", between(now_ms, it.expires_ms)),
        ]
    };
    args.admin.report(topics, |topics| {
        let rows: Vec<_> = topics.iter().map(row).collect();
        print_table(["TOPIC", "ID", "PARTITIONS", "SIZE", "DELETED", "EXPIRES"], &rows)
    })
}

pub(crate) async fn undelete(args: UndeleteArgs) -> Result<(), Failure> {
    let (admin, id) = (&args.admin.admin().await?, args.id.as_deref());
    for_each(args.admin.json, "topic", &args.topics, |name| async move {
        match &find(admin, &name, id).await?[..] {
            [topic] if topic.name_taken && !args.replace => {
                let message = "a new topic has this name; pass --replace to delete it and restore \
                               the old one";
                Err(rejected(ErrorCode::TOPIC_ALREADY_EXISTS, &name, message))
            }
            [topic] => admin.undelete_topic(topic, args.replace).await.map(|()| Outcome::Restored),
            _ => {
                let message = "several deleted topics have this name; choose one from `synod topic \
                               list --deleted` with --id";
                Err(rejected(ErrorCode::INVALID_REQUEST, &name, message))
            }
        }
    })
    .await
}

pub(crate) async fn purge(args: PurgeArgs) -> Result<(), Failure> {
    let question = format!("Permanently erase the deleted {}?", args.topics.join(", "));
    prompt::confirm_if_possible(args.yes, &question)?;
    let (admin, id) = (&args.admin.admin().await?, args.id.as_deref());
    for_each(args.admin.json, "topic", &args.topics, |name| async move {
        for topic in find(admin, &name, id).await? {
            admin.purge_topic(&topic).await?;
        }
        Ok(Outcome::Purged)
    })
    .await
}

/// The deleted topics of a name, or the one of them with this id. There is at least one.
pub(super) async fn find(
    admin: &Admin,
    name: &str,
    id: Option<&str>,
) -> Result<Vec<DeletedTopic>, Error> {
    let mut topics = admin.deleted_topics_named(name).await?;
    topics.retain(|it| id.is_none_or(|id| it.id == id));
    if topics.is_empty() {
        let message = "no such deleted topic; `synod topic list --deleted` shows those that have \
                       not been purged";
        return Err(rejected(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, name, message));
    }
    Ok(topics)
}

pub(super) fn rejected(code: ErrorCode, name: &str, message: &str) -> Error {
    Error::Broker { code, context: format!("topic {name}").into(), message: message.into() }
}
