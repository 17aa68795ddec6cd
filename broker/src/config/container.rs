//! Compose files that were written for Kafka's images: their volumes, and clusters on ZooKeeper.

use std::path::Path;

use rustix::fs::{Access, access};

use super::{Loaded, Problem, Source};

/// Usual mount points, each with the directory that Kafka's data would have below it.
const VOLUMES: [(&str, &str); 8] = [
    ("/var/lib/kafka/data", ""),
    ("/var/lib/kafka", "/data"),
    ("/bitnami/kafka/data", ""),
    ("/bitnami/kafka", "/data"),
    ("/bitnami", "/kafka/data"),
    ("/kafka", "/data"),
    ("/tmp/kraft-combined-logs", ""),
    ("/tmp/kafka-logs", ""),
];

/// Completes the defaults of `kafka_environment` with what only the file system shows.
pub(crate) fn adapt(loaded: &mut Loaded, variables: &[(String, String)]) -> Result<(), Problem> {
    if !loaded.config.kafka_environment {
        return Ok(());
    }
    if !loaded.sources.contains_key("data_dir") {
        use_volume(loaded);
    }
    let is_alone = !["cluster", "join"].iter().any(|it| loaded.sources.contains_key(*it));
    let zookeeper = variables.iter().find(|it| it.0.ends_with("_ZOOKEEPER_CONNECT"));
    match zookeeper.zip(variables.iter().find(|it| implies_other_brokers(&it.0, &it.1))) {
        Some(((name, _), (evidence, _))) if is_alone && !has_data(&loaded.config.data_dir) => {
            let reason = format!(
                "{evidence} suggests several brokers, but Synod does not use ZooKeeper, so each \
                 would be a cluster of its own; give all of them SYNOD_PEER_LISTEN=0.0.0.0:9192 \
                 and SYNOD_CLUSTER=ID@HOST:9192,..., or remove this variable for a single broker"
            );
            Err(Problem::KafkaKey {
                at: Source::Env(name.clone()),
                key: "zookeeper.connect".into(),
                reason,
            })
        }
        _ => Ok(()),
    }
}

/// A single broker usually has the id 0, 1, 101 or 1001.
fn implies_other_brokers(name: &str, value: &str) -> bool {
    let number = value.trim().parse().unwrap_or(0_u32);
    name.ends_with("_REPLICATION_FACTOR") && number > 1
        || name.ends_with("_BROKER_ID") && (2..10).contains(&(number % 100))
}

fn has_data(directory: &Path) -> bool {
    directory.join("meta").exists()
}

fn use_volume(Loaded { config, warnings, .. }: &mut Loaded) {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let is_mounted = |path| mounts.lines().any(|it| it.split(' ').nth(4) == Some(path));
    let Some((volume, below)) = VOLUMES.into_iter().find(|it| is_mounted(it.0)) else { return };
    let directory = format!("{volume}{below}");
    let directory = Path::new(&directory);
    let nearest = directory.ancestors().find(|it| it.exists()).unwrap_or(directory);
    let obstacle = if has_data(&config.data_dir) {
        "that directory already has data; stop the broker and move it"
    } else if directory.join("meta.properties").exists() {
        "the volume has Apache Kafka's data; mount an empty one"
    } else if !has_data(directory) && access(nearest, Access::WRITE_OK).is_err() {
        "this user may not write to the volume; change its owner"
    } else {
        config.data_dir = directory.into();
        return;
    };
    let used = config.data_dir.display();
    warnings.push(format!("the data is in {used}, outside the volume {volume}: {obstacle}"));
}
