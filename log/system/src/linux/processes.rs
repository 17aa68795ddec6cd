//! This process and others.

use std::collections::BTreeMap;
use std::{fs, io};

use rustix::process::{Gid, Resource, Uid, getrlimit};
use rustix::thread::{capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid};

use crate::Usage;

/// `None` if the process does not exist, or is hidden.
pub fn usage_of(process: u32) -> Option<Usage> {
    let read = |name: &str| fs::read(format!("/proc/{process}/{name}")).ok();
    let status = read("status")?;
    let machine = fs::read_to_string("/proc/stat").unwrap_or_default();
    parse_usage(&read("stat")?, &String::from_utf8_lossy(&status), &machine)
}

fn parse_usage(stat: &[u8], status: &str, machine: &str) -> Option<Usage> {
    let fields = fields_after_name(stat)?;
    let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
    let seconds = |index: usize| Some(fields.get(index)?.parse::<f64>().ok()? / ticks_per_second);
    let size = |name| Some(number_after(status, name)? * 1024);
    let boot_time = number_after(machine, "btime");
    Some(Usage {
        cpu_seconds: seconds(11)? + seconds(12)?,
        start_time_seconds: seconds(19).zip(boot_time).map(|(start, boot)| boot as f64 + start),
        resident_size: size("VmRSS:")?,
        own_size: size("RssAnon:").zip(size("RssShmem:")).map(|(private, shared)| private + shared),
        peak_resident_size: size("VmHWM:"),
        virtual_size: size("VmSize:")?,
        thread_count: number_after(status, "Threads:"),
    })
}

/// The name in `/proc/PID/stat` may hold any bytes, also spaces and parentheses.
fn fields_after_name(stat: &[u8]) -> Option<Vec<&str>> {
    let rest = stat.rsplit(|byte| *byte == b')').next()?;
    Some(str::from_utf8(rest).ok()?.split_whitespace().collect())
}

/// The number that follows a name at the beginning of a line.
pub(super) fn number_after(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The parent of each process that runs.
pub fn parents() -> Option<BTreeMap<i32, i32>> {
    let process = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        let [state, parent, ..] = fields_after_name(&stat)?[..] else { return None };
        (state != "Z").then_some((id, parent.parse().ok()?))
    };
    Some(fs::read_dir("/proc").ok()?.flatten().filter_map(process).collect())
}

/// The number of descriptors that this process has open.
pub fn descriptor_count() -> Option<u64> {
    // The directory that is listed is itself one of them.
    fs::read_dir("/proc/self/fd").ok().map(|open| (open.count() as u64).saturating_sub(1))
}

/// The highest value to which this process can raise its limit of descriptors. `None`: any.
pub fn max_descriptor_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// Whether this process ignores SIGHUP, as it does under `nohup`.
pub fn ignores_hangup() -> Option<bool> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    // The lowest bit is signal 1.
    Some(u64::from_str_radix(mask.trim(), 16).ok()? & 1 == 1)
}

/// Makes a thread of root, and its new threads, create files as another user.
pub fn switch_user(user: Uid, group: Gid) -> io::Result<()> {
    // They are kept, because only root can enter the parent of a dynamic user's directory.
    let of_root = capabilities(None)?;
    set_thread_res_gid(None, group, None)?;
    set_thread_res_uid(None, user, None)?;
    Ok(set_capabilities(None, of_root)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_parsed_whatever_the_name_of_the_process_is() {
        let stat = b"42 (a (b) \xff) S 1 42 42 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 7 0 1000 0 0";
        let status = "Name:\tx\nVmSize:\t  2048 kB\nVmRSS:\t   512 kB\nThreads:\t7\n\
                      RssAnon:\t3 kB\nRssShmem:\t1 kB\n";
        let expected = Usage {
            cpu_seconds: 3.0,
            start_time_seconds: Some(1_000_010.0),
            resident_size: 512 << 10,
            own_size: Some(4 << 10),
            peak_resident_size: None,
            virtual_size: 2 << 20,
            thread_count: Some(7),
        };
        assert_eq!(parse_usage(stat, status, "cpu 1 2\nbtime 1000000\n"), Some(expected));
        assert_eq!(parse_usage(b"", "", ""), None);
        assert_eq!(parse_usage(stat, "VmRSS:", ""), None);
    }
}
