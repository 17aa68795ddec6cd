//! Admits produce requests as fast as this broker's disk and a majority of their replicas finish
//! them. A connection that must wait is not read, so the rest of the load stays in its client.
//!
//! Each [`Resource`] has a [`Window`] of its own. So a slow follower holds up only the connections
//! that write to its partitions. A request waits for its replicas first, and then for the disk,
//! which all requests need: it thus holds no part of the disk's window while it waits.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker, ready};

use synod_replica::device::{Baseline, Began, Window, target_ms};
use synod_replica::partition::{DiskShare, ReplicaSets};

/// Idle windows are dropped when there are this many.
const MAX_WINDOW_COUNT: usize = 256;

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    /// Until it is synced on this broker.
    Disk,
    /// Until it is decided too.
    Replicas(ReplicaSets),
}

/// The windows of a broker.
pub struct Admission {
    state: Mutex<State>,
    now_ms: Box<dyn Fn() -> u64 + Send + Sync>,
}

#[derive(Debug)]
struct State {
    bounds: RangeInclusive<u64>,
    gates: BTreeMap<Resource, Gate>,
    disk_baseline: Baseline,
    round_trip_ms: u64,
}

#[derive(Debug)]
struct Gate {
    window: Window<u64>,
    /// The connections that wait, by their numbers.
    wakers: BTreeMap<u64, Waker>,
}

/// One request on its way through the windows.
#[derive(Debug)]
pub struct Ticket {
    admission: Arc<Admission>,
    connection: u64,
    size: u64,
    /// Those that the connection has written to before. A request is parsed only once admitted.
    sets: ReplicaSets,
    /// Where it has a place among the waiting.
    awaited: Option<Resource>,
    replicas: Option<Permit>,
    disk: Option<Permit>,
}

/// A request is in flight in one window until this is dropped.
#[derive(Debug)]
struct Permit {
    admission: Arc<Admission>,
    resource: Resource,
    connection: u64,
    size: u64,
}

/// An admitted request's permit for one resource, which adapts that window when it is dropped.
#[derive(Debug)]
pub struct InFlight {
    permit: Permit,
    began: Began,
    written_size: AtomicU64,
    /// On the disk's permit: the one for the replicas, which needs the written size too.
    replicas: Option<Arc<InFlight>>,
}

