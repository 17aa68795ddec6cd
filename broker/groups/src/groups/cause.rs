//! The causes of a rebalance.

use synod_wire::Str;

/// Why a group rebalances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A member joined.
    Joined,
    /// A member left.
    Left,
    /// A member was silent for longer than its session time-out.
    SessionTimedOut,
    /// Members did not ask for their assignments in time.
    SyncTimedOut,
    /// A member, often the leader, joined again because its subscription or the topics changed.
    Changed,
    /// A static member came back with other protocols.
    Replaced,
    /// The assignments could not be written.
    NotStored,
    /// The group has more members than it may have by now.
    TooLarge,
}

impl Cause {
    /// All causes, in order.
    pub const ALL: [Cause; 8] = [
        Cause::Joined,
        Cause::Left,
        Cause::SessionTimedOut,
        Cause::SyncTimedOut,
        Cause::Changed,
        Cause::Replaced,
        Cause::NotStored,
        Cause::TooLarge,
    ];

    /// The cause as a word.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Cause::Joined => "joined",
            Cause::Left => "left",
            Cause::SessionTimedOut => "session_timed_out",
            Cause::SyncTimedOut => "sync_timed_out",
            Cause::Changed => "changed",
            Cause::Replaced => "replaced",
            Cause::NotStored => "not_stored",
            Cause::TooLarge => "too_large",
        }
    }
}

/// What made a group rebalance, and the member whose doing that was, if it was one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Trigger {
    pub(super) cause: Cause,
    pub(super) member: Option<Str>,
}

impl Cause {
    pub(super) fn by(self, member: &Str) -> Trigger {
        Trigger { cause: self, member: Some(member.clone()) }
    }
}

impl From<Cause> for Trigger {
    fn from(cause: Cause) -> Trigger {
        Trigger { cause, member: None }
    }
}
