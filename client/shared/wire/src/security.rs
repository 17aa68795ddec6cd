//! Security types shared by brokers and clients: protocols, SASL mechanisms and ACLs.

use std::fmt::{self, Write};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// In a filter: every resource type, pattern type, operation or permission.
pub const ANY: i8 = 1;

/// As the pattern type of a filter: every pattern that bears on the name.
pub const MATCH: i8 = 2;

/// The name of the one resource of the type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The header in which the console names its caller to the KV port, as it does in ApiVersions.
pub const CALLER_HEADER: &str = "synod-caller";

/// The principal that replaces the groups of a token which does not list them. Every ACL that
/// denies a group applies to it. It has no type, so no ACL can allow it anything.
pub const UNKNOWN_GROUPS: &str = "UnknownGroups";

/// Declares an enum whose variants have a number on the wire and a name. Brokers store variants by
/// their place, so new ones go last.
macro_rules! coded {
    ($(#[$meta:meta])* $name:ident {
        $($(#[$doc:meta])* $variant:ident = $code:literal, $text:literal;)*
    }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum $name {
            $($(#[$doc])* $variant,)*
        }

        impl $name {
            /// Every one, by ascending code.
            pub const ALL: [Self; [$($code),*].len()] = [$(Self::$variant),*];

            /// Its number on the wire.
            pub const fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// The one with this number.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.into_iter().find(|it| it.code() == code)
            }

            /// How it is shown.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }

        named!($name);
    };
}

/// `Display` and `FromStr` by `name` and `ALL`.
macro_rules! named {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }

        /// Case, `-` and `_` make no difference.
        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let found = Self::ALL.into_iter().find(|it| letters(it.name()).eq(letters(text)));
                found.ok_or_else(|| {
                    format!("expected one of {}", Self::ALL.map(Self::name).join(", "))
                })
            }
        }
    };
}

fn letters(text: &str) -> impl Iterator<Item = char> {
    text.trim().chars().filter(|c| !matches!(c, '-' | '_')).map(|c| c.to_ascii_lowercase())
}

coded! {
    /// What a rule is about.
    ResourceType {
        /// A topic.
        Topic = 2, "topic";
        /// A consumer group.
        Group = 3, "group";
        /// The cluster as a whole.
        Cluster = 4, "cluster";
        /// A transactional id.
        TransactionalId = 5, "transactional_id";
        /// A delegation token.
        DelegationToken = 6, "delegation_token";
        /// A user, as the owner of delegation tokens.
        User = 7, "user";
    }
}

coded! {
    /// How the name in a rule is meant.
    PatternType {
        /// This very name; `*` is every name.
        Literal = 3, "literal";
        /// Every name that begins so.
        Prefixed = 4, "prefixed";
    }
}

coded! {
    /// What is done with a resource.
    Operation {
        /// Everything.
        All = 2, "all";
        /// Fetch from a topic; be a member of a group.
        Read = 3, "read";
        /// Produce to a topic; use a transactional id.
        Write = 4, "write";
        /// Create it.
        Create = 5, "create";
        /// Delete it, or from it.
        Delete = 6, "delete";
        /// Change it.
        Alter = 7, "alter";
        /// See that it is there, and how it stands.
        Describe = 8, "describe";
        /// What brokers ask of each other.
        ClusterAction = 9, "cluster_action";
        /// See its settings.
        DescribeConfigs = 10, "describe_configs";
        /// Change its settings.
        AlterConfigs = 11, "alter_configs";
        /// Get a producer id.
        IdempotentWrite = 12, "idempotent_write";
        /// Make delegation tokens for a user.
        CreateTokens = 13, "create_tokens";
        /// See the delegation tokens of a user.
        DescribeTokens = 14, "describe_tokens";
        /// Take part in a commit that is decided elsewhere.
        TwoPhaseCommit = 15, "two_phase_commit";
    }
}

coded! {
    /// What a rule says.
    Permission {
        /// No, whatever other rules say.
        Deny = 2, "deny";
        /// Yes, unless a rule denies it.
        Allow = 3, "allow";
    }
}

coded! {
    /// The hash function of SCRAM.
    ScramMechanism {
        /// SHA-256.
        Sha256 = 1, "SCRAM-SHA-256";
        /// SHA-512.
        Sha512 = 2, "SCRAM-SHA-512";
    }
}

