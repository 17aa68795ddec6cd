//! A timer with the precision of a sleeping thread.

use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Makes a descriptor readable after some time.
#[derive(Debug)]
pub struct Timer(Sender<Instant>);

impl Timer {
    /// A timer, and its non-blocking descriptor. Each expiry can be read from that as eight bytes.
    pub fn new() -> io::Result<(Timer, OwnedFd)> {
        let (mut writer, reader) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        let (sender, deadlines) = channel::<Instant>();
        thread::Builder::new().name("timer".into()).spawn(move || {
            deadlines.iter().try_for_each(|deadline| {
                thread::sleep(deadline.saturating_duration_since(Instant::now()));
                writer.write_all(&1u64.to_ne_bytes())
            })
        })?;
        Ok((Timer(sender), reader.into()))
    }

    /// Has it expire once, after a delay that is not zero. The last expiry must have been read.
    pub fn set(&self, delay: Duration) -> io::Result<()> {
        self.0.send(Instant::now() + delay).map_err(io::Error::other)
    }
}
