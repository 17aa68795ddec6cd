//! A timer with microsecond precision.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// Makes a descriptor readable after some time.
#[derive(Debug)]
pub struct Timer(OwnedFd);

impl Timer {
    /// A timer, and its non-blocking descriptor. Each expiry can be read from that as eight bytes.
    pub fn new() -> io::Result<(Timer, OwnedFd)> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let descriptor = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        Ok((Timer(descriptor.try_clone()?), descriptor))
    }

    /// Has it expire once, after a delay that is not zero. The last expiry must have been read.
    pub fn set(&self, delay: Duration) -> io::Result<()> {
        let times = Itimerspec {
            it_interval: Timespec::default(),
            it_value: delay.try_into().map_err(io::Error::other)?,
        };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &times)?;
        Ok(())
    }
}
