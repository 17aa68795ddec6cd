//! A temporary directory that is deleted when its cluster ends.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::{io, process};

use tempfile::TempDir;

/// Only this user may enter it. Its name tells which process it belongs to.
pub(crate) fn directory(purpose: &str) -> io::Result<TempDir> {
    let prefix = format!("synod-{purpose}-{}-", process::id());
    tempfile::Builder::new().prefix(&prefix).permissions(Permissions::from_mode(0o700)).tempdir()
}
