//! The interface of a service that runs on top of a replicated state.

use std::any::Any;
use std::fmt;

use super::batches::Run;
use super::{EncodedRecord, NotDone, Proposal, StateError, StateLog, StateMachine};

/// The time, handed in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds of monotonic time since any moment: for timers.
    pub mono_ms: u64,
    /// The latest that the time can be, in Unix milliseconds: for timestamps, so that nothing looks
    /// older than it is. Never for timers, or to compute an age.
    pub wall_ms: i64,
    pub doubt: Doubt,
}

/// How far [`Now::earliest_ms`] and [`Now::expiry_ms`] are before [`Now::wall_ms`]. Zero while all
/// clocks agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Doubt {
    pub(crate) earliest_ms: u64,
    pub(crate) expiry_ms: u64,
    /// Delays below this count from the earliest time.
    pub(crate) short_delay_ms: u64,
}

impl Now {
    /// The earliest that the time can be: for deciding that something is due.
    pub fn earliest_ms(self) -> i64 {
        self.wall_ms.saturating_sub_unsigned(self.doubt.earliest_ms)
    }

    /// The time from which a delay counts. `delay_ms` is called only after a jump of the clock.
    pub fn delay_start_ms(self, delay_ms: impl FnOnce() -> u64) -> i64 {
        let is_short = self.doubt.short_delay_ms > 0 && delay_ms() < self.doubt.short_delay_ms;
        if is_short { self.earliest_ms() } else { self.wall_ms }
    }

    /// The time for deciding that data is old enough to delete. At most [`Now::earliest_ms`].
    pub fn expiry_ms(self) -> i64 {
        self.wall_ms.saturating_sub_unsigned(self.doubt.expiry_ms)
    }
}

/// Serves a replicated state: holds its log, and whoever waits for something.
///
/// A `Host` joins it to the log's replica on this broker. The host applies
/// what is decided, proposes what is asked, and tells when the replica leads.
pub trait Service {
    /// The state.
    type State: StateMachine;

    /// The state's log.
    fn log(&self) -> &StateLog<Self::State>;

    /// As [`Service::log`], to ask something of it.
    fn log_mut(&mut self) -> &mut StateLog<Self::State>;

    /// This replica leads from now on, with all that is decided applied.
    fn begin(&mut self, round: u32, now: Now);

    /// It leads no more, and the log's requests are answered.
    fn end(&mut self);

    /// Records were decided and are applied; answers go out after this. `None`: many at once, as
    /// when the broker has just started.
    fn handle_applied(&mut self, records: Option<&[<Self::State as StateMachine>::Record]>) {
        let _ = records;
    }

    /// Goes on with what the log has answered; false if it has answered nothing.
    fn handle_answered(&mut self) -> bool {
        false
    }

    /// Whether what [`Service::begin`] wrote is decided. While it is not, a refusal of the log
    /// makes it begin again.
    fn has_begun(&self) -> bool {
        true
    }

    /// Whether requests wait for a lost majority to come back, rather than be refused.
    fn waits_for_majority(&self) -> bool {
        false
    }

    /// The next batch to propose, as [`StateLog::poll_proposal`].
    fn poll_proposal(&mut self) -> Option<Proposal> {
        loop {
            let proposal = self.log_mut().poll_proposal();
            // Answers given meanwhile may have led to new requests.
            if !self.handle_answered() || proposal.is_some() {
                return proposal;
            }
        }
    }

    /// The proposal just polled was refused as a whole.
    fn handle_refused(&mut self, reason: NotDone) {
        self.log_mut().handle_refused(reason);
        self.handle_answered();
    }

    /// Applies what one run of a decided batch says, and answers who waited for it.
    ///
    /// # Errors
    /// As [`Service::handle_decided`].
    fn handle_run(&mut self, run: &Run) -> Result<(), StateError> {
        if !run.records.is_empty() {
            self.handle_decided(run.base, &run.records)?;
        }
        self.log_mut().pass_gap(run.next);
        Ok(())
    }

    /// Applies decided records and answers who waited for them.
    ///
    /// # Errors
    /// As [`StateLog::handle_decided`]: the owner must give this service up.
    fn handle_decided(
        &mut self,
        base_offset: u64,
        records: &[EncodedRecord],
    ) -> Result<(), StateError> {
        let decided = self.log_mut().handle_decided(base_offset, records)?;
        self.handle_applied(Some(&decided.records));
        decided.send();
        self.handle_answered();
        Ok(())
    }
}

/// A request to a service of some kind.
pub trait Request: Any + fmt::Debug + Send {
    /// Answers it although there is no service to ask.
    fn refuse(self: Box<Self>, reason: Unserved);
}

/// Why there is no service to be asked on this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// Another broker leads the log.
    NotLeading,
    /// The log is being replayed.
    Loading,
    /// The log cannot be replayed. Going on would be a guess.
    Broken,
}
