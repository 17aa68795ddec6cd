//! TCP sockets.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::sockopt;

/// False: on macOS, a bound socket would keep the listener of another process away.
pub const CAN_HOLD_PORTS: bool = false;

/// Has a connection reset when its descriptor is closed.
pub fn reset(socket: impl AsFd) -> io::Result<()> {
    Ok(sockopt::set_socket_linger(socket, Some(Duration::ZERO))?)
}

/// Returns false: a listener accepts connections until its last descriptor is closed.
pub fn stop_listening(_: impl AsFd) -> bool {
    false
}

/// Does nothing: the system's own timeout remains.
pub fn set_retransmission_timeout(_: impl AsFd, _: Duration) -> io::Result<()> {
    Ok(())
}
