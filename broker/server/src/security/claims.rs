//! Decides from a token's claims whether it is admitted, and as which user with which groups.
//! Listeners and the console share these rules. `jwt` verifies signatures and times.

use serde_json::Value;
use synod_cluster::config::{OAuthConfig, RequiredClaim};
use synod_wire::security::UNKNOWN_GROUPS;

/// A user's name, and either their `Group:` principals or [`UNKNOWN_GROUPS`].
type TokenUser = (String, Vec<String>);

/// The user of a token, or why it is rejected. The reason may be shown to the token's holder.
pub fn token_user(claims: &Value, config: &OAuthConfig) -> Result<TokenUser, String> {
    if config.issuer.as_deref().is_none_or(|it| claims["iss"] != it) {
        return Err("the token's issuer does not match oauth.issuer".into());
    }
    check_audience(&claims["aud"], config)?;
    let user = claims[&*config.subject_claim].as_str().filter(|user| !user.is_empty());
    let user = user.ok_or("the token lacks the claim named by oauth.subject_claim")?;
    if !config.allow_unverified_email && is_unverified_email(claims, &config.subject_claim, user) {
        return Err("the user name is an email address that the provider has not verified \
                    (email_verified); verify it there, or change oauth.subject_claim"
            .into());
    }
    let groups = match groups(claims, config)? {
        Some(groups) => groups,
        None if config.allow_missing_groups => Vec::new(),
        None => vec![UNKNOWN_GROUPS.into()],
    };
    let mut required = config.required_claims.iter().flat_map(|it| &it.all);
    if let Some(RequiredClaim { name, .. }) = required.find(|it| !meets(claims, it)) {
        return Err(format!("the token's claim {name} does not meet oauth.required_claims"));
    }
    Ok((user.into(), groups))
}

/// Whether the claims say that the user is in any group, even if they do not list it usably.
pub fn has_groups(claims: &Value, config: &OAuthConfig) -> bool {
    match groups(claims, config) {
        Ok(groups) => groups.is_some_and(|it| !it.is_empty()),
        Err(_) => true,
    }
}

/// A token that names audiences is never for others, even if tokens without any are allowed.
fn check_audience(claim: &Value, config: &OAuthConfig) -> Result<(), &'static str> {
    let mut ours = config.audience.iter().flat_map(|all| all.split(',')).map(str::trim);
    match claim {
        Value::Null if config.allow_missing_audience => Ok(()),
        Value::Null => Err("the token has no aud claim; see oauth.allow_missing_audience"),
        _ if ours.any(|ours| items(claim).iter().any(|it| it == ours)) => Ok(()),
        _ => Err("the token's audience does not match oauth.audience"),
    }
}

/// Many providers let users enter any address, and some copy it into the user name.
fn is_unverified_email(claims: &Value, subject_claim: &str, user: &str) -> bool {
    // Entra ID has the second claim in place of the standard one.
    let flags = [&claims["email_verified"], &claims["xms_edov"]];
    let flag = flags.into_iter().find(|it| !it.is_null());
    let is_verified = flag.map(|it| matches!(text(it).as_deref(), Some("true" | "1")));
    if subject_claim.ends_with("email") {
        return is_verified != Some(true);
    }
    let is_copy = claims["email"].as_str().is_some_and(|it| it.eq_ignore_ascii_case(user));
    is_copy && is_verified == Some(false)
}

/// The `Group:` principals. `None`: the claim is missing.
fn groups(claims: &Value, config: &OAuthConfig) -> Result<Option<Vec<String>>, String> {
    let Some(name) = config.groups_claim.as_deref() else { return Ok(Some(Vec::new())) };
    let is_elsewhere = !claims["_claim_names"][name].is_null();
    let is_omitted = name == "groups" && text(&claims["hasgroups"]).is_some_and(|it| it == "true");
    if is_elsewhere || is_omitted {
        return Err(format!(
            "the provider left the claim {name} out of the token, as Entra ID does for a user with \
             too many groups; have it send only the groups that are assigned to the application"
        ));
    }
    let claim = find(claims, name);
    if claim.is_null() {
        return Ok(None);
    }
    let principals = items(claim).iter().map(|it| Some(format!("Group:{}", text(it)?)));
    principals.collect::<Option<_>>().map(Some).ok_or_else(|| {
        format!("the token's claim {name} is not a list of names; check oauth.groups_claim")
    })
}

fn meets(claims: &Value, required: &RequiredClaim) -> bool {
    let is_accepted = |value: &str| match &required.values[..] {
        [] => !matches!(value, "" | "false"),
        values => values.iter().any(|it| it == value),
    };
    let mut values = items(find(claims, &required.name)).iter().filter_map(text);
    match &*required.name {
        "scope" | "scp" => values.any(|it| it.split(' ').any(is_accepted)),
        _ => values.any(|it| is_accepted(&it)),
    }
}

