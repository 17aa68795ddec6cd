//! TCP sockets.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::{Shutdown, connect_unspec, shutdown, sockopt};

/// Whether a socket that is bound with `SO_REUSEADDR` and does not listen reserves its port for a
/// listener in another process.
pub const CAN_HOLD_PORTS: bool = true;

/// Resets a connection whose descriptor stays open.
pub fn reset(socket: impl AsFd) -> io::Result<()> {
    Ok(connect_unspec(socket)?)
}

/// Makes a listener refuse connections until it listens again. Returns whether that has worked.
pub fn stop_listening(listener: impl AsFd) -> bool {
    shutdown(listener, Shutdown::Read).is_ok()
}

/// Ends a connection if sent bytes stay unacknowledged for this long.
pub fn set_retransmission_timeout(socket: impl AsFd, timeout: Duration) -> io::Result<()> {
    let milliseconds = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(socket, milliseconds)?)
}
