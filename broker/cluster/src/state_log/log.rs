//! The live state of one log, and its pending requests.

use std::sync::mpsc;
use std::{collections::VecDeque, fmt};

use super::reads::{Reads, Reply, Responses};
use super::snapshot::Snapshot;
use super::{AppliedState, EncodedRecord, NotDone, Proposal, StateError, StateMachine};
use crate::planted::{PlantedBug, is_planted};

/// Requests that may wait for their handler to run; further ones are refused as busy.
pub const WAITING_REQUESTS: usize = 1024;

/// The default of [`StateMachine::PROPOSAL_RECORDS`].
pub const PROPOSAL_RECORDS: usize = 4096;

/// A proposal stops gathering requests once its records hold this many bytes.
pub const PROPOSAL_SIZE: usize = 512 << 10;

/// A request whose handler has not run.
trait Waiting<S: StateMachine>: Send {
    fn handle(self: Box<Self>, state: &S) -> (Vec<S::Record>, Reply);
    fn fail(self: Box<Self>, reason: NotDone);
}

struct Request<H, F> {
    handler: H,
    reply: F,
}

impl<S, H, F, R> Waiting<S> for Request<H, F>
where
    S: StateMachine,
    H: FnOnce(&S) -> (Vec<S::Record>, R) + Send,
    F: FnOnce(Result<R, NotDone>) + Send + 'static,
    R: Send + 'static,
{
    fn handle(self: Box<Self>, state: &S) -> (Vec<S::Record>, Reply) {
        let Self { handler, reply } = *self;
        let (records, response) = handler(state);
        (records, Box::new(move |outcome| reply(outcome.map(|()| response))))
    }

    fn fail(self: Box<Self>, reason: NotDone) {
        (self.reply)(Err(reason));
    }
}

struct InFlight {
    base_offset: u64,
    record_count: usize,
    parked: Responses,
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
    in_flight: Option<InFlight>,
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
            in_flight: None,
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
        handling + self.waiting.len() + self.reads.fresh.0.len() < WAITING_REQUESTS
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

    /// The answers that wait for a quorum.
    pub fn reads_mut(&mut self) -> &mut Reads {
        &mut self.reads
    }

    /// This replica leads, all that it adopted is decided, and all that is decided was applied.
    pub fn handle_leading(&mut self) {
        assert!(self.in_flight.is_none(), "a proposal is in flight before leadership began");
        self.leading = true;
    }

    /// This replica leads no more. What was proposed has an unknown outcome; the rest did not
    /// happen.
    pub fn handle_lost_leadership(&mut self) {
        self.leading = false;
        self.handling = None;
        self.snapshot = None;
        if let Some(in_flight) = self.in_flight.take() {
            in_flight.parked.finish(Err(NotDone::Unknown));
        }
        self.reads.fail(NotDone::NotLeading);
        for request in self.waiting.drain(..) {
            request.fail(NotDone::NotLeading);
        }
    }

