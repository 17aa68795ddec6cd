//! The live state of one log, and its pending requests.

use std::sync::{Arc, mpsc};
use std::{collections::VecDeque, fmt};

use super::gathering::{Handled, Outcome, PROPOSAL_SIZE, Request, Waiting};
use super::overlap::Overlap;
use super::reads::{Reads, Responses};
use super::snapshot::Snapshot;
use super::{AppliedState, EncodedRecord, NotDone, Proposal, StateError, StateMachine};
use crate::planted::{PlantedBug, is_planted};

/// Requests that may wait for their handler to run; further ones are refused as busy.
pub const WAITING_REQUESTS: usize = 1024;

struct InFlight<S: StateMachine> {
    base_offset: u64,
    records: Arc<[EncodedRecord]>,
    /// Without it, the records are applied when they are decided, and the next proposal waits.
    outcome: Option<Outcome<S>>,
    parked: Responses,
    /// Responses without records that were computed from its outcome. Its decision does not confirm
    /// the leadership for them, since it was proposed before their requests arrived.
    later_reads: Responses,
}

impl<S: StateMachine> InFlight<S> {
    fn new(base_offset: u64, records: Vec<EncodedRecord>) -> Self {
        assert!(!records.is_empty(), "a proposal has records");
        Self {
            base_offset,
            records: records.into(),
            outcome: None,
            parked: Responses::default(),
            later_reads: Responses::default(),
        }
    }
}

/// A batch that was applied.
#[must_use = "responses are parked until they are sent"]
#[derive(Debug)]
pub struct Decided<R> {
    /// Its records.
    pub records: Vec<R>,
    responses: Responses,
}

impl<R> Decided<R> {
    /// Sends the responses that waited for it: publish the state first, so that whoever gets a
    /// response sees what it tells of.
    pub fn send(self) {
        self.responses.send();
    }
}

/// The live state of one log and the requests on their way into it.
pub struct StateLog<S: StateMachine> {
    applied: AppliedState<S>,
    leading: bool,
    waiting: VecDeque<Box<dyn Waiting<S>>>,
    in_flight: VecDeque<InFlight<S>>,
    overlap: Overlap,
    /// Requests that another thread handles: how many, and where their result arrives.
    handling: Option<(usize, mpsc::Receiver<Handled<S>>)>,
    /// The waiting requests were left to another thread.
    is_deferred: bool,
    reads: Reads,
    snapshot: Option<Snapshot<S>>,
    /// The last proposal was the snapshot's.
    snapshot_had_turn: bool,
    useless_before: u64,
}

impl<S: StateMachine> StateLog<S> {
    /// Starts from what is applied so far.
    #[must_use]
    pub fn new(applied: AppliedState<S>) -> Self {
        Self {
            applied,
            leading: false,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            overlap: Overlap::default(),
            handling: None,
            is_deferred: false,
            reads: Reads::default(),
            snapshot: None,
            snapshot_had_turn: false,
            useless_before: 0,
        }
    }

    /// The state after all decided records seen so far.
    #[must_use]
    pub fn state(&self) -> &S {
        &self.applied.state
    }

    /// The same, for its checkpoints: what it says must not change.
    pub fn state_mut(&mut self) -> &mut S {
        // A copy would keep what a checkpoint is to free, for as long as proposals overlap.
        self.in_flight.iter_mut().for_each(|proposal| proposal.outcome = None);
        &mut self.applied.state
    }

    /// The same, to go on with elsewhere.
    pub fn applied(&self) -> &AppliedState<S> {
        &self.applied
    }

    /// More was applied elsewhere, or the replay starts over, while this replica does not lead.
    pub fn handle_loaded(&mut self, applied: AppliedState<S>) {
        let goes_on = applied.end > self.applied.end || applied.is_empty();
        assert!(
            !self.leading && goes_on,
            "a loaded state is newer or empty, and this replica does not lead"
        );
        self.applied = applied;
    }

