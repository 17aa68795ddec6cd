//! `synod topic delete`

use std::collections::BTreeMap;

use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::{ErrorCode, Uuid};

use super::args::DeleteArgs;
use super::deleted;
use crate::arguments::topic_names::{self, Patterns, suggesting};
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::Failure;
use crate::terminal::plan::{self, Exact};
use crate::terminal::prompt;

/// The ids of the topics that a user has confirmed, by their names.
type Ids = BTreeMap<String, Uuid>;

pub(super) async fn run(args: DeleteArgs) -> Result<(), Failure> {
    let patterns = args.regex.then(|| Patterns::new(&args.topics)).transpose()?;
    let admin = &args.admin.admin().await?;
    let names = match patterns {
        Some(patterns) if args.if_exists => patterns.matches(admin.cluster()).await?,
        Some(patterns) => patterns.some_matches(admin.cluster()).await?,
        None => args.topics.clone(),
    };
    let ids = &confirm(admin, &args, &names).await?;
    let DeleteArgs { purge, if_exists, .. } = args;
    for_each(args.admin.json, "topic", &names, |name| async move {
        let id = ids.get(&name).copied().unwrap_or_default();
        match delete(admin, &name, id, purge).await {
            Ok(outcome) => Ok(outcome),
            Err(error) if if_exists && is_unknown(&error) => Ok(Outcome::Missing),
            Err(error) => suggesting(admin.cluster(), &name, Err(error)).await,
        }
    })
    .await
}

/// A script deletes whichever topics have these names, so it gets no ids.
async fn confirm(admin: &Admin, args: &DeleteArgs, names: &[String]) -> Result<Ids, Failure> {
    if args.regex && !args.yes && !names.is_empty() {
        let ids = ids_of(admin, names).await?;
        return topic_names::confirm("delete", names).map(|()| ids);
    }
    let verb = if args.purge { "Permanently delete" } else { "Delete" };
    let question = format!("{verb} {} and all records?", names.join(", "));
    if args.regex || !plan::is_shown(args.yes) {
        return prompt::confirm_if_possible(args.yes || args.regex, &question).map(|()| Ids::new());
    }
    let make = async |_: Option<&_>| {
        let facts = ids_of(admin, names).await?;
        let consequence = question.clone();
        Ok(Exact { facts, consequence, conflict: "a topic has been deleted or created again" })
    };
    Ok(plan::agree(args.yes, make).await?.facts)
}

/// Of those that exist. The deletion reports the others.
async fn ids_of(admin: &Admin, names: &[String]) -> Result<Ids, Error> {
    let mut topics = admin.topics().await?;
    topics.retain(|topic| names.iter().any(|name| **name == *topic.name));
    Ok(topics.iter().map(|topic| (topic.name.to_string(), topic.id)).collect())
}

/// `purge` erases the topic too, but no topic that had its name before.
async fn delete(admin: &Admin, name: &str, id: Uuid, purge: bool) -> Result<Outcome, Error> {
    if !purge {
        return admin.delete_topic_with_id(name, id).await.map(|()| Outcome::Deleted);
    }
    let outcome = admin.delete_and_purge_topic_with_id(name, id).await;
    if outcome.as_ref().is_err_and(is_unknown) && deleted::find(admin, name, None).await.is_ok() {
        let message = "it is already deleted; erase it with `synod topic purge`";
        return Err(deleted::rejected(ErrorCode::INVALID_REQUEST, name, message));
    }
    outcome.map(|()| Outcome::Purged)
}

fn is_unknown(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID)
    )
}
