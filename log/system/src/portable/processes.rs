//! This process and others. Programs of the base system provide what POSIX has no call for.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::{fs, io};

use rustix::process::{Gid, Resource, Uid, getrlimit};

use crate::Usage;

/// Where the programs of the base system are, whatever the user's `PATH` is.
const SYSTEM_PATH: &str = "/usr/bin:/bin:/usr/sbin:/sbin";

/// `OPEN_MAX` of macOS, which it accepts as a limit in any case.
const SAFE_DESCRIPTOR_LIMIT: u64 = 10_240;

/// `None` if the process does not exist.
pub fn usage_of(process: u32) -> Option<Usage> {
    let columns = ["-o", "time=", "-o", "rss=", "-o", "vsz=", "-p", &process.to_string()];
    parse_usage(&output_of("ps", &columns)?)
}

fn parse_usage(line: &str) -> Option<Usage> {
    let [time, resident, mapped] = Vec::from_iter(line.split_whitespace())[..] else { return None };
    let size = |kibibytes: &str| kibibytes.parse::<u64>().ok()?.checked_mul(1024);
    // It is MINUTES:SS.ss on macOS, and [DAYS-]HH:MM:SS elsewhere.
    let parts = time.rsplit([':', '-']).zip([1.0, 60.0, 3_600.0, 86_400.0]);
    let seconds = parts.map(|(part, unit)| Some(part.parse::<f64>().ok()? * unit));
    Some(Usage {
        cpu_seconds: seconds.sum::<Option<f64>>()?,
        resident_size: size(resident)?,
        virtual_size: size(mapped)?,
        ..Usage::default()
    })
}

/// The parent of each process that runs.
pub fn parents() -> Option<BTreeMap<i32, i32>> {
    let process = |line: &str| {
        let [id, parent, state] = Vec::from_iter(line.split_whitespace())[..] else { return None };
        (!state.starts_with('Z')).then_some((id.parse().ok()?, parent.parse().ok()?))
    };
    let table = output_of("ps", &["-A", "-o", "pid=", "-o", "ppid=", "-o", "stat="])?;
    Some(table.lines().filter_map(process).collect())
}

/// The number of descriptors that this process has open.
pub fn descriptor_count() -> Option<u64> {
    // The directory that is listed is itself one of them.
    fs::read_dir("/dev/fd").ok().map(|open| (open.count() as u64).saturating_sub(1))
}

/// The highest value to which this process can raise its limit of descriptors. macOS reports no
/// hard limit, but its kernel has one.
pub fn max_descriptor_limit() -> Option<u64> {
    let of_kernel = sysctl("kern.maxfilesperproc").unwrap_or(SAFE_DESCRIPTOR_LIMIT);
    Some(getrlimit(Resource::Nofile).maximum.map_or(of_kernel, |hard| hard.min(of_kernel)))
}

/// Whether this process ignores SIGHUP, as it does under `nohup`.
pub fn ignores_hangup() -> Option<bool> {
    // A child inherits only the signals that are ignored.
    Some(program("sh").args(["-c", "kill -s HUP $$"]).status().ok()?.success())
}

/// Returns `Unsupported`: POSIX cannot change the user of one thread.
pub fn switch_user(_: Uid, _: Gid) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) fn sysctl(name: &str) -> Option<u64> {
    output_of("sysctl", &["-n", name])?.trim().parse().ok()
}

pub(super) fn output_of(name: &str, arguments: &[&str]) -> Option<String> {
    let output = program(name).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Without the user's environment, numbers have no local format.
fn program(name: &str) -> Command {
    let mut command = Command::new(name);
    command.env_clear().env("PATH", SYSTEM_PATH).stdin(Stdio::null());
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_parsed_in_the_formats_of_macos_and_of_linux() {
        for (line, seconds) in [
            ("  75:01.50   4  8\n", Some(4_501.5)),
            ("01:00:02 4 8", Some(3_602.0)),
            ("2-00:01:00 4 8", Some(172_860.0)),
            ("soon 4 8", None),
            ("", None),
        ] {
            let expected = seconds.map(|cpu_seconds| Usage {
                cpu_seconds,
                resident_size: 4 << 10,
                virtual_size: 8 << 10,
                ..Usage::default()
            });
            assert_eq!(parse_usage(line), expected, "{line:?}");
        }
    }
}