    /// First offset that [`StateLog::state`] has not applied.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.applied.end
    }

    /// Whether requests are taken.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.leading
    }

    /// Whether [`StateLog::submit`] would take another request rather than refuse it as busy.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        let handling = self.handling.as_ref().map_or(0, |(count, _)| *count);
        let later_reads: usize = self.in_flight.iter().map(|it| it.later_reads.0.len()).sum();
        handling + self.waiting.len() + self.reads.fresh.0.len() + later_reads < WAITING_REQUESTS
    }

    /// Takes a request: `handler` makes its records and response from the state, `reply` is called
    /// exactly once, with the response when all that it rests on is decided.
    pub fn submit<R: Send + 'static>(
        &mut self,
        handler: impl FnOnce(&S) -> (Vec<S::Record>, R) + Send + 'static,
        reply: impl FnOnce(Result<R, NotDone>) + Send + 'static,
    ) {
        if !self.leading {
            reply(Err(NotDone::NotLeading));
        } else if !self.has_capacity() {
            reply(Err(NotDone::Busy));
        } else {
            self.waiting.push_back(Box::new(Request { handler, reply }));
        }
    }

    /// Takes an answer made from [`StateLog::state`] as it is now. `reply` is called exactly once:
    /// with Ok when it is sure that nobody else had decided anything more by now.
    pub fn read(&mut self, reply: impl FnOnce(Result<(), NotDone>) + Send + 'static) {
        if !self.leading {
            reply(Err(NotDone::NotLeading));
        } else if !self.has_capacity() {
            reply(Err(NotDone::Busy));
        } else {
            self.reads.fresh.0.push(Box::new(reply));
        }
    }

    /// Sets the monotonic time. Without it, one proposal is in flight at a time.
    pub fn handle_time(&mut self, now_ms: u64) {
        self.overlap.handle_time(now_ms);
        self.reads.overlap.handle_time(now_ms);
    }

    /// When requests stop waiting for what is in flight.
    #[must_use]
    pub fn next_timer_ms(&self) -> Option<u64> {
        let waits = self.ahead().is_some() && !self.waiting.is_empty();
        self.overlap.due_ms().filter(|_| waits).into_iter().chain(self.reads.next_timer_ms()).min()
    }

    /// The answers that wait for a quorum.
    pub fn reads_mut(&mut self) -> &mut Reads {
        &mut self.reads
    }

    /// This replica leads, all that it adopted is decided, and all that is decided was applied.
    pub fn handle_leading(&mut self) {
        assert!(self.in_flight.is_empty(), "a proposal is in flight before leadership began");
        self.leading = true;
    }

    /// This replica leads no more. What was proposed has an unknown outcome; the rest did not
    /// happen.
    pub fn handle_lost_leadership(&mut self) {
        self.leading = false;
        self.handling = None;
        self.snapshot = None;
        for in_flight in self.in_flight.drain(..) {
            in_flight.parked.finish(Err(NotDone::Unknown));
            in_flight.later_reads.finish(Err(NotDone::NotLeading));
        }
        self.reads.fail(NotDone::NotLeading);
        for request in self.waiting.drain(..) {
            request.fail(NotDone::NotLeading);
        }
    }

    /// The proposal just polled was refused as a whole and will never be decided.
    pub fn handle_refused(&mut self, reason: NotDone) {
        if let Some(in_flight) = self.in_flight.pop_back() {
            assert!(in_flight.later_reads.0.is_empty(), "a refusal follows the poll at once");
            let is_done = is_planted(PlantedBug::RefusedTakenForDone);
            in_flight.parked.finish(if is_done { Ok(()) } else { Err(reason) });
        }
        if self.snapshot_had_turn {
            // Another look comes later.
            self.snapshot = None;
        }
    }

    /// Begins to write a snapshot if the log is much longer than it has to be. To be called from
    /// time to time.
    pub fn keep_short(&mut self) {
        if self.leading && self.snapshot.is_none() && Snapshot::is_due(&self.applied) {
            self.write_snapshot();
        }
    }

    /// Begins to write a snapshot, if this kind of state has any.
    pub fn write_snapshot(&mut self) {
        self.snapshot = self.applied.state.parts().map(|_| Snapshot::new());
    }

    /// The offset before which the log may be dropped: a whole snapshot begins there.
    #[must_use]
    pub fn useless_before(&self) -> u64 {
        self.useless_before
    }

    /// The next batch to propose. None while requests wait for those in flight, or when none
    /// needs one. Requests without records, and none before them in the batch, become reads.
    ///
    /// A handler whose records contradict the state has a bug: its request fails as refused, the
    /// bug is logged, and the other requests go on.
    pub fn poll_proposal(&mut self) -> Option<Proposal> {
        self.base()?;
        // Requests and a snapshot take turns.
        let mut next = if std::mem::take(&mut self.snapshot_had_turn) {
            self.gather().or_else(|| self.next_of_snapshot())
        } else {
            self.next_of_snapshot().or_else(|| self.gather())
        }?;
        if is_planted(PlantedBug::AnsweredBeforeDecided) {
            std::mem::take(&mut next.parked).send();
        }
        let proposal = Proposal { base_offset: next.base_offset, records: next.records.clone() };
        self.in_flight.push_back(next);
        Some(proposal)
    }

    /// The state with all proposals in flight applied, if there are any and it is known.
    fn ahead(&self) -> Option<&AppliedState<S>> {
        Some(&self.in_flight.back()?.outcome.as_ref()?.applied)
    }

    /// The state that the next proposal follows, unless it has to wait.
    fn base(&self) -> Option<&AppliedState<S>> {
        if self.in_flight.is_empty() {
            return Some(&self.applied);
        }
        // A snapshot restates what is decided, so nothing may be in flight before its turn.
        let may_overlap = self.snapshot.is_none() && self.overlap.allows(self.in_flight.len());
        self.ahead().filter(|_| may_overlap)
    }

    /// The snapshot's next records, if one is being written.
    fn next_of_snapshot(&mut self) -> Option<InFlight<S>> {
        let mut snapshot = self.snapshot.take_if(|_| self.handling.is_none())?;
        let records = match snapshot.next_records(&mut self.applied) {
            Ok(records) => records,
            Err(useless_before) => {
                self.useless_before = useless_before;
                return None;
            }
        };
        // All replicas stop at a record that they cannot apply, so it is tried here.
        if let Err(error) = self.applied.clone().apply(self.applied.end, &records, drop) {
            tracing::error!(
                %error,
                "internal error: cannot write a snapshot of the state; keeping the whole log"
            );
            return None;
        }
        if is_planted(PlantedBug::LogDroppedEarly) {
            self.useless_before = self.applied.end;
        }
        self.snapshot = Some(snapshot);
        self.snapshot_had_turn = true;
        Some(InFlight::new(self.applied.end, records))
    }

    /// While the state [is cold](StateMachine::is_cold): work for another thread that handles the
    /// waiting requests. [`StateLog::poll_proposal`] has the result afterwards.
    pub fn poll_handling(&mut self) -> Option<impl FnOnce() + Send + use<S>> {
        let is_busy = !self.in_flight.is_empty() || self.handling.is_some();
        if is_busy || self.waiting.is_empty() || !self.is_deferred {
            return None;
        }
        let (applied, waiting) = (self.applied.clone(), std::mem::take(&mut self.waiting));
        let (sender, receiver) = mpsc::channel();
        self.handling = Some((waiting.len(), receiver));
        Some(move || drop(sender.send(Handled::new(&applied, PROPOSAL_SIZE, waiting))))
    }

    /// Handles the requests that wait.
    fn gather(&mut self) -> Option<InFlight<S>> {
        let base_offset = self.base()?.end;
        self.is_deferred = self.handling.is_some() || self.applied.state.is_cold();
        let mut handled = match &self.handling {
            Some((_, receiver)) => receiver.try_recv().ok()?,
            None if self.waiting.is_empty() || self.is_deferred => return None,
            None => {
                let waiting = std::mem::take(&mut self.waiting);
                let base = self.base().unwrap_or_else(|| unreachable!("a proposal may be made"));
                Handled::new(base, S::PROPOSAL_SIZE, waiting)
            }
        };
        self.handling = None;
        handled.rest.append(&mut self.waiting);
        self.waiting = std::mem::take(&mut handled.rest);
        let last = self.in_flight.back_mut();
        last.map_or(&mut self.reads.fresh, |it| &mut it.later_reads).0.append(&mut handled.reads);
        if handled.records.is_empty() {
            assert!(handled.parked.0.is_empty(), "a response is parked behind no record");
            return None;
        }
        self.overlap.handle_sent(handled.is_split);
        Some(InFlight {
            // Another thread's copy may be older than the last use of `state_mut`.
            outcome: handled.outcome.take().filter(|_| !self.is_deferred),
            parked: std::mem::take(&mut handled.parked),
            ..InFlight::new(base_offset, std::mem::take(&mut handled.records))
        })
    }

    /// Passes what compaction has left empty, up to the next record.
    pub fn pass_gap(&mut self, next: u64) {
        self.applied.pass_gap(next);
    }

    /// Applies a decided batch, whoever proposed it.
    ///
    /// # Errors
    /// The batch is not the next one, or holds a record that cannot be read or applied. The state
    /// is as before, unless it has checkpoints; the owner must stop.
    pub fn handle_decided(
        &mut self,
        base_offset: u64,
        records: &[EncodedRecord],
    ) -> Result<Decided<S::Record>, StateError> {
        if let Some(mine) = self.in_flight.front()
            && (mine.base_offset != base_offset || *mine.records != *records)
        {
            return Err(format!(
                "the decided batch at offset {base_offset} differs from the proposed one"
            )
            .into());
        }
        let records = match self.in_flight.front_mut().and_then(|mine| mine.outcome.take()) {
            Some(Outcome { applied, records }) => {
                self.applied = applied;
                records
            }
            None => self.apply(base_offset, records)?,
        };
        let mut responses = Responses::default();
        if let Some(mut mine) = self.in_flight.pop_front() {
            self.reads.fresh.0.append(&mut mine.later_reads.0);
            responses = mine.parked;
        }
        Ok(Decided { records, responses })
    }

    fn apply(
        &mut self,
        base_offset: u64,
        records: &[EncodedRecord],
    ) -> Result<Vec<S::Record>, StateError> {
        // While there is a copy, each change copies a path through the state's maps.
        let before = S::CHECKPOINTING.is_none().then(|| self.applied.clone());
        let mut seen = Vec::with_capacity(records.len());
        if let Err(error) = self.applied.apply(base_offset, records, |record| seen.push(record)) {
            before.into_iter().for_each(|before| self.applied = before);
            return Err(error);
        }
        Ok(seen)
    }
}

impl<S: StateMachine> fmt::Debug for StateLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateLog")
            .field("end", &self.applied.end)
            .field("leading", &self.leading)
            .field("waiting", &self.waiting.len())
            .field("in_flight", &self.in_flight.len())
            .finish_non_exhaustive()
    }
}
