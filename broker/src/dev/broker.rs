//! What a broker of a throwaway cluster does that `synod serve` does not: it skips syncs, obeys
//! the faults of single requests, and takes instructions from its supervisor on stdin.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::{io, process, thread};

use synod_server::injected::Faults;
use synod_server::output::Stream;

/// From this instruction until the next, all scheduled records are due.
pub(super) const SKIP_DELAYS: &str = "skip delays";
pub(super) const KEEP_DELAYS: &str = "keep delays";

/// Must precede the broker's startup. Each instruction is printed back once it applies.
pub(crate) fn prepare(faults: PathBuf) -> io::Result<()> {
    Faults::open(faults)?.obey();
    synod_log::os::skip_syncs();
    let skips_delays = synod_server::add_delay_switch();
    let obey = move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            skips_delays.store(line == SKIP_DELAYS, Ordering::SeqCst);
            Stream::Stdout.print(line + "\n");
        }
        // The supervisor has ended.
        process::exit(1);
    };
    thread::Builder::new()
        .name("instructions".into())
        .spawn(obey)
        .map(drop::<thread::JoinHandle<()>>)
}
