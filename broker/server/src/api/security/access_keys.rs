//! Creates, lists and deletes the access keys of the SQS API.

use synod_cluster::controller::request::SecurityItem;
use synod_cluster::security::{AccessKey, Change, Secret};
use synod_wire::ErrorCode;
use synod_wire::jobs::{self, KeyCommand};

use super::alter_security::{Refusal, alter, checked_name, invalid};
use crate::api::operations::{Request, Response};
use crate::clock::unix_time_ms;
use crate::context::Context;
use crate::random::random_id;

pub(crate) async fn handle(request: Request<'_>) -> Response {
    let context = request.context;
    let keys = context.image().security().access_keys.clone();
    let listed = match request.parse()? {
        KeyCommand::ListAccessKeys => keys.iter().map(|(id, key)| described(id, key)).collect(),
        KeyCommand::CreateAccessKey { user } => {
            let random = || random_id().map_err(|error| invalid(error.to_string()));
            let (user, secret) = (checked_name("user name", &user)?.into(), Secret(random()?));
            let key = AccessKey { user, secret, created_ms: unix_time_ms() };
            let id = format!("SYND{:016X}", u128::from_be_bytes(random()?) as u64);
            set(context, &id, Some(key.clone())).await?;
            vec![jobs::AccessKey { secret: Some(key.secret_text()), ..described(&id, &key) }]
        }
        // The controller decides whether it exists: this broker's metadata may be behind.
        KeyCommand::DeleteAccessKey { id } if set(context, &id, None).await? => Vec::new(),
        KeyCommand::DeleteAccessKey { .. } => {
            return Err((ErrorCode::RESOURCE_NOT_FOUND, Some("No access key has this id.".into())));
        }
    };
    Ok(serde_json::to_vec(&listed).unwrap_or_default().into())
}

/// Returns whether that was a change.
async fn set(context: &Context, id: &str, key: Option<AccessKey>) -> Result<bool, Refusal> {
    let change = Change::AccessKeySet { id: checked_name("key id", id)?.into(), key };
    let outcome = alter(context, vec![Ok(SecurityItem::Make(vec![change]))]).await.pop();
    Ok(outcome.transpose()?.is_some_and(|changes| !changes.is_empty()))
}

fn described(id: &str, AccessKey { user, created_ms, .. }: &AccessKey) -> jobs::AccessKey {
    jobs::AccessKey { id: id.into(), user: user.to_string(), created_ms: *created_ms, secret: None }
}
