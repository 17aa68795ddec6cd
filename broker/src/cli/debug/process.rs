//! The running broker that owns a data directory, as `/proc` shows it.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The variables that a broker's configuration depends on. No others are taken from its process.
const VARIABLE_PREFIXES: [&str; 3] = ["SYNOD_", "KAFKA_", "HOSTNAME"];

pub(super) struct Process(PathBuf);

impl Process {
    /// The process whose id is in the directory's lock file, provided that it has that file open.
    pub(super) fn of(data_dir: &Path) -> Result<Process, String> {
        let path = data_dir.join("lock");
        let identity = |path: &Path| fs::metadata(path).map(|it| (it.dev(), it.ino()));
        let unreadable = |path: &Path, error| format!("cannot read {}: {error}", path.display());
        let lock = identity(&path).map_err(|error| unreadable(&path, error))?;
        let text = fs::read_to_string(&path).map_err(|error| unreadable(&path, error))?;
        let stopped = || format!("no visible process runs a broker in {}", data_dir.display());
        let id: u32 = text.trim().parse().map_err(|_| stopped())?;
        let process = Process(format!("/proc/{id}").into());
        let descriptors =
            fs::read_dir(process.path("fd")).map_err(|error| match process.0.exists() {
                true => format!(
                    "{}; run as root or as the broker's user",
                    unreadable(&process.0, error)
                ),
                false => stopped(),
            })?;
        let is_owner =
            descriptors.flatten().any(|it| identity(&it.path()).is_ok_and(|it| it == lock));
        if is_owner { Ok(process) } else { Err(stopped()) }
    }

    /// A file in its `/proc` directory.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// The arguments after `serve`.
    pub(super) fn flags(&self) -> Vec<OsString> {
        self.list("cmdline").into_iter().skip(1).skip_while(|it| it != "serve").skip(1).collect()
    }

    pub(super) fn variables(&self) -> Vec<(String, String)> {
        let all = self.list("environ");
        let pairs = all.iter().filter_map(|it| it.to_str()?.split_once('='));
        let relevant =
            pairs.filter(|it| VARIABLE_PREFIXES.iter().any(|name| it.0.starts_with(name)));
        relevant.map(|(name, value)| (name.into(), value.into())).collect()
    }

    fn list(&self, name: &str) -> Vec<OsString> {
        let bytes = fs::read(self.path(name)).unwrap_or_default();
        let items = bytes.strip_suffix(&[0]).unwrap_or(&bytes).split(|byte| *byte == 0);
        items.map(|it| OsStr::from_bytes(it).into()).collect()
    }
}