/// A name with dots is a URL or a path.
fn find<'a>(claims: &'a Value, name: &str) -> &'a Value {
    claims.get(name).unwrap_or(name.split('.').fold(claims, |it, key| &it[key]))
}

fn items(claim: &Value) -> &[Value] {
    claim.as_array().map_or(std::slice::from_ref(claim), |it| it)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn config() -> OAuthConfig {
        let issuer = Some("idp".into());
        OAuthConfig { issuer, allow_missing_audience: true, ..OAuthConfig::default() }
    }

    /// The groups of a token that is admitted.
    fn admit(claims: &Value, config: &OAuthConfig) -> Option<String> {
        let mut claims = claims.clone();
        claims["iss"] = json!("idp");
        claims["sub"] = json!("ann");
        token_user(&claims, config).ok().map(|(_, groups)| groups.join(" "))
    }

    #[test]
    fn groups_are_complete_or_unknown_or_the_token_is_rejected() {
        assert_eq!(admit(&json!({"groups": "g"}), &config()).unwrap(), "");
        for (name, claims, expected) in [
            ("groups", json!({"groups": "g", "roles": "r"}), Some("Group:g")),
            ("realm.roles", json!({"realm": {"roles": ["r", 1]}}), Some("Group:r Group:1")),
            ("x.y", json!({"x.y": ["u"]}), Some("Group:u")),
            ("groups", json!({"groups": []}), Some("")),
            ("groups", json!({}), Some(UNKNOWN_GROUPS)),
            ("groups", json!({"groups": null}), Some(UNKNOWN_GROUPS)),
            ("realm", json!({"realm": {"roles": ["r"]}}), None),
            ("groups", json!({"groups": ["g", {"name": "h"}]}), None),
            ("groups", json!({"hasgroups": true}), None),
            ("groups", json!({"_claim_names": {"groups": "src1"}, "groups": []}), None),
            ("roles", json!({"_claim_names": {"groups": "src1"}, "roles": "r"}), Some("Group:r")),
        ] {
            let mut config = OAuthConfig { groups_claim: Some(name.into()), ..config() };
            assert_eq!(admit(&claims, &config).as_deref(), expected, "{claims}");
            config.allow_missing_groups = true;
            let expected = expected.map(|it| it.replace(UNKNOWN_GROUPS, ""));
            assert_eq!(admit(&claims, &config), expected, "{claims}");
        }
    }

    #[test]
    fn email_address_names_a_user_only_if_it_is_verified() {
        for (subject_claim, mut claims, is_admitted) in [
            ("email", json!({"email_verified": true}), true),
            ("email", json!({"email_verified": "true"}), true),
            ("email", json!({"xms_edov": true}), true),
            ("email", json!({"email_verified": false, "xms_edov": true}), false),
            ("email", json!({"email_verified": "false"}), false),
            ("email", json!({}), false),
            ("sub", json!({"email_verified": false}), true),
            ("upn", json!({"upn": "Ann@acme.example", "email_verified": false}), false),
            ("upn", json!({"upn": "ann@acme.example"}), true),
        ] {
            claims["email"] = json!("ann@acme.example");
            let mut config = OAuthConfig { subject_claim: subject_claim.into(), ..config() };
            assert_eq!(admit(&claims, &config).is_some(), is_admitted, "{claims}");
            config.allow_unverified_email = true;
            assert!(admit(&claims, &config).is_some(), "{claims}");
        }
    }

    #[test]
    fn every_required_claim_must_have_one_of_its_values() {
        let claims = json!({
            "org": "not acme", "realm": {"roles": ["a", "b"]}, "scope": "openid kafka",
            "mfa": true, "staff": false, "teams": [],
        });
        let is_met = |required: &str| {
            let required_claims = Some(required.parse().unwrap());
            admit(&claims, &OAuthConfig { required_claims, ..config() }).is_some()
        };
        for required in ["org", "org=not acme,mfa=true", "realm.roles=c|b", "scope=kafka"] {
            assert!(is_met(required), "{required}");
        }
        for required in ["tid", "tid=null", "org=acme", "org,scope=kaf", "staff", "teams"] {
            assert!(!is_met(required), "{required}");
        }
    }

    #[test]
    fn allowing_a_missing_audience_admits_no_token_for_another_one() {
        for audience in [Some("synod".into()), None] {
            let is_named = audience.is_some();
            let config =
                OAuthConfig { audience, allow_missing_audience: true, ..OAuthConfig::default() };
            let claims = [Value::Null, json!("synod"), json!("other"), json!([])];
            assert_eq!(
                claims.map(|it| check_audience(&it, &config).is_ok()),
                [true, is_named, false, false]
            );
        }
    }
}
