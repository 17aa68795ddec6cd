//! Addresses of sockets.

use std::net::SocketAddr;

/// Converts an IPv4-mapped address to plain IPv4. A dual-stack listener sees IPv4 addresses as
/// `::ffff:a.b.c.d`, which IPv6-only sockets cannot reach.
pub(crate) fn plain(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}
