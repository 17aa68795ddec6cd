//! What the file of `--apply` needs of its cluster.

use std::fs;
use std::path::Path;

use synod_client::text_of_file;
use toml::{Table, Value};

/// The most replicas that it requires of a topic. `synod apply` reports a file that is invalid.
pub(crate) fn replica_count(path: &Path) -> usize {
    // A pipe could not be read again.
    let bytes = if path.is_file() { fs::read(path).unwrap_or_default() } else { Vec::new() };
    let table = text_of_file(&bytes).ok().and_then(|text| text.parse().ok());
    table.map_or(0, |table| most_replicas(&table))
}

/// `min.insync.replicas` has this last word too.
fn most_replicas(table: &Table) -> usize {
    let counts = table.iter().map(|(key, value)| match value {
        Value::Table(inner) => most_replicas(inner),
        _ if key.rsplit('.').next() != Some("replicas") => 0,
        Value::Integer(count) => usize::try_from(*count).unwrap_or(0),
        _ => value.as_str().and_then(|count| count.parse().ok()).unwrap_or(0),
    });
    counts.max().unwrap_or(0)
}

#[test]
fn replicas_and_required_in_sync_replicas_count_in_each_spelling() {
    for (text, expected) in [
        ("[topic.replicas]\npartitions = 9", 0),
        ("[defaults]\nreplicas = 2\n[topic.a]\nreplicas = 3", 3),
        ("[topic.a]\nconfig.min.insync.replicas = 2", 2),
        ("[topic.a.config]\n'min.insync.replicas' = '2'", 2),
    ] {
        assert_eq!(most_replicas(&text.parse().unwrap()), expected, "{text}");
    }
}