/// What a listener speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Neither TLS nor SASL.
    Plaintext,
    /// TLS.
    Ssl,
    /// SASL without TLS.
    SaslPlaintext,
    /// SASL within TLS.
    SaslSsl,
}

impl Protocol {
    /// Every one.
    pub const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Kafka's name for it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether connections are encrypted.
    pub const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in.
    pub const fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

named!(Protocol);

/// A way to log in by SASL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mechanism {
    /// The password is sent as it is.
    Plain,
    /// Both sides prove that they know the password.
    Scram(ScramMechanism),
    /// A token is sent that a third party has signed.
    OAuthBearer,
}

impl Mechanism {
    /// Every one.
    pub const ALL: [Self; 4] = [
        Self::Plain,
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::OAuthBearer,
    ];

    /// Its name on the wire.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.name(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

named!(Mechanism);

/// An access rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acl {
    /// What it is about.
    pub resource_type: ResourceType,
    /// How `name` is meant.
    pub pattern_type: PatternType,
    /// The name of the resource, or its beginning.
    pub name: String,
    /// Whom it is for: `User:alice`, or `User:*` for everybody.
    pub principal: String,
    /// The client's address, or `*` for any.
    pub host: String,
    /// What is done.
    pub operation: Operation,
    /// Whether that may be.
    pub permission: Permission,
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource_type, pattern_type, operation, permission, .. } = self;
        let [name, who, host] = [&self.name, &self.principal, &self.host].map(|it| Escaped(it));
        write!(f, "{permission} {who} from {host} {operation} on ")?;
        write!(f, "{resource_type}:{pattern_type}:{name}")
    }
}

/// What a broker keeps of a password: enough to check it, not enough to log in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// The hash function.
    pub mechanism: ScramMechanism,
    /// How often the password was hashed.
    pub iterations: u32,
    /// What it was hashed with.
    pub salt: Vec<u8>,
    /// Checks the client's proof.
    pub stored_key: Vec<u8>,
    /// Makes the broker's proof.
    pub server_key: Vec<u8>,
}

/// An operation of OperateCluster, with which `apply` finds out whether a password has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "what names and types say is not repeated")]
pub enum PasswordCommand {
    /// The response lists the mechanism, the salt and the iterations of each credential.
    DescribeSalts { user: String },
    /// The response is whether the user has exactly these.
    CompareCredentials { user: String, credentials: Vec<ScramCredential> },
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("mechanism", &self.mechanism)
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// Shows untrusted text so that it cannot begin a line, steer a terminal or turn text around.
#[derive(Clone, Copy, Debug)]
pub struct Escaped<'a>(pub &'a str);

impl Escaped<'_> {
    /// Whether a character is one of those that are escaped.
    pub fn is_needed(c: char) -> bool {
        c.is_control()
            || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
            || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
    }
}

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| {
            if Self::is_needed(c) { write!(f, "{}", c.escape_default()) } else { f.write_char(c) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::field::Field;
    use crate::messages::produce::ProduceResponse;
    use crate::messages::sasl_authenticate::SaslAuthenticateRequest;

    #[test]
    fn names_are_read_in_every_spelling() {
        for text in ["DescribeConfigs", "describe-configs", "DESCRIBE_CONFIGS"] {
            assert_eq!(text.parse(), Ok(Operation::DescribeConfigs));
        }
        assert_eq!("sasl_ssl".parse(), Ok(Protocol::SaslSsl));
        assert_eq!("maybe".parse::<Permission>(), Err("expected one of deny, allow".into()));
        assert_eq!(Operation::from_code(ANY), None);
    }

    #[test]
    fn terminal_control_characters_are_escaped() {
        assert_eq!(Escaped("zoë\n\x1b[2J\u{202e}").to_string(), r"zoë\n\u{1b}[2J\u{202e}");
    }

    #[test]
    fn messages_do_not_show_secrets() {
        let request = SaslAuthenticateRequest { auth_bytes: "\0alice\0sesame".into() };
        assert_eq!(format!("{request:?}"), "SaslAuthenticateRequest { auth_bytes: .. }");
    }

    #[test]
    fn a_throttle_time_only_rises() {
        let mut response = ProduceResponse::default();
        response.set_throttle(7);
        response.set_throttle(3);
        assert_eq!(response.throttle(), 7);
    }
}
