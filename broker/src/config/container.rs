//! Compose files that were written for Kafka's images: their volumes, and clusters on ZooKeeper.

use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use super::{Config, Loaded, Problem, Source};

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
        use_volume(&mut loaded.config)?;
    }
    let is_alone = !["cluster", "join"].iter().any(|it| loaded.sources.contains_key(*it));
    let is_zookeeper = |(name, value): &&(String, String)| {
        name.starts_with("KAFKA_") && name.ends_with("_ZOOKEEPER_CONNECT") && !value.is_empty()
    };
    match variables.iter().find(is_zookeeper) {
        // The variables of one broker do not show whether there are others.
        Some((name, _)) if is_alone && !has_data(&loaded.config.data_dir) => {
            let reason = "Synod does not use ZooKeeper, so each broker would be a cluster of its \
                 own; give all of them SYNOD_PEER_LISTEN=0.0.0.0:9192 and \
                 SYNOD_CLUSTER=ID@HOST:9192,..., or remove this variable for a single broker";
            Err(Problem::KafkaKey {
                at: Source::Env(name.clone()),
                key: "zookeeper.connect".into(),
                reason: reason.into(),
            })
        }
        _ => Ok(()),
    }
}

fn has_data(directory: &Path) -> bool {
    directory.join("meta").exists()
}

/// Moves `data_dir` to a mounted volume. Data outside it would be lost with the container.
fn use_volume(config: &mut Config) -> Result<(), Problem> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let is_mounted = |path| mounts.lines().any(|it| it.split(' ').nth(4) == Some(path));
    let Some((volume, below)) = VOLUMES.into_iter().find(|it| is_mounted(it.0)) else {
        return Ok(());
    };
    let directory = PathBuf::from(format!("{volume}{below}"));
    if let Some(obstacle) = obstacle(&directory, &config.data_dir) {
        return Err(Problem::BadValue {
            at: Source::Default,
            key: "data_dir".into(),
            value: config.data_dir.display().to_string(),
            expected: format!(
                "a directory on the volume {volume}, but {obstacle}, or name the data directory \
                 in SYNOD_DATA_DIR"
            ),
        });
    }
    config.data_dir = directory;
    Ok(())
}

/// Why a directory on a volume cannot take the place of `default`, and what to do about that.
fn obstacle(directory: &Path, default: &Path) -> Option<String> {
    let nearest = directory.ancestors().find(|it| it.exists()).unwrap_or(directory);
    if has_data(default) {
        Some(format!("{} has data; move it to {}", default.display(), directory.display()))
    } else if directory.join("meta.properties").exists() {
        Some("the volume has Apache Kafka's data; mount an empty one".into())
    } else if !has_data(directory) && access(nearest, Access::WRITE_OK).is_err() {
        Some("this user may not write to the volume; change its owner".into())
    } else {
        None
    }
}
