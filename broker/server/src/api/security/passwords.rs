//! Lets an administrator compare a password with a user's, without sending or changing it.

use serde_json::json;
use synod_wire::security::PasswordCommand;

use crate::api::operations::{Request, Response};

pub(crate) async fn handle(request: Request<'_>) -> Response {
    let users = request.context.image().security().users.clone();
    let stored = |user: &str| users.get(user).into_iter().flat_map(|all| all.values());
    let response = match request.parse()? {
        PasswordCommand::DescribeSalts { user } => {
            stored(&user).map(|it| json!([it.mechanism, it.salt, it.iterations])).collect()
        }
        PasswordCommand::CompareCredentials { user, credentials } => {
            json!(stored(&user).map(|credential| &**credential).eq(&credentials))
        }
    };
    Ok(response.to_string().into())
}