    /// The proposal just polled was refused as a whole and will never be decided.
    pub fn handle_refused(&mut self, reason: NotDone) {
        if let Some(in_flight) = self.in_flight.take() {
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

    /// The next batch to propose. None while one is in flight, or when nothing that waits needs
    /// one. Requests without records, and nothing undecided before them, become reads.
    ///
    /// A handler whose records contradict the state has a bug: its request fails as refused, the
    /// bug is logged, and the other requests go on.
    pub fn poll_proposal(&mut self) -> Option<Proposal> {
        if self.in_flight.is_some() {
            return None;
        }
        // Requests and a snapshot take turns.
        let (records, parked) = if std::mem::take(&mut self.snapshot_had_turn) {
            self.gather().or_else(|| self.next_of_snapshot())
        } else {
            self.next_of_snapshot().or_else(|| self.gather())
        }?;
        assert!(!records.is_empty(), "a proposal has records");
        let parked = match is_planted(PlantedBug::AnsweredBeforeDecided) {
            true => {
                parked.send();
                Responses::default()
            }
            false => parked,
        };
        let (base_offset, record_count) = (self.applied.end, records.len());
        self.in_flight = Some(InFlight { base_offset, record_count, parked });
        Some(Proposal { base_offset, records })
    }

    /// The snapshot's next records, if one is being written.
    fn next_of_snapshot(&mut self) -> Option<(Vec<EncodedRecord>, Responses)> {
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
        Some((records, Responses::default()))
    }

    /// While the state [is cold](StateMachine::is_cold): work for another thread that handles the
    /// waiting requests. [`StateLog::poll_proposal`] has the result afterwards.
    pub fn poll_handling(&mut self) -> Option<impl FnOnce() + Send + use<S>> {
        let is_busy = self.in_flight.is_some() || self.handling.is_some();
        if is_busy || self.waiting.is_empty() || !self.is_deferred {
            return None;
        }
        let (applied, waiting) = (self.applied.clone(), std::mem::take(&mut self.waiting));
        let (sender, receiver) = mpsc::channel();
        self.handling = Some((waiting.len(), receiver));
        Some(move || drop(sender.send(Handled::new(&applied, waiting))))
    }

    /// Handles the requests that wait.
    fn gather(&mut self) -> Option<(Vec<EncodedRecord>, Responses)> {
        self.is_deferred = self.handling.is_some() || self.applied.state.is_cold();
        let mut handled = match &self.handling {
            Some((_, receiver)) => receiver.try_recv().ok()?,
            None if self.waiting.is_empty() || self.is_deferred => return None,
            None => Handled::new(&self.applied, std::mem::take(&mut self.waiting)),
        };
        self.handling = None;
        handled.rest.append(&mut self.waiting);
        self.waiting = std::mem::take(&mut handled.rest);
        self.reads.fresh.0.append(&mut handled.reads);
        let (records, parked) =
            (std::mem::take(&mut handled.records), std::mem::take(&mut handled.parked));
        if records.is_empty() {
            assert!(parked.0.is_empty(), "a response is parked behind no record");
            return None;
        }
        Some((records, parked))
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
        if let Some(mine) = &self.in_flight
            && (mine.base_offset, mine.record_count) != (base_offset, records.len())
        {
            return Err(format!(
                "the decided batch at offset {base_offset} differs from the proposed one"
            )
            .into());
        }
        // While there is a copy, each change copies a path through the state's maps.
        let before = S::CHECKPOINTING.is_none().then(|| self.applied.clone());
        let mut seen = Vec::with_capacity(records.len());
        if let Err(error) = self.applied.apply(base_offset, records, |record| seen.push(record)) {
            before.into_iter().for_each(|before| self.applied = before);
            return Err(error);
        }
        let responses = self.in_flight.take().map(|in_flight| in_flight.parked).unwrap_or_default();
        Ok(Decided { records: seen, responses })
    }
}

/// The result of handling requests. Dropping it fails them: the leadership has ended meanwhile.
struct Handled<S: StateMachine> {
    records: Vec<EncodedRecord>,
    parked: Responses,
    reads: Vec<Reply>,
    /// The requests that did not fit into the proposal.
    rest: VecDeque<Box<dyn Waiting<S>>>,
}

impl<S: StateMachine> Handled<S> {
    fn new(applied: &AppliedState<S>, mut rest: VecDeque<Box<dyn Waiting<S>>>) -> Self {
        let mut gathered = Gathered::new(applied);
        while gathered.has_capacity()
            && let Some(request) = rest.pop_front()
        {
            gathered.add(request);
        }
        let Gathered { encoded: records, parked, reads, .. } = gathered;
        Handled { records, parked, reads, rest }
    }
}

impl<S: StateMachine> Drop for Handled<S> {
    fn drop(&mut self) {
        let replies = self.reads.drain(..).chain(self.parked.0.drain(..));
        replies.for_each(|reply| reply(Err(NotDone::NotLeading)));
        self.rest.drain(..).for_each(|request| request.fail(NotDone::NotLeading));
    }
}

/// A proposal in the making.
struct Gathered<'a, S: StateMachine> {
    live: &'a S,
    live_end: u64,
    /// The live state with `records` applied.
    ahead: S,
    records: Vec<S::Record>,
    encoded: Vec<EncodedRecord>,
    size: usize,
    parked: Responses,
    /// Replies that rest on nothing undecided.
    reads: Vec<Reply>,
}

impl<'a, S: StateMachine> Gathered<'a, S> {
    fn new(applied: &'a AppliedState<S>) -> Self {
        Self {
            live: &applied.state,
            live_end: applied.end,
            ahead: applied.state.clone(),
            records: Vec::new(),
            encoded: Vec::new(),
            size: 0,
            parked: Responses::default(),
            reads: Vec::new(),
        }
    }

    fn has_capacity(&self) -> bool {
        self.records.len() < S::PROPOSAL_RECORDS && self.size < PROPOSAL_SIZE
    }

    fn add(&mut self, request: Box<dyn Waiting<S>>) {
        let (records, reply) = request.handle(&self.ahead);
        if records.is_empty() && self.records.is_empty() {
            // All that the handler saw is decided.
            return self.reads.push(reply);
        }
        let kept = self.records.len();
        self.records.extend(records);
        if let Err(error) = self.apply(kept) {
            tracing::error!(
                %error,
                "internal error: a request produced a record that cannot be applied; rejecting the \
                 request"
            );
            self.records.truncate(kept);
            self.ahead = self.live.clone();
            let again = self.apply(0);
            assert!(again.is_ok(), "records that were applied once cannot be applied again");
            return reply(Err(NotDone::Refused));
        }
        let encoded = self.records[kept..].iter().map(S::encode);
        self.encoded.extend(encoded.inspect(|record| self.size += record.size()));
        self.parked.0.push(reply);
    }

    /// Applies the gathered records from index `from` on.
    fn apply(&mut self, from: usize) -> Result<(), StateError> {
        let offsets = self.live_end + from as u64..;
        let mut records = offsets.zip(&self.records[from..]);
        records.try_for_each(|(offset, record)| self.ahead.apply(offset, record))
    }
}

impl<S: StateMachine> fmt::Debug for StateLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateLog")
            .field("end", &self.applied.end)
            .field("leading", &self.leading)
            .field("waiting", &self.waiting.len())
            .field("in_flight", &self.in_flight.as_ref().map(|it| it.record_count))
            .finish_non_exhaustive()
    }
}
