//! Keeps root from leaving files in a data directory that the broker's user cannot open.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::{Gid, Uid, geteuid};

/// If root calls this, the files that its thread and that thread's new threads create from now on
/// belong to the broker's user. Unlike a later `chown`, this also covers an interrupted command.
///
/// The broker's user is the owner of the lock file, or else of the directory. Prints a warning if
/// root may not change its user id, as in some containers.
pub fn create_files_as_broker(data_dir: &Path) {
    let Ok(owned) = fs::metadata(data_dir.join("lock")).or_else(|_| fs::metadata(data_dir)) else {
        return;
    };
    let user = owned.uid();
    if !geteuid().is_root() || user == 0 {
        return;
    }
    if let Err(error) = synod_system::switch_user(Uid::from_raw(user), Gid::from_raw(owned.gid())) {
        let data_dir = data_dir.display();
        crate::terminal::output::complain(&format!(
            "warning: cannot create files as user {user}: {error}; if the broker runs as that \
             user, run `chown -R {user} {data_dir}/` before it starts"
        ));
    }
}
