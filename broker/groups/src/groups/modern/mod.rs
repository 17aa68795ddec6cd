//! The members of consumer groups (KIP-848) and share groups (KIP-932), which Kafka's sources call
//! "modern" groups. The coordinator computes their assignments, and members learn them by
//! heartbeats.
//!
//! Unlike a classic group, such a group is entirely in the replicated state. A request is a pure
//! step on a [`Draft`](draft::Draft) of it, and its response waits until the step's records are
//! decided. Only timers are in memory, so members keep their epochs and partitions when another
//! broker becomes the coordinator.
//!
//! | file | content |
//! |---|---|
//! | `state.rs` | a group's replicated state |
//! | `draft.rs` | changing a group, and the records that result |
//! | `heartbeat.rs` | joining, leaving, and moving a member towards its target assignment |
//! | `target.rs`, `assignors.rs` | computing the target assignment |
//! | `classic.rs` | members that use the classic protocol; conversion in both directions |
//! | `commits.rs` | who may commit offsets |
//! | `service.rs`, `context.rs` | the coordinator's part: routing requests, and timers |

mod assignors;
mod classic;
mod commits;
mod context;
mod draft;
mod heartbeat;
mod service;
mod state;
mod target;

pub use assignors::ASSIGNORS;
pub(super) use context::ModernContext;
pub(super) use draft::{Progress, empty_share_group};
pub use state::{GroupType, ModernGroup, Partition};
