//! The other names of settings: released ones, and Kafka's.

/// Released keys that have been renamed, and their current names. Both set the same setting.
pub(super) const ALIASES: [(&str, &str); 5] = [
    ("acl.allow_without_rules", "acl.allow_if_no_acl_found"),
    ("oauth.authority", "oauth.ca_file"),
    ("peers.authority", "peers.ca_file"),
    ("storage.carrier_size", "storage.wal_size"),
    ("tls.authority", "tls.ca_file"),
];

/// The other names of settings, Kafka's and our released ones, each with the current key.
pub(super) fn other_keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    KAFKA_KEYS.into_iter().chain(ALIASES)
}

pub(super) fn current_key(key: &str) -> &str {
    ALIASES.iter().find(|names| names.0 == key).map_or(key, |names| names.1)
}

/// Kafka's names for settings of security, and ours.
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
    (other_keys().find(|names| names.0 == key).map_or(key, |names| names.1), value)
}
