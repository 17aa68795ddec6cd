//! Runs a shard: one thread with the event loop and the connections assigned to it.

mod control;
mod event_loop;
mod events;
pub(super) mod group_commit;
mod kinds;
mod syncs;
mod thread;
mod time_slices;
mod write_policy;

pub(super) use control::{ControlParts, ControlQueues};
pub(super) use event_loop::{Duty, EventLoopParts};
pub(super) use thread::ShardThread;
