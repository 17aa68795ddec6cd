//! Chooses the token with which a single sign-on session connects to the cluster.
//!
//! Brokers trust only the groups in that token. So if the provider reports groups anywhere, a token
//! without them is not used.

use std::rc::Rc;

use serde_json::Value;

use super::Client;
use crate::oidc::Grant;
use crate::response::Problem;
use crate::tokens::{Tokens, claims, display_name};

/// A client for each token to try, with the access token first.
pub(super) async fn clients(grant: &Grant, tokens: &Tokens) -> Result<Vec<Rc<Client>>, Problem> {
    let has_groups = |claims: &Value| tokens.has_groups.as_ref().is_some_and(|it| it(claims));
    let issued = [("access", Some(&grant.access_token)), ("ID", grant.id_token.as_ref())];
    let jwts = issued.into_iter().filter_map(|(kind, token)| Some((kind, token?, claims(token?)?)));
    let jwts = Vec::from_iter(jwts);
    if jwts.is_empty() {
        return Err(Problem::new(401, "the provider has sent no JWT"));
    }
    let is_in_groups = jwts.iter().any(|(_, _, claims)| has_groups(claims));
    let name = jwts.iter().rev().find_map(|(_, _, claims)| display_name(claims));

    let mut usable = Vec::new();
    let mut reasons = Vec::new();
    for (kind, token, claims) in &jwts {
        match Client::with_token(token, name, tokens) {
            Err(reason) => reasons.push(format!("{kind} token: {reason}")),
            Ok(_) if is_in_groups && !has_groups(claims) => reasons.push(format!(
                "{kind} token: your groups are only in the other token; have the provider add \
                 oauth.groups_claim to this one"
            )),
            Ok(client) => usable.push(client),
        }
    }
    if usable.is_empty() {
        return Err(Problem::new(401, reasons.join(". ")));
    }
    if !is_in_groups
        && tokens.has_groups.is_some()
        && let Some(provider) = &tokens.provider
        && has_groups(&provider.user_info(&grant.access_token).await?)
    {
        let reason = "your groups are only at the provider's userinfo endpoint; have the provider \
                      add oauth.groups_claim to the ID token or the access token";
        return Err(Problem::new(401, reason));
    }
    Ok(usable)
}
