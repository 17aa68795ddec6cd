//! Compares the speed of reading a backlog from disk in two layouts: one file per partition, and
//! one file with the batches of all partitions in arrival order.

use std::fs::File;
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use rustix::fs::{Advice, fadvise};

use crate::space::Space;

/// A full batch of Kafka's Java client with records of 1 KiB.
const BATCH_SIZE: u64 = 15_650;

/// Batches that are requested from the device ahead of the reader: 8 MiB, as in the broker.
const READ_AHEAD_BATCHES: u64 = (8 << 20) / BATCH_SIZE;

/// Adjacent batches that are requested together. The kernel cuts off much larger requests.
const ADJACENT_BATCHES: u64 = 16;

const RUNS: usize = 7;

/// Arguments of `synod-ceiling backlog`.
#[derive(Debug, Args)]
pub(crate) struct BacklogArgs {
    /// Directory for the file, on the disk that the brokers use; the file is deleted at the end
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Number of partitions that share the file
    #[arg(long, value_name = "N", default_value_t = 12,
        value_parser = clap::value_parser!(u64).range(2..=1000))]
    partitions: u64,
    /// Number of batches of each partition
    #[arg(long, value_name = "N", default_value_t = 20_000,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    batches: u64,
}

pub(crate) fn run(args: &BacklogArgs) -> io::Result<()> {
    let BacklogArgs { partitions, batches, .. } = *args;
    let space = Space::make(args.dir.as_deref())?;
    let file = fill(&space.file(0), partitions * batches)?;
    let (mut own, mut shared) = (Vec::new(), Vec::new());
    for _ in 0..RUNS {
        own.push(read(&file, batches, 1)?);
        shared.push(read(&file, batches, partitions)?);
    }
    for (name, mut rates) in [("its own file", own), ("a shared file", shared)] {
        rates.sort_by(f64::total_cmp);
        writeln!(io::stdout(), "one partition from {name}: {:.0} MB/s", rates[RUNS / 2])?;
    }
    Ok(())
}

fn fill(path: &Path, batches: u64) -> io::Result<File> {
    let (mut file, batch) = (File::create_new(path)?, vec![1; BATCH_SIZE as usize]);
    (0..batches).try_for_each(|_| file.write_all(&batch))?;
    file.sync_data()?;
    Ok(file)
}

/// Reads every `stride`th batch with an empty page cache, and returns the MB/s of these batches.
fn read(file: &File, batches: u64, stride: u64) -> io::Result<f64> {
    fadvise(file, 0, None, Advice::DontNeed)?;
    fadvise(file, 0, None, Advice::Random)?;
    let position = |index: u64| index * stride * BATCH_SIZE;
    let request = if stride == 1 { ADJACENT_BATCHES } else { 1 };
    let mut requests = (0..batches).step_by(request as usize).peekable();
    let (began, mut batch) = (Instant::now(), vec![0; BATCH_SIZE as usize]);
    for index in 0..batches {
        while let Some(first) = requests.next_if(|it| *it <= index + READ_AHEAD_BATCHES) {
            let size = NonZeroU64::new(request * BATCH_SIZE);
            fadvise(file, position(first), size, Advice::WillNeed)?;
        }
        file.read_exact_at(&mut batch, position(index))?;
    }
    Ok((batches * BATCH_SIZE) as f64 / 1e6 / began.elapsed().as_secs_f64())
}
