//! The rows for TLS, authentication, authorization and the console.

use std::time::Duration;

use super::{DAY, Setting, Value, dotted, expected_of, read_within};

pub(super) static SETTINGS: &[Setting] = &[
    setting!(
        tls.certificate,
        "PEM, JKS or PKCS#12 file with this broker's certificate. It is reloaded when it changes."
    ),
    setting!(
        tls.key,
        "PEM file with the private key of tls.certificate. Unset: the certificate file."
    ),
    setting!(tls.ca_file, "PEM, JKS or PKCS#12 file with the CAs that verify clients and brokers."),
    setting!(tls.key_alias, "Alias of the key in a store with several. Unset: the most suitable."),
    setting!(tls.keystore_password, "Password of a store in tls.certificate, or file:PATH."),
    setting!(tls.key_password, "Password of the key in a JKS store, if it differs, or file:PATH."),
    setting!(tls.truststore_password, "Password of a store in tls.ca_file, or file:PATH."),
    setting!(
        tls.client_auth,
        "Whether clients of an SSL listener must present a certificate (mTLS)."
    ),
    setting!(
        tls.principal_rules,
        "Mapping from a certificate subject to a user name: RULE:REGEX/REPLACEMENT/[L|U],... or \
         DEFAULT."
    ),
    setting!(sasl.mechanisms, "SASL mechanisms that SASL listeners accept."),
    setting!(
        sasl.session_lifetime,
        Duration::ZERO..=DAY * 365,
        "Time after which a client must reauthenticate. 0: only when its token expires."
    ),
    setting!(oauth.jwks, "File or URL of the JSON Web Key Set (JWKS) that verifies tokens."),
    setting!(
        oauth.ca_file,
        "PEM file with the CA certificates that verify the oauth.jwks URL. Unset: the system's \
         CAs."
    ),
    setting!(oauth.issuer, "Required issuer (iss claim) of tokens."),
    setting!(
        oauth.audience,
        "Comma-separated audiences. A token's aud claim must contain one of them."
    ),
    setting!(
        oauth.allow_missing_audience,
        "Whether tokens without aud are accepted. Any service that receives such a token can use \
         it here."
    ),
    setting!(oauth.subject_claim, "Token claim that contains the user name."),
    setting!(oauth.groups_claim, "Token claim with the user's groups, for Group: principals."),
    setting!(
        oauth.allow_missing_groups,
        "Whether a token without oauth.groups_claim is in no group. Otherwise every ACL that \
         denies a group applies to it."
    ),
    setting!(
        oauth.allow_unverified_email,
        "Whether a user name may be an email address that the provider has not verified."
    ),
    setting!(oauth.required_claims, "Claims that every token must have, with their values."),
    setting!(
        acl.enabled,
        "Whether the cluster enforces ACLs. Unset: it does if another acl.* setting is set, or if \
         it did before."
    ),
    setting!(acl.super_users, "Principals that may perform any operation, regardless of ACLs."),
    setting!(
        acl.allow_if_no_acl_found,
        "Whether a resource without any ACL is accessible to all users."
    ),
    setting!(
        peers.tls,
        "Mutual TLS (mTLS) between brokers. In a running cluster, roll out the values one at a \
         time, in order."
    ),
    setting!(
        peers.certificate,
        "PEM certificate presented to other brokers, issued for node-ID.synod.internal. Unset: \
         tls.certificate."
    ),
    setting!(
        peers.key,
        "PEM file with the private key of peers.certificate. Unset: the certificate file."
    ),
    setting!(
        peers.ca_file,
        "PEM file with the CA certificates that verify other brokers. Unset: tls.ca_file."
    ),
    setting!(
        peers.allow_unauthenticated_join,
        "Whether a broker that authenticates clients admits new brokers without mTLS."
    ),
    setting!(
        sqs.tls,
        "Whether sqs_listen uses TLS. Unset: off loopback, it does if a listener does."
    ),
    setting!(
        sqs.encrypted_disks,
        "Declares that all brokers' disks are encrypted, so queues may set SqsManagedSseEnabled."
    ),
    setting!(
        registry.tls,
        "Whether registry_listen uses TLS. Unset: it does if a listener does; on loopback, if all \
         do."
    ),
    setting!(
        registry.allow_anonymous,
        "Whether the schema registry serves requests without credentials, as User:ANONYMOUS, \
         although a Kafka listener authenticates its clients."
    ),
    setting!(
        http.tls,
        "Whether the HTTP port uses TLS. Unset: off loopback, it does if a listener does."
    ),
    setting!(
        http.token_file,
        "File with bearer tokens, one per line. Then /metrics, / and the reason in /readyz require \
         one."
    ),
    setting!(console.enabled, "Whether the HTTP port serves the web console and the HTTP API."),
    setting!(
        console.allow_anonymous,
        "Whether the console and the API give access to data without a login, even if http_listen \
         is not a loopback address or a listener authenticates its clients."
    ),
    setting!(
        console.anonymous_clients,
        "IP addresses that, like loopback, may use a console without a login. gateway stands for \
         the default gateway, which is a container's host."
    ),
    setting!(console.read_only, "Whether the console and the API reject every change."),
    setting!(console.hosts, "More host names for the console and the API, separated by commas."),
    setting!(
        console.proxies,
        "IP addresses of reverse proxies, whose X-Forwarded-For header names the caller."
    ),
    setting!(console.listener, "Listener that the console uses. Unset: the first with passwords."),
    setting!(console.ca_file, "PEM file with the CAs that the console trusts. Unset: tls.ca_file."),
    setting!(
        console.registry_url,
        "URL of the schema registry by which the console decodes records."
    ),
    setting!(console.registry_password_file, "File with the password of registry_url's user."),
    setting!(
        console.oidc_client_id,
        "The console's client id at oauth.issuer, for single sign-on."
    ),
    setting!(console.oidc_client_secret_file, "File with its secret. Unset: a public client."),
    setting!(console.oidc_scope, "Scopes that a login requests. Unset: openid profile email."),
    setting!(console.url, "The console's URL behind a proxy, to which a login returns."),
];
