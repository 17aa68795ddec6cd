//! Kafka's names for the settings of security.

/// Each with our key.
pub(super) const KAFKA_KEYS: [(&str, &str); 13] = [
    ("allow.everyone.if.no.acl.found", "acl.allow_if_no_acl_found"),
    ("authorizer.class.name", "acl.enabled"),
    ("connections.max.reauth.ms", "sasl.session_lifetime"),
    ("sasl.enabled.mechanisms", "sasl.mechanisms"),
    ("sasl.oauthbearer.expected.audience", "oauth.audience"),
    ("sasl.oauthbearer.expected.issuer", "oauth.issuer"),
    ("sasl.oauthbearer.jwks.endpoint.url", "oauth.jwks"),
    ("sasl.oauthbearer.sub.claim.name", "oauth.subject_claim"),
    ("ssl.client.auth", "tls.client_auth"),
    ("ssl.keystore.location", "tls.certificate"),
    ("ssl.principal.mapping.rules", "tls.principal_rules"),
    ("ssl.truststore.location", "tls.ca_file"),
    ("super.users", "acl.super_users"),
];

/// A key and its value in our words.
pub(super) fn translate<'a>(key: &'a str, value: &str) -> (&'a str, String) {
    let value = match key {
        "authorizer.class.name" => (!value.trim().is_empty()).to_string(),
        "connections.max.reauth.ms" => format!("{}ms", value.trim()),
        _ => value.to_owned(),
    };
    (KAFKA_KEYS.iter().find(|names| names.0 == key).map_or(key, |names| names.1), value)
}
