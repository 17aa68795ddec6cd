//! The layers of packages and modules.

use std::fs;

use super::{File, refuse, root, rust_files};

#[test]
fn packages_depend_downwards_only() {
    let mut violations = Vec::new();
    let brokers =
        &["synod-broker", "synod-log", "synod-cluster", "synod-paxos", "synod-server"][..];
    let with_io =
        &["synod-broker", "synod-cli*", "synod-server", "tokio*", "futures*", "getrandom"];
    for (package, forbidden) in [
        ("broker/paxos", &["*"][..]),
        ("broker/cluster", with_io),
        ("broker/groups", with_io),
        ("broker/kv", with_io),
        ("broker/queues", with_io),
        ("broker/replica", with_io),
        ("broker/mirror", &["synod-broker", "synod-cli*", "synod-server", "tokio*", "getrandom"]),
        ("broker/archive", &["synod-broker", "synod-cli*", "synod-server", "hyper*", "getrandom"]),
        ("broker/registry", &["synod-broker", "synod-cli*", "synod-server", "tokio*", "getrandom"]),
        ("broker/server", &["synod-broker", "synod-benches", "synod-cli*"]),
        ("broker/sqs", &["synod-broker", "synod-cli*", "synod-log", "synod-cluster"]),
        ("broker", &["synod-simulator"]),
        ("broker/simulator", &["synod-broker", "synod-cli*", "tokio*", "getrandom"]),
        ("log/system", &["synod-*", "tokio*"]),
        ("log/batch", &["synod-*", "tokio", "tokio-util"]),
        (
            "log",
            &["synod-broker", "synod-cli*", "synod-paxos", "synod-wire", "tokio", "tokio-util"],
        ),
        (
            "client/shared/wire",
            &["synod-broker", "synod-cli*", "synod-log", "synod-paxos", "tokio", "tokio-util"],
        ),
        (
            "client/shared/security",
            &["synod-broker", "synod-cli*", "synod-log", "synod-cluster", "tokio*"],
        ),
        ("client/shared/schemas", &["synod-*", "tokio*", "hyper*"]),
        ("client/shared/etcd", &["synod-*", "tokio*", "hyper*"]),
        ("client", brokers),
        ("client/cli", brokers),
        ("broker/console", &["synod-broker", "synod-log", "synod-cluster", "synod-server"]),
        ("benches", &["synod-paxos"]),
    ] {
        let text = fs::read_to_string(root().join(package).join("Cargo.toml")).expect("a manifest");
        let manifest: toml::Table = text.parse().expect("TOML");
        let dependencies = manifest.get("dependencies").and_then(|d| d.as_table());
        for name in dependencies.into_iter().flat_map(toml::Table::keys) {
            let is_forbidden = forbidden.iter().any(|rule| match rule.strip_suffix('*') {
                Some(prefix) => name.starts_with(prefix),
                None => name == rule,
            });
            if is_forbidden {
                violations.push(format!("{package} must not depend on {name}"));
            }
        }
    }
    refuse(violations);
}

/// The modules of the broker's packages from the ground up. Each imports from the lines above its
/// own alone, so there are no circles.
const MODULES: &[(&str, &[&str])] = &[
    (
        "log/src/",
        &[
            "waiting write_policy",
            "batch config error fields file_names identity index_block key mmap mutex planted sync",
            "log_error pieces random storage transactions",
            "idle_files",
            "descriptors epochs index journal memory producers rewrite start walk",
            "snapshots",
            "data_dir epochs_file os segment",
            "bit_flip jobs reader",
            "check compaction view",
            "log",
            "wal",
        ],
    ),
    (
        "broker/cluster/src/",
        &[
            "limits planted reply text",
            "config security state_log",
            "clock metadata",
            "failure_detection kafka_config",
            "controller",
        ],
    ),
    (
        "broker/replica/src/",
        &[
            "compaction messages topic_metrics write_policy",
            "device memory",
            "partition",
            "directory",
            "calls",
            "attached host",
            "metadata_quorum",
            "shard testing",
        ],
    ),
    ("broker/groups/src/", &["groups", "transactions"]),
    ("broker/queues/src/", &["deduplication queues schedule"]),
    (
        "broker/archive/src/",
        &[
            "fault limits throttle",
            "format hub store",
            "cache objects",
            "context entries manifest",
            "fence",
            "peers sharing status testing verify",
            "catalog inspect positions rebuild",
            "leader",
            "cleanup jobs renewal scrub",
            "commands",
            "service",
        ],
    ),
    (
        "broker/server/src/",
        &[
            "clock injected output routes",
            "connection_slots limits metrics node_identity random timeline",
            "fetch_sessions health memory recent_workers share_sessions",
            "handles metadata_cache net",
            "security",
            "http_port",
            "http open_connections peers",
            "fuzz redirects",
            "broker",
            "context kv_leader",
            "api",
            "clients",
            "kv",
            "run simulation",
        ],
    ),
    ("broker/src/", &["config", "local_cluster logging", "console demo dev", "cli"]),
];

#[test]
fn modules_import_downwards_only() {
    let mut violations = Vec::new();
    for File { path, text } in rust_files() {
        let Some((root, lines)) = MODULES.iter().find(|(root, _)| path.starts_with(root)) else {
            continue;
        };
        let place = |module: &str| lines.iter().position(|it| it.split(' ').any(|it| it == module));
        let inside = &path[root.len()..];
        let module = inside.split('/').next().unwrap_or_default().trim_end_matches(".rs");
        if inside.contains("tests") || ["lib", "main"].contains(&module) {
            continue;
        }
        let Some(own) = place(module) else {
            violations.push(format!("{path}: {module} has no line in MODULES"));
            continue;
        };
        let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for (index, line) in code.lines().enumerate() {
            if line.contains("crate::{") {
                violations.push(format!("{path}:{}: one `use` for each module", index + 1));
            }
            for imported in imported_modules(line.split("//").next().unwrap_or_default()) {
                if module != imported && place(imported).is_none_or(|line| line >= own) {
                    let at = index + 1;
                    violations.push(format!("{path}:{at}: {module} must not import {imported}"));
                }
            }
        }
    }
    refuse(violations);
}

/// The modules of its own package that a line names.
fn imported_modules(line: &str) -> impl Iterator<Item = &str> {
    let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
    let named = line.match_indices("crate::").filter(|(at, _)| !line[..*at].ends_with('$'));
    let ends = named.map(move |(at, name)| &line[at + name.len()..]);
    ends.map(move |rest| &rest[..rest.find(|c| !is_name(c)).unwrap_or(rest.len())])
        .filter(|name| !name.is_empty())
}