impl Admission {
    /// `bounds` are those of each window's bytes in flight, and `now_ms` is a monotonic clock.
    pub fn new(
        bounds: RangeInclusive<u64>,
        now_ms: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Arc<Admission> {
        let state = State {
            bounds,
            gates: BTreeMap::new(),
            disk_baseline: Baseline::default(),
            round_trip_ms: 0,
        };
        Arc::new(Admission { state: Mutex::new(state), now_ms: Box::new(now_ms) })
    }

    /// Takes the round trip to the farthest broker.
    pub fn set_round_trip(&self, round_trip_ms: u64) {
        self.state().round_trip_ms = round_trip_ms;
    }

    /// For a connection's next request. Its earlier ones have written to `sets`.
    pub fn ticket(self: &Arc<Self>, connection: u64, sets: ReplicaSets, size: u64) -> Ticket {
        let admission = self.clone();
        Ticket { admission, connection, size, sets, awaited: None, replicas: None, disk: None }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change, and then wakes the connection that is due.
    fn change<T>(&self, resource: Resource, change: impl FnOnce(&mut Gate) -> T) -> T {
        let mut state = self.state();
        let gate = state.gate(resource);
        let result = change(gate);
        let due = gate.window.due().and_then(|connection| gate.wakers.remove(&connection));
        drop(state);
        due.into_iter().for_each(Waker::wake);
        result
    }
}

impl State {
    fn gate(&mut self, resource: Resource) -> &mut Gate {
        if self.gates.len() >= MAX_WINDOW_COUNT && !self.gates.contains_key(&resource) {
            self.gates.retain(|key, gate| *key == Resource::Disk || !gate.window.is_idle());
        }
        let new = || Gate { window: Window::new(self.bounds.clone()), wakers: BTreeMap::new() };
        self.gates.entry(resource).or_insert_with(new)
    }
}

impl Ticket {
    /// A request that waits holds up those behind it, so it must be polled again when it is woken,
    /// or [withdrawn](Ticket::withdraw).
    pub fn poll_admit(&mut self, waker: &Waker) -> Poll<()> {
        if self.replicas.is_none() && !self.sets.is_empty() {
            self.replicas = Some(ready!(self.poll_permit(Resource::Replicas(self.sets), waker)));
        }
        if self.disk.is_none() {
            self.disk = Some(ready!(self.poll_permit(Resource::Disk, waker)));
        }
        Poll::Ready(())
    }

    /// Gives up its place in all windows.
    pub fn withdraw(&mut self) {
        if let Some(resource) = self.awaited.take() {
            self.admission.change(resource, |gate| {
                gate.wakers.remove(&self.connection);
                gate.window.withdraw(self.connection);
            });
        }
        self.replicas = None;
    }

    /// Begins an admitted request, with which its connection has written to `sets`. Returns what
    /// must be held until it is synced here, and what until it is decided too.
    pub fn begin(mut self, sets: ReplicaSets) -> (Arc<InFlight>, Option<Arc<InFlight>>) {
        if sets != self.sets {
            self.replicas = Some(self.take_permit(Resource::Replicas(sets)));
        }
        let disk = self.disk.take().unwrap_or_else(|| self.take_permit(Resource::Disk));
        let began = self.admission.state().disk_baseline.begin((self.admission.now_ms)());
        let in_flight = |permit, replicas| {
            Arc::new(InFlight { permit, began, written_size: AtomicU64::new(0), replicas })
        };
        let replicas = self.replicas.take().map(|permit| in_flight(permit, None));
        (in_flight(disk, replicas.clone()), replicas)
    }

    fn poll_permit(&mut self, resource: Resource, waker: &Waker) -> Poll<Permit> {
        let is_admitted = self.admission.change(resource, |gate| {
            let is_admitted = gate.window.request(self.connection, self.size);
            if is_admitted {
                gate.wakers.remove(&self.connection);
                gate.window.begin(self.connection, self.size);
            } else {
                gate.wakers.insert(self.connection, waker.clone());
            }
            is_admitted
        });
        self.awaited = (!is_admitted).then_some(resource);
        if is_admitted { Poll::Ready(self.permit(resource)) } else { Poll::Pending }
    }

    /// Takes a part of a window without waiting for it.
    fn take_permit(&self, resource: Resource) -> Permit {
        self.admission.change(resource, |gate| gate.window.begin(self.connection, self.size));
        self.permit(resource)
    }

    fn permit(&self, resource: Resource) -> Permit {
        let Ticket { admission, connection, size, .. } = self;
        Permit { admission: admission.clone(), resource, connection: *connection, size: *size }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        // The connection's next request may be within its share now.
        let own = self.admission.change(self.resource, |gate| {
            gate.window.end(self.connection, self.size);
            gate.wakers.remove(&self.connection)
        });
        own.into_iter().for_each(Waker::wake);
    }
}

impl DiskShare for InFlight {
    fn note_written(&self, size: u64) {
        self.written_size.fetch_add(size, Relaxed);
        self.replicas.iter().for_each(|replicas| replicas.note_written(size));
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let Permit { admission, resource, .. } = &self.permit;
        let now_ms = (admission.now_ms)();
        let written_size = *self.written_size.get_mut();
        let mut state = admission.state();
        if *resource == Resource::Disk {
            if written_size > 0 {
                state.disk_baseline.finish(self.began, now_ms);
            }
            state.disk_baseline.end();
        }
        // The followers' disks are taken to be like this one.
        let way_ms = if *resource == Resource::Disk { 0 } else { state.round_trip_ms };
        let target_ms = target_ms(state.disk_baseline.ms() + way_ms);
        state.gate(*resource).window.adapt(written_size, self.began.elapsed_ms(now_ms), target_ms);
    }
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission").field("state", &self.state).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
