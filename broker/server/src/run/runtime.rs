//! Tokio runtimes that keep working when the system cannot create more threads.

use std::io;
use std::thread;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// For how long a thread waits for work before it ends: for ever.
const KEEP_ALIVE: Duration = Duration::from_secs(u32::MAX as u64);

/// A runtime on the thread that drives it, with at most `blocking_threads` more for what blocks.
/// One of these is there from the start and stays: whatever finds no other waits for it.
///
/// # Errors
/// The system has no thread to give.
pub(super) fn new(name: &str, blocking_threads: usize) -> io::Result<Runtime> {
    // The runtime would panic where it cannot start its first one.
    let probe = thread::Builder::new().name(name.to_owned()).spawn(|| ())?;
    probe.join().map_err(|_| io::Error::other("a test thread panicked at startup"))?;
    let runtime = Builder::new_current_thread()
        .enable_all()
        // Tasks that other threads have woken come first. So all answers of a shard's batch are
        // there before a connection writes, and not each takes a system call.
        .global_queue_interval(1)
        .max_blocking_threads(blocking_threads)
        .thread_keep_alive(KEEP_ALIVE)
        .thread_name(name)
        .build()?;
    runtime.spawn_blocking(|| ());
    Ok(runtime)
}
