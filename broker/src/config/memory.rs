//! Finds out how much memory this process may use.

use std::path::{Path, PathBuf};

use super::ByteSize;

/// The smallest of the machine's RAM and the limits of the process's cgroup and its ancestors.
pub(crate) fn available_memory() -> Option<ByteSize> {
    available(synod_system::ram_size(), |path| std::fs::read_to_string(path).ok())
}

fn available(ram: Option<u64>, read: impl Fn(&Path) -> Option<String>) -> Option<ByteSize> {
    let cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let files: Vec<PathBuf> = cgroups.lines().flat_map(limit_files).collect();
    // A cgroup without a limit has "max" there, or a number beyond any RAM.
    let limits = files.iter().filter_map(|file| read(file)?.trim().parse::<u64>().ok());
    let mib = limits.chain(ram).min()? >> 20;
    Some(ByteSize(mib.max(64) << 20))
}

/// The files that may limit the memory of the cgroup in a line of `/proc/self/cgroup`. In a
/// container the path may not exist: its own cgroup is then mounted as the root, the last ancestor.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { return Vec::new() };
    let (root, names): (_, &[_]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        v1 if v1.split(',').any(|it| it == "memory") => {
            ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
        }
        _ => return Vec::new(),
    };
    let cgroups = Path::new(path.trim_start_matches('/')).ancestors();
    cgroups
        .flat_map(|it| names.iter().map(move |name| Path::new(root).join(it).join(name)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Layers, show_default};

    const MIB: u64 = 1 << 20;

    fn available_mib(cgroup: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let read = |path: &Path| match path.to_str()? {
            "/proc/self/cgroup" => Some(cgroup.to_owned()),
            path => {
                let name = path.strip_prefix("/sys/fs/cgroup/")?;
                limits.iter().find(|it| it.0 == name).map(|it| format!("{}\n", it.1))
            }
        };
        available(Some(4096 * MIB), read).map(|size| size.0 / MIB)
    }

    #[test]
    fn smallest_limit_of_the_cgroup_and_its_ancestors_counts() {
        let (half, whole, unlimited) = ("536870912", "1073741824", "9223372036854771712");
        let v1 = "5:cpu:/other\n4:memory:/docker/abc\n0::/";
        for (cgroup, limits, mib) in [
            ("0::/", &[("memory.max", half)][..], 512),
            ("0::/a/b", &[("a/b/memory.max", "max"), ("a/memory.max", half)], 512),
            ("0::/a", &[("a/memory.max", whole), ("a/memory.high", half)], 512),
            ("0::/a", &[("a/memory.max", "max"), ("b/memory.max", half)], 4096),
            (v1, &[("memory/docker/abc/memory.limit_in_bytes", whole)], 1024),
            (v1, &[("memory/memory.limit_in_bytes", half)], 512),
            (v1, &[("memory/memory.limit_in_bytes", unlimited)], 4096),
            ("malformed", &[], 4096),
        ] {
            assert_eq!(available_mib(cgroup, limits), Some(mib), "{cgroup} {limits:?}");
        }
        assert_eq!(available(None, |_| None), None);
    }

    fn config(file: &str, total_mib: u64) -> Config {
        let layers = Layers { file: Some(("synod.toml".into(), file.into())), ..Layers::default() };
        layers.load_with_memory(Some(ByteSize(total_mib * MIB))).unwrap().config
    }

    #[test]
    fn defaults_shrink_with_the_memory_and_settings_win() {
        let Config { limits, memory, .. } = config("", 512);
        let sizes = [limits.in_flight_size, limits.frame_size, memory.producers, memory.metrics];
        assert_eq!(sizes.map(|it| it.0 / MIB), [128, 64, 64, 16]);
        assert_eq!((limits.connections, memory.compaction_size()), (4096, 16 * MIB));
        assert_eq!(config("", 128).shards, 1);
        assert_eq!(config("", 64 << 10).limits, Config::default().limits);
        assert_eq!(config(&show_default(), 512), config("", 512));
        assert_eq!(config("memory.total = '512MiB'", 4096), config("", 512));
        let set = config("shards = 9\nlimits.frame_size = '200MiB'\nmemory.acls = '1GiB'", 512);
        let sizes = [set.limits.in_flight_size, set.memory.acls];
        assert_eq!((set.shards, sizes.map(|it| it.0 / MIB)), (9, [200, 1024]));
    }
}
