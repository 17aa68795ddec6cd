//! The limits on client connections, which all ports for clients share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, PoisonError};

use synod_log::descriptors::may_keep_connection;

/// Enforces the connection limits, in total and per IP address.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSlots {
    taken: Arc<Mutex<Taken>>,
}

#[derive(Debug, Default)]
struct Taken {
    total_limit: usize,
    address_limit: usize,
    /// Per-address overrides of `address_limit`.
    own_limits: HashMap<IpAddr, usize>,
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// One connection's slot in [`ConnectionSlots`], released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    address: IpAddr,
    taken: Arc<Mutex<Taken>>,
}

impl ConnectionSlots {
    pub(crate) fn new(total_limit: usize, address_limit: usize) -> ConnectionSlots {
        let taken = Taken { total_limit, address_limit, ..Taken::default() };
        ConnectionSlots { taken: Arc::new(Mutex::new(taken)) }
    }

    /// Sets the limits for new connections. Existing connections stay open.
    pub(crate) fn set_limits(&self, (total_limit, address_limit): (usize, usize)) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        (taken.total_limit, taken.address_limit) = (total_limit, address_limit);
    }

    /// Sets the per-address overrides for new connections.
    pub(crate) fn set_address_limits(&self, limits: HashMap<IpAddr, usize>) {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner).own_limits = limits;
    }

    /// Takes a slot for a connection from `address`, unless a limit is reached. `socket` is used to
    /// check that enough file descriptors remain.
    pub(crate) fn take(&self, address: IpAddr, socket: impl AsFd) -> Option<ConnectionSlot> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let from_address = taken.by_address.get(&address).copied().unwrap_or(0);
        if taken.total >= taken.total_limit
            || from_address >= *taken.own_limits.get(&address).unwrap_or(&taken.address_limit)
            || !may_keep_connection(socket, taken.total)
        {
            return None;
        }
        taken.total += 1;
        taken.by_address.insert(address, from_address + 1);
        Some(ConnectionSlot { address, taken: self.taken.clone() })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        taken.total -= 1;
        if let Some(count) = taken.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                taken.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_and_per_address_connection_limits_are_enforced() {
        let slots = ConnectionSlots::new(3, 2);
        let (a, b) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        let take = |address| slots.take(address, std::io::stdin());
        let first = take(a).expect("free");
        let _second = take(a).expect("free");
        assert!(take(a).is_none(), "two of one address");
        let _third = take(b).expect("free");
        assert!(take(b).is_none(), "three in all");
        drop(first);
        assert!(take(b).is_some());
        slots.set_limits((2, 2));
        assert!(take(b).is_none(), "two in all from now on");
        slots.set_limits((9, 1));
        slots.set_address_limits([(a, 2)].into());
        assert!(take(a).is_some() && take(b).is_none(), "each has one, and only a may have two");
    }
}
