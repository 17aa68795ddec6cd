//! Holds responses until the records that they depend on are decided, and until this replica's
//! leadership is confirmed.

use std::collections::VecDeque;
use std::fmt;

use super::NotDone;
use super::overlap::Overlap;

pub(super) type Reply = Box<dyn FnOnce(Result<(), NotDone>) + Send>;

/// Responses that may go out, once whatever they tell of has been published.
#[must_use = "responses are parked until they are sent"]
#[derive(Default)]
pub struct Responses(pub(super) Vec<Reply>);

impl Responses {
    /// Sends them, in the order of their requests.
    pub fn send(self) {
        self.finish(Ok(()));
    }

    pub(super) fn finish(self, outcome: Result<(), NotDone>) {
        for reply in self.0 {
            reply(outcome);
        }
    }
}

impl fmt::Debug for Responses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Responses({})", self.0.len())
    }
}

/// Responses that rest on what is decided and need no record, until a quorum has confirmed that
/// this replica still leads. Those that arrive while a question is in flight share the next:
///
/// ```text
/// if reads.needs_confirmation():   ask a quorum, then reads.handle_asked(its number)
/// when a quorum has confirmed:     reads.handle_confirmed(that number)
/// when there is no quorum:         reads.handle_unconfirmed()
/// ```
#[derive(Default)]
pub struct Reads {
    /// Made since a quorum was last asked.
    pub(super) fresh: Responses,
    /// The questions in flight by their numbers, each with the responses made before it.
    asked: VecDeque<(u64, Responses)>,
    pub(super) overlap: Overlap,
}

impl Reads {
    /// Whether a quorum is to be asked now.
    #[must_use]
    pub fn needs_confirmation(&self) -> bool {
        self.overlap.allows(self.asked.len()) && !self.fresh.0.is_empty()
    }

    /// A quorum is being asked from now on, by this number.
    pub fn handle_asked(&mut self, number: u64) {
        self.overlap.handle_sent(false);
        self.asked.push_back((number, std::mem::take(&mut self.fresh)));
    }

    /// A quorum has confirmed everything up to this number.
    pub fn handle_confirmed(&mut self, number: u64) {
        while let Some((_, responses)) = self.asked.pop_front_if(|(asked, _)| *asked <= number) {
            responses.send();
        }
    }

    /// There is no quorum to be asked.
    pub fn handle_unconfirmed(&mut self) {
        self.fail(NotDone::Refused);
    }

    /// Has everything confirmed, as a replica without peers does at once.
    #[cfg(any(test, feature = "simulator"))]
    pub fn confirm_now(&mut self) {
        if self.needs_confirmation() {
            self.handle_asked(1);
        }
        self.handle_confirmed(u64::MAX);
    }

    pub(super) fn fail(&mut self, reason: NotDone) {
        self.asked.drain(..).for_each(|(_, responses)| responses.finish(Err(reason)));
        std::mem::take(&mut self.fresh).finish(Err(reason));
    }

    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.overlap.due_ms().filter(|_| !self.asked.is_empty() && !self.fresh.0.is_empty())
    }
}

impl fmt::Debug for Reads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reads").field("asked", &self.asked).field("fresh", &self.fresh).finish()
    }
}
