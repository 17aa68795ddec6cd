//! Runs the handlers of waiting requests, and gathers their records into one proposal.

use std::collections::VecDeque;

use super::reads::{Reply, Responses};
use super::{AppliedState, EncodedRecord, NotDone, StateError, StateMachine};

/// The default of [`StateMachine::PROPOSAL_RECORDS`].
pub const PROPOSAL_RECORDS: usize = 4096;

/// The default of [`StateMachine::PROPOSAL_SIZE`].
pub const PROPOSAL_SIZE: usize = 512 << 10;

/// A request whose handler has not run.
pub(super) trait Waiting<S: StateMachine>: Send {
    fn handle(self: Box<Self>, state: &S) -> (Vec<S::Record>, Reply);
    fn fail(self: Box<Self>, reason: NotDone);
}

pub(super) struct Request<H, F> {
    pub(super) handler: H,
    pub(super) reply: F,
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

/// What a proposal leads to once it is decided.
pub(super) struct Outcome<S: StateMachine> {
    pub(super) applied: AppliedState<S>,
    /// As a replay reads them.
    pub(super) records: Vec<S::Record>,
}

/// The result of handling requests. Dropping it fails them: the leadership has ended meanwhile.
pub(super) struct Handled<S: StateMachine> {
    pub(super) records: Vec<EncodedRecord>,
    pub(super) parked: Responses,
    pub(super) reads: Vec<Reply>,
    pub(super) outcome: Option<Outcome<S>>,
    /// It has reached a size limit below the default.
    pub(super) is_split: bool,
    /// The requests that did not fit into the proposal.
    pub(super) rest: VecDeque<Box<dyn Waiting<S>>>,
}

impl<S: StateMachine> Handled<S> {
    /// `base` is the state that the records will follow.
    pub(super) fn new(
        base: &AppliedState<S>,
        max_size: usize,
        mut rest: VecDeque<Box<dyn Waiting<S>>>,
    ) -> Self {
        let mut gathered = Gathered::new(base);
        while gathered.records.len() < S::PROPOSAL_RECORDS
            && gathered.size < max_size
            && let Some(request) = rest.pop_front()
        {
            gathered.add(request);
        }
        let Gathered { records, encoded, parked, reads, ahead, size, .. } = gathered;
        let is_split = (max_size..PROPOSAL_SIZE).contains(&size) && !rest.is_empty();
        let outcome = Some(Outcome { applied: ahead, records });
        Handled { records: encoded, parked, reads, outcome, is_split, rest }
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
    base: &'a AppliedState<S>,
    /// The base with `records` applied.
    ahead: AppliedState<S>,
    records: Vec<S::Record>,
    encoded: Vec<EncodedRecord>,
    size: usize,
    parked: Responses,
    /// Replies that rest on the base alone.
    reads: Vec<Reply>,
}

impl<'a, S: StateMachine> Gathered<'a, S> {
    fn new(base: &'a AppliedState<S>) -> Self {
        Self {
            base,
            ahead: base.clone(),
            records: Vec::new(),
            encoded: Vec::new(),
            size: 0,
            parked: Responses::default(),
            reads: Vec::new(),
        }
    }

    fn add(&mut self, request: Box<dyn Waiting<S>>) {
        let (records, reply) = request.handle(self.ahead.state());
        if records.is_empty() && self.records.is_empty() {
            return self.reads.push(reply);
        }
        let kept = self.records.len();
        self.records.reserve(records.len());
        self.encoded.reserve(records.len());
        if let Err(error) = records.into_iter().try_for_each(|record| self.push(record)) {
            tracing::error!(
                %error,
                "internal error: a request produced a record that cannot be applied; rejecting the \
                 request"
            );
            self.truncate(kept);
            return reply(Err(NotDone::Refused));
        }
        self.size += self.encoded[kept..].iter().map(EncodedRecord::size).sum::<usize>();
        self.parked.0.push(reply);
    }

    fn push(&mut self, record: S::Record) -> Result<(), StateError> {
        let encoded = S::encode(&record);
        let record = if S::is_canonical(&record) { record } else { S::decode(&encoded)? };
        self.ahead.apply_next(&record, &encoded)?;
        self.records.push(record);
        self.encoded.push(encoded);
        Ok(())
    }

    /// Undoes all but the first `count` records.
    fn truncate(&mut self, count: usize) {
        self.records.truncate(count);
        self.encoded.truncate(count);
        self.ahead = self.base.clone();
        for (record, encoded) in self.records.iter().zip(&self.encoded) {
            let again = self.ahead.apply_next(record, encoded);
            assert!(again.is_ok(), "records that were applied once cannot be applied again");
        }
    }
}
