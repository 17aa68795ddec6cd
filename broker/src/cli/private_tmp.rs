//! Detects data in the `/tmp` of a unit with `PrivateTmp=`, which systemd erases at every stop.

use std::path::{self, Path};
use std::{env, fs, process};

use crate::config::Config;

/// The reason not to start, if a restart would erase the data directory or the object store.
pub(super) fn check(config: &Config) -> Option<String> {
    // A test that runs inside another service, such as a CI agent, wants temporary data.
    if !is_main_process() {
        return None;
    }
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    let mounts = String::from_utf8_lossy(&mounts);
    let store = config.object_store.directory().map(|it| ("object_store.url", it));
    let mut settings = [("data_dir", config.data_dir.as_path())].into_iter().chain(store);
    let (key, directory) = settings.find(|(_, directory)| {
        path::absolute(directory).is_ok_and(|it| is_private(&it, &mounts))
    })?;
    Some(format!(
        "{key}: systemd erases {} whenever the service stops (PrivateTmp=); choose a directory \
         outside /tmp and /var/tmp, and add it to the unit's ReadWritePaths=",
        directory.display()
    ))
}

fn is_main_process() -> bool {
    match env::var("SYSTEMD_EXEC_PID") {
        Ok(pid) => pid.parse() == Ok(process::id()),
        // Versions before 248 do not set the variable.
        Err(_) => std::os::unix::process::parent_id() == 1,
    }
}

/// Does not access the directory, because a store that hangs must not delay the startup.
fn is_private(directory: &Path, mountinfo: &str) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let source = fields.next()?;
        let mount_point = fields.next()?.replace("\\040", " ");
        directory.starts_with(&mount_point).then_some((source, mount_point))
    });
    // Of several mounts at one point, this is the last, which hides the others.
    let innermost = mounts.max_by_key(|(_, mount_point)| mount_point.len());
    innermost.is_some_and(|(source, _)| source.contains("/systemd-private-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_on_a_private_mount_are_erased() {
        let mounts = "1 0 8:1 / / ro - ext4 /dev/a rw\n\
            2 1 0:9 / /tmp rw - tmpfs tmpfs rw\n\
            3 2 0:9 /systemd-private-1-synod.service-a/tmp /tmp rw - tmpfs tmpfs rw\n\
            4 1 8:1 /var/tmp/systemd-private-1-synod.service-b/tmp /var/tmp rw - ext4 /dev/a rw\n\
            5 3 8:2 /kept /tmp/bound\\040here rw - ext4 /dev/b rw";
        for (directory, expected) in [
            ("/tmp", true),
            ("/tmp/store", true),
            ("/var/tmp/a/b", true),
            ("/tmp/bound here/store", false),
            ("/tmp2", false),
            ("/var/lib/synod", false),
        ] {
            assert_eq!(is_private(Path::new(directory), mounts), expected, "{directory}");
        }
    }
}
