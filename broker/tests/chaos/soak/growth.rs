//! Samples of a broker's resources, and the rule that tells a leak from fluctuation.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Each resource, with the growth that is allowed in addition to a tenth.
pub(super) const RESOURCES: [(&str, u64); 7] = [
    ("anonymous KiB", 4 << 10),
    ("page table KiB", 128),
    ("mappings", 20),
    ("descriptors", 10),
    ("threads", 4),
    ("files", 20),
    // The internal logs are compacted only after they have filled a segment.
    ("disk MiB", 48),
];

pub(super) type Sample = [u64; RESOURCES.len()];

pub(super) fn sample(process: u32, data_dir: &Path) -> Sample {
    let read = |name| fs::read_to_string(format!("/proc/{process}/{name}")).expect("a process");
    let status = read("status");
    let field = |name: &str| -> u64 {
        let value = status.lines().find_map(|it| it.strip_prefix(name)?.split_whitespace().next());
        value.expect(name).parse().expect("a number")
    };
    let memory = field("RssAnon:") + field("VmSwap:");
    let mappings = read("maps").lines().count() as u64;
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).expect("a process").count();
    let sizes = file_sizes(data_dir);
    let (files, disk) = (sizes.len() as u64, sizes.iter().sum::<u64>() >> 20);
    [memory, field("VmPTE:"), mappings, descriptors as u64, field("Threads:"), files, disk]
}

/// The allocated bytes of each file and directory. The broker deletes some of them meanwhile.
fn file_sizes(path: &Path) -> Vec<u64> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let own = fs::metadata(path).map(|it| it.blocks() * 512);
    entries.flat_map(|entry| file_sizes(&entry.path())).chain(own).collect()
}

/// The median of each quarter of a run.
#[derive(Debug)]
pub(super) struct Trend(pub(super) [u64; 4]);

impl Trend {
    pub(super) fn of(mut values: Vec<u64>) -> Trend {
        let count = values.len();
        assert!(count >= 12, "{count} samples are too few to show growth; run for longer");
        Trend([0, 1, 2, 3].map(|index| {
            let quarter = &mut values[index * count / 4..(index + 1) * count / 4];
            *quarter.select_nth_unstable(quarter.len() / 2).1
        }))
    }

    /// The first quarter is the warm-up.
    pub(super) fn grows(&self, allowance: u64) -> bool {
        let [_, second, _, last] = self.0;
        last > second + second / 10 + allowance
    }
}

#[test]
fn leaks_count_as_growth_and_fluctuations_do_not() {
    let grows = |at: fn(u64) -> u64| Trend::of((0..400).map(at).collect()).grows(10);
    assert!(grows(|time| 100 + time / 6), "a slow leak");
    assert!(grows(|time| 100 + time / 4 + time % 20 * 5), "a leak below a sawtooth");
    assert!(grows(|time| 100 + time.saturating_sub(300)), "a leak that begins late");
    assert!(!grows(|time| 10 * time.min(100)), "a warm-up");
    assert!(!grows(|time| 100 + time % 20 * 50), "a sawtooth");
    assert!(!grows(|time| if time > 380 { 9000 } else { 100 }), "a spike at the end");
}

#[test]
fn a_sample_counts_nested_files_and_their_space() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir(directory.path().join("a")).expect("a directory");
    fs::write(directory.path().join("a/b"), vec![1; 2 << 20]).expect("a file");
    let [process @ .., files, disk] = sample(std::process::id(), directory.path());
    assert_eq!((files, disk), (3, 2));
    assert!(!process.contains(&0), "{process:?}");
}
