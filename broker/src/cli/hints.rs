//! Synod's counterparts of commands and flags of rpk and Kafka's tools.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The command (empty for any), the unknown words that get the hint, and the hint.
const HINTS: [(&str, &str, &str); 22] = [
    ("synod", "ls list", "use synod topic list or synod group list"),
    ("synod", "start redpanda", "use synod serve"),
    ("synod", "security", "use synod user, synod acl or synod quota"),
    ("synod topic", "trim-prefix", "use synod topic trim"),
    ("synod topic", "describe-storage", "synod topic list shows sizes"),
    ("synod topic create", "--replica-assignment", "run synod topic reassign afterwards"),
    ("synod topic alter", "--partitions", "use synod topic add-partitions TOPIC --to N"),
    ("synod topic alter", "--add-config", "use --set NAME=VALUE for each setting"),
    ("synod topic alter", "--entity-type --entity-name", "use synod topic alter TOPIC"),
    (
        "synod topic describe",
        "--under-replicated-partitions --unavailable-partitions --under-min-isr-partitions",
        "use synod cluster health",
    ),
    ("synod topic list", "--exclude-internal", "internal topics are listed only with --internal"),
    ("synod group", "--reset-offsets", "use synod group reset, which commits unless --dry-run"),
    ("synod group", "--delete-offsets", "use synod group offset-delete"),
    ("synod group reset", "--execute", "offsets are committed unless you pass --dry-run"),
    ("synod group reset", "--all-topics", "all topics are reset unless you pass --topic"),
    ("synod group reset", "--by-duration", "use --to-datetime, such as --to-datetime -1h"),
    ("synod group describe", "--members --offsets --state", "that is always shown"),
    ("synod group describe", "--all-groups", "name the groups that synod group list shows"),
    ("", "--include --whitelist", "to select topics by a pattern, use --regex"),
    (
        "",
        "--property --formatter-property --reader-property",
        "for keys, use --key-delimiter with produce and consume",
    ),
    ("", "--zookeeper --broker-list --bootstrap-servers", "name the brokers with -b"),
    (
        "",
        "-X --consumer.config --producer.config --consumer-property --producer-property",
        "name the brokers with -b, and pass client properties with --command-config FILE",
    ),
];

/// What to type instead of the word that `command`, such as `synod group reset`, has rejected.
pub(super) fn hint(command: &str, error: &clap::Error) -> Option<&'static str> {
    let context = match error.kind() {
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        _ => None,
    };
    let ContextValue::String(unknown) = context? else { return None };
    let fits = |it: &str| it.is_empty() || it == command;
    let row = HINTS.iter().find(|row| fits(row.0) && row.1.split(' ').any(|it| it == unknown));
    row.map(|row| row.2)
}
